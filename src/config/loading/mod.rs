//! Reads all files into a [`Config`](super::Config).

pub(super) mod load;
pub(super) mod state_paths;
pub(super) mod warnings;
