//! Other MSMQ machines: their addresses, and sessions with them.

pub(super) mod locator;
pub(super) mod return_addresses;
