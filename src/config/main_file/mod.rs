//! The sections of `mqbridge.toml`, apart from the connectors.

pub(super) mod addresses;
pub(super) mod directory;
pub(super) mod foreign;
pub(crate) mod machines;
pub(super) mod process;
