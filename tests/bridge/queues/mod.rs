//! The internal queues: where messages are set aside, what an operator does with them, and that none is lost by it. The
//! foreign system is in memory; everything else is the bridge as it runs.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::disallowed_methods,
    dead_code,
    missing_docs,
    reason = "tests fail by panicking and run in real time, and share a machine and a site with others"
)]

mod aside;
#[path = "../support/bridge.rs"]
mod bridge;
mod commands;
mod conserving;
mod expiry;
mod explaining;
#[path = "../support/hand.rs"]
mod hand;
mod journal;
#[path = "../support/machine.rs"]
mod machine;
mod moving;
#[path = "../support/patience.rs"]
mod patience;
#[path = "../support/process.rs"]
mod process;
mod refusal_exchange;
#[path = "../support/sequenced_sender.rs"]
mod sender;
#[path = "../support/site.rs"]
mod site;
mod unreadable;

use patience::{PATIENCE, eventually, pass, until};
