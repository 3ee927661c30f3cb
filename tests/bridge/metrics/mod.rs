//! Tests of `/metrics`: each metric changes with the event it counts, all metrics are documented, and a real Prometheus
//! scrapes them and fires the alerts. The tests use an in-memory broker and fake MSMQ machines on loopback addresses.
#![allow(clippy::float_cmp, clippy::cast_precision_loss, reason = "the metrics compared are small whole numbers")]

mod contract;
mod endpoint;
mod prometheus;
mod pulling;
mod stalls;
mod traffic;
mod updates;

use test_support::wait::{TIMEOUT, eventually};
