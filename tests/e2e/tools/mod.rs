//! The commands for trying a bridge out, run as processes: `send`, `receive` and `tap`.

mod encrypting;
mod receiving;
pub(crate) mod streaming_command;
mod tapping;
