//! The bridge in a domain: a private Active Directory domain controller (Samba) on loopback.
//!
//! Where this machine can run none, the tests say on standard error that they were left out.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::disallowed_methods,
    reason = "a test fails by panicking, beside real peers in real time"
)]

#[path = "../support/bridge.rs"]
mod bridge;
mod foreign;
mod machine;
#[path = "../support/patience.rs"]
mod patience;
#[path = "../support/process.rs"]
mod process;
mod provision;
mod registering;
#[path = "../support/material.rs"]
mod security;
mod sending;
mod world;
