use std::sync::Arc;

use crate::config::{Options, ReturnOptions, ReturnRoute};
use crate::telemetry::RouteCounters;

/// The runtime state of a route from a broker to MSMQ.
#[derive(Debug)]
pub(crate) struct ReturnEntry {
    /// The route's configuration.
    pub(crate) config: ReturnRoute,
    /// The settings that `config` has no field for.
    pub(crate) options: ReturnOptions,
    /// The route's counters.
    pub(crate) counters: Arc<RouteCounters>,
}

impl ReturnEntry {
    /// Creates the entry, keeping the counters of a previous route with the same name.
    pub(crate) fn new(config: ReturnRoute, options: &Options, before: &[Arc<Self>]) -> Self {
        let previous = before.iter().find(|entry| entry.config.name == config.name);
        let options = options.return_route(&config.name);
        Self { counters: previous.map(|entry| Arc::clone(&entry.counters)).unwrap_or_default(), config, options }
    }
}
