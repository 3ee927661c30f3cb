//! The log and the counters.
//!
//! * [`log`] writes events as lines of text or JSON to stderr, or as fields to the systemd journal.
//! * The counters feed the log summaries, `status` and `/metrics`. Counting costs an atomic addition on the message
//!   path, and a short lock for rare or batched events.

mod counters;
mod journal;
mod latency;
mod limit;
mod line;
pub mod log;
pub(crate) mod pull;
pub(crate) mod refusal_causes;
mod repeats;
mod route_levels;
mod sink;
mod skew;
pub(crate) mod tap;
pub(crate) mod text;
pub(crate) mod wait;
pub(crate) mod warnings;

pub use counters::{
    Counters, GAP, GENUINE, Kind, Metric, OPENED, OutwardCounter, OutwardCounters, OutwardReading, Refusal,
    RouteCounter, RouteCounters, RouteReading, STALE, UNOPENED, UNREAD,
};
pub(crate) use counters::{LostState, ReloadFailure};
pub use latency::{Latency, LatencyReading};
pub use msmq::net::LabelCounters;
pub use skew::{SessionSkew, Skew, SkewReading};

/// Converts a duration to whole milliseconds, the unit used in events and `status`.
pub fn millis(time: std::time::Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
