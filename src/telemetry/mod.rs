//! The log and the counters.
//!
//! * [`log`] writes events as lines of text or JSON to stderr, or as fields to the systemd journal.
//! * The counters feed the log summaries, `status` and `/metrics`. Counting costs an atomic addition on the message
//!   path, and a short lock for rare or batched events.

mod counters;
mod journal;
mod latency;
mod limit;
pub(crate) mod line;
pub(crate) mod log;
pub(crate) mod naming;
pub(crate) mod pull;
pub(crate) mod refusal_causes;
mod repeats;
mod route_levels;
mod sink;
mod skew;
pub(crate) mod tap;
pub(crate) mod wait;
pub(crate) mod warnings;

pub(crate) use counters::{
    Counters, GAP, GENUINE, Kind, LostState, Metric, OPENED, OutwardCounter, OutwardReading, Refusal, ReloadFailure,
    RouteCounter, RouteCounters, RouteReading, STALE, UNOPENED, UNREAD,
};
pub(crate) use latency::{Latency, LatencyReading};
pub(crate) use msmq::net::LabelCounters;
pub(crate) use skew::{SessionSkew, Skew, SkewReading};

/// Converts a duration to whole milliseconds, the unit used in events and `status`.
pub(crate) fn millis(time: std::time::Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
