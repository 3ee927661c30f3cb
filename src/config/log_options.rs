//! The log settings that [`LogConfig`](super::LogConfig) has no field for. A reload applies all of them.

use std::collections::BTreeMap;
use std::time::Duration;

use super::LogLevel;
use super::raw::Section;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LogOptions {
    /// The interval of the line that shows that the bridge is alive.
    pub(crate) heartbeat: Duration,
    /// The routes that have their own `log_level`.
    pub(crate) routes: BTreeMap<String, LogLevel>,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self { heartbeat: Duration::from_mins(5), routes: BTreeMap::new() }
    }
}

impl LogOptions {
    /// Reads the keys of `[log]`. The caller finishes the section.
    pub(super) fn read(section: &Section<'_>) -> Self {
        let default = Self::default();
        let heartbeat = section.time("heartbeat", Duration::from_secs(1)..=Duration::from_hours(24));
        Self { heartbeat: heartbeat.map_or(default.heartbeat, |heartbeat| heartbeat.value), routes: default.routes }
    }

    /// Returns the keys of `[log]`, and whether each differs from its default.
    pub(super) fn changed_keys(&self) -> [(&'static str, bool); 1] {
        let default = Self::default();
        [("log.heartbeat", self.heartbeat != default.heartbeat)]
    }
}
