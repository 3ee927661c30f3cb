//! Reads TOML and files, and reports problems with their line numbers.

pub(super) mod access;
pub(crate) mod connection_string;
pub(super) mod environment;
pub(crate) mod file_error;
pub(crate) mod files;
pub(super) mod key_files;
pub(super) mod misplaced;
pub(crate) mod problem;
pub(crate) mod public_file;
pub(crate) mod raw;
pub(crate) mod route_files;
pub(super) mod secrets;
pub(super) mod values;
