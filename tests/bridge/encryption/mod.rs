//! What the bridge signs and encrypts: for machines behind an outgoing queue, and for receivers behind the foreign system.
//! The foreign system is in memory; the keys are those of the vectors.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::disallowed_methods,
    missing_docs,
    reason = "tests fail by panicking and run in real time"
)]

#[path = "../support/bridge.rs"]
mod bridge;
mod command;
#[path = "../support/flaky.rs"]
mod flaky;
mod jose;
#[path = "../../msmq/tests/lanes/log.rs"]
mod log;
#[path = "../support/machine.rs"]
mod machine;
mod outgoing;
mod passing;
#[path = "../support/patience.rs"]
mod patience;
mod resealing;
#[path = "../support/material.rs"]
mod security;
mod site;

use patience::{eventually, pass, until};
