//! A configuration that changes while messages flow: what has not changed is not touched, and nothing is lost, doubled or
//! reordered; what is faulty changes nothing. In this process with a foreign system in memory, and the process as it is run.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::print_stderr,
    clippy::disallowed_methods,
    missing_docs,
    reason = "tests fail by panicking, run in real time and report what they saw"
)]

#[path = "../support/bridge.rs"]
mod bridge;
mod commands;
mod events;
mod flowing;
mod gate;
#[path = "../support/media.rs"]
mod media;
#[path = "../support/patience.rs"]
mod patience;
#[path = "../support/pki.rs"]
mod pki;
mod ports;
#[path = "../support/process.rs"]
mod process;
#[path = "../support/dialed_sender.rs"]
mod sender;
mod site;
mod standing;
