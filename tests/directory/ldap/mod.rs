//! Active Directory as the directory: what is absent, what is not known, and that the two are never mixed up.
//!
//! Most tests have a server of their own that says what they want; those in `domain` ask a real domain controller (Samba),
//! and are left out, with a line on standard error, where this machine can run none.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "a test fails by panicking, waits for other processes by the clock, and has figures for whoever wants to see them"
)]

mod answers;
mod ber;
mod bridge;
mod cache;
mod commands;
mod configuration;
mod domain;
mod failover;
mod harm;
#[path = "../support/bridge.rs"]
mod in_process;
#[allow(dead_code, reason = "other tests use the rest")]
#[path = "../support/json_table.rs"]
mod json_table;
mod login;
#[path = "../support/machine.rs"]
mod machine;
mod otherwise;
mod outward;
#[path = "../support/patience.rs"]
mod patience;
#[path = "../support/pki.rs"]
mod pki;
#[path = "../support/process.rs"]
mod process;
#[path = "../support/projected.rs"]
mod projected;
mod queues;
mod rotation;
mod server;
mod world;
