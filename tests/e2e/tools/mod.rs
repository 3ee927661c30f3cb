//! The commands for trying a bridge out, run as processes: `send`, `receive` and `tap`.

mod encrypting;
mod follower;
mod receiving;
mod tapping;
