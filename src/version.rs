//! The program's version and commit.

/// The version of this package.
pub(crate) const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// The commit that it was built from.
pub(crate) const COMMIT: &str = env!("MQBRIDGE_COMMIT");

/// Version and commit.
pub(crate) const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (commit ", env!("MQBRIDGE_COMMIT"), ")");
