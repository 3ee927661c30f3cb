use std::sync::Arc;

use crate::config::{Options, ReturnOptions, ReturnRoute};
use crate::telemetry::RouteCounters;

/// A route from a foreign system that runs.
#[derive(Debug)]
pub(crate) struct ReturnEntry {
    /// What the operator asked for.
    pub(crate) config: ReturnRoute,
    /// The settings that `config` has no field for.
    pub(crate) options: ReturnOptions,
    /// What it has done.
    pub(crate) counters: Arc<RouteCounters>,
}

impl ReturnEntry {
    /// A route that begins. What was counted under its name before goes on.
    pub(crate) fn new(config: ReturnRoute, options: &Options, before: &[Arc<Self>]) -> Self {
        let namesake = before.iter().find(|entry| entry.config.name == config.name);
        let options = options.return_route(&config.name);
        Self { counters: namesake.map(|entry| Arc::clone(&entry.counters)).unwrap_or_default(), config, options }
    }
}
