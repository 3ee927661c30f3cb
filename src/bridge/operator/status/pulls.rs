//! The status of the routes that pull from Windows.

use serde::{Deserialize, Serialize};

use super::BridgeView;
use crate::bridge::routes::RouteEntry;
use crate::telemetry::pull::{PullReading, PullState};

/// The status of a pulling route's queue on Windows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PullStatus {
    pub(crate) route: String,
    /// The machine and queue.
    pub(crate) queue: String,
    /// One of [`PullState::WORDS`].
    pub(crate) state: String,
    pub(crate) reason: Option<String>,
    pub(crate) pulled_messages: u64,
    pub(crate) given_back_messages: u64,
    pub(crate) repeated_messages: u64,
    /// How long the latest message had waited on Windows.
    pub(crate) last_age_s: u64,
}

impl BridgeView {
    pub(crate) fn pulls(&self) -> Vec<PullStatus> {
        let status = |route: &RouteEntry| {
            let queue = route.config.from.pull.as_ref()?.origin();
            let PullReading { state, pulled, given_back, repeated, last_age } = route.counters.pull.read();
            Some(PullStatus {
                route: route.config.name.clone(),
                queue,
                state: state.word().to_owned(),
                reason: state.reason().map(str::to_owned),
                pulled_messages: pulled,
                given_back_messages: given_back,
                repeated_messages: repeated,
                last_age_s: last_age,
            })
        };
        self.active_routes.now().routes.entries().iter().filter_map(|route| status(route)).collect()
    }
}

/// Returns whether the route pulls, and cannot.
pub(super) fn is_failing(route: &RouteEntry) -> bool {
    route.is_pulling() && matches!(route.counters.pull.read().state, PullState::Failing { .. })
}
