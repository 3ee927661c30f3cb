//! Transactional messages from other machines: each once, in order, and its sender told what became of it. The foreign
//! system is in memory, the machines are on loopback addresses of their own; everything between is the bridge as it runs.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::disallowed_methods,
    dead_code,
    missing_docs,
    reason = "tests fail by panicking and run in real time, and share a machine and a site with others"
)]

mod acknowledged;
mod asked;
#[path = "../support/bridge.rs"]
mod bridge;
mod busy;
mod classes;
mod clock;
#[path = "../support/machine.rs"]
mod machine;
mod names;
#[path = "../support/patience.rs"]
mod patience;
mod refused;
#[path = "../support/relay.rs"]
mod relay;
#[path = "../support/sequenced_sender.rs"]
mod sender;
mod settings;
#[path = "../support/site.rs"]
mod site;
mod surviving;
mod whereabouts;
mod wrapping;

use patience::{PATIENCE, eventually, until};
