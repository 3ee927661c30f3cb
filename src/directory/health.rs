//! Reachability and cache status of a directory.

use msmq::Moment;

use super::cached::CacheReport;

/// Status of a directory: its kind, reachability and cache counters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirectoryHealth {
    /// Directory kind, as named in the configuration.
    pub kind: &'static str,
    /// Whether the directory is reachable.
    pub reach: Reachability,
    /// Cache counters; `None` if there is no cache.
    pub cache: Option<CacheReport>,
}

/// Reachability of a directory, according to the last request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Reachability {
    /// No request has been made yet.
    #[default]
    Untried,
    /// The last request was answered.
    Reachable {
        /// The server that answered; `None` if the directory has no servers.
        server: Option<String>,
    },
    /// The last request failed.
    Unreachable {
        /// Start of the outage.
        since: Moment,
        /// The most recent error.
        reason: String,
    },
}
