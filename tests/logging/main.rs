//! What an operator sees of a running bridge: each event as docs/events.md has it, one message followed by its identifier as
//! docs/following-a-message.md has it, and what systemd is told. Foreign systems are in memory; the process is the real one.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::disallowed_methods,
    missing_docs,
    reason = "tests fail by panicking and run in real time, and share a machine and a site with others"
)]

#[path = "../support/bridge.rs"]
mod bridge;
mod capture;
mod following;
#[path = "../support/hand.rs"]
mod hand;
mod happening;
#[path = "../support/machine.rs"]
mod machine;
#[path = "../support/media.rs"]
mod media;
mod notified;
#[path = "../support/patience.rs"]
mod patience;
mod process;
#[path = "../support/process.rs"]
mod program;
#[path = "../support/material.rs"]
mod security;
#[path = "../support/sequenced_sender.rs"]
mod sender;
#[path = "../support/site.rs"]
mod site;
mod snippets;
#[allow(dead_code, reason = "other tests use the rest")]
#[path = "../support/table.rs"]
mod table;
mod trouble;

use patience::{PATIENCE, eventually, until};
