//! The commands for trying a bridge out, run as processes: `send`, `receive` and `tap`.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::disallowed_methods,
    missing_docs,
    reason = "tests fail by panicking and run in real time"
)]

#[path = "../e2e/broker.rs"]
#[expect(dead_code, reason = "these tests need only a part of it")]
mod broker;
mod encrypting;
mod follower;
#[path = "../support/json_table.rs"]
#[expect(dead_code, reason = "another test checks that no command is left out")]
mod json_table;
#[path = "../support/process.rs"]
mod process;
mod receiving;
#[path = "../support/dialed_sender.rs"]
mod sender;
mod tapping;
