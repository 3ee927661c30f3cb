//! Tests of `/metrics`: each metric changes with the event it counts, and all metrics are documented. The tests use an
//! in-memory broker and fake MSMQ machines on loopback addresses.
#![allow(clippy::float_cmp, clippy::cast_precision_loss, reason = "the metrics compared are small whole numbers")]

mod contract;
mod pulling;
mod stalls;
mod updates;

use test_support::wait::eventually;
