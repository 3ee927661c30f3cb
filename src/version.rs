//! The program's version and commit.

/// The version of this package.
pub const RELEASE: &str = env!("CARGO_PKG_VERSION");

/// The commit that it was built from.
pub const COMMIT: &str = env!("MQBRIDGE_COMMIT");

/// Version and commit.
pub const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (commit ", env!("MQBRIDGE_COMMIT"), ")");
