//! Moved to the crate `test-support`.

pub(crate) use test_support::receiver::*;
