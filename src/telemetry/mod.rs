//! What operators see: the log, and the numbers.
//!
//! * [`log`] — events as lines of text or JSON on stderr, or as fields in systemd's journal;
//! * the counters, which the summaries, `status` and `/metrics` show. Counting costs an atomic addition where messages pass,
//!   and a short lock where that is rare or shared by a batch.

mod counters;
mod journal;
mod latency;
mod limit;
mod line;
pub mod log;
mod sink;
mod skew;
pub(crate) mod tap;

pub use crate::net::WordCounters;
pub(crate) use counters::Advice;
pub use counters::{
    Counters, GAP, GENUINE, Kind, Metric, OPENED, OutwardCounter, OutwardCounters, OutwardReading, Refusal,
    RouteCounter, RouteCounters, RouteReading, STALE, UNOPENED, UNREAD,
};
pub use latency::{Latency, LatencyReading};
pub use skew::{SessionSkew, Skew, SkewReading};

/// Whole milliseconds, as events and `status` give them.
pub fn millis(time: std::time::Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
