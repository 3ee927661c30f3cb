//! The commands for trying a bridge out, run as processes: `send`, `receive` and `tap`.

mod encrypting;
mod receiving;
mod streaming_command;
mod tapping;
