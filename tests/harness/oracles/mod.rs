//! The invariants of the fuzz targets that need `mqbridge`. The others are in `test_support::oracles`.

pub mod captures;
pub mod frameworks;
pub mod published;
pub mod security;
pub mod store;
