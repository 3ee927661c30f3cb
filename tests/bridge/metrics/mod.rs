//! `/metrics` of a running bridge: each number moves when what it counts happens, all of them are documented, and Prometheus
//! itself reads them, finds nothing wrong, and sounds the alarms. The foreign system is in memory, the machines are on
//! loopback addresses of their own; everything between is the bridge as it runs.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::disallowed_methods,
    clippy::print_stderr,
    clippy::float_cmp,
    clippy::cast_precision_loss,
    missing_docs,
    reason = "tests fail by panicking and run in real time, share a machine and a site with others, say what they left out, and \
              compare small whole numbers, which floating-point ones hold exactly"
)]

#[path = "../support/bridge.rs"]
mod bridge;
mod contract;
mod endpoint;
#[path = "../support/machine.rs"]
mod machine;
mod moving;
#[path = "../support/patience.rs"]
mod patience;
mod prometheus;
#[path = "../support/receiver/mod.rs"]
mod receiver;
#[path = "../support/sequenced_sender.rs"]
mod sender;
#[path = "../support/site.rs"]
mod site;
mod stalls;
mod traffic;

use patience::{PATIENCE, eventually};
