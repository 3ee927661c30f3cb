//! `/metrics` of a running bridge: each number moves when what it counts happens, all of them are documented, and Prometheus
//! itself reads them, finds nothing wrong, and sounds the alarms. The foreign system is in memory, the machines are on
//! loopback addresses of their own; everything between is the bridge as it runs.
#![allow(clippy::float_cmp, clippy::cast_precision_loss, reason = "the metrics compared are small whole numbers")]

mod contract;
mod endpoint;
mod moving;
mod prometheus;
mod stalls;
mod traffic;

use test_support::wait::{TIMEOUT, eventually};
