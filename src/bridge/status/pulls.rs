//! The status of the routes that pull from Windows.

use serde::{Deserialize, Serialize};

use super::BridgeView;
use super::snapshot::RouteStats;
use crate::bridge::routes::RouteEntry;
use crate::bridge::services::route_state::RouteState;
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
            let queue = route.options.pull.as_ref()?.origin();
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

fn state_of(route: &RouteEntry) -> Option<PullState> {
    route.options.pull.is_some().then(|| route.counters.pull.read().state)
}

/// Returns whether the route pulls, and cannot.
pub(super) fn is_failing(route: &RouteEntry) -> bool {
    matches!(state_of(route), Some(PullState::Failing { .. }))
}

/// Makes a route that cannot pull count as failing and not ready. A standby is ready.
pub(super) fn with_pull_state(mut stats: RouteStats, route: &RouteEntry) -> RouteStats {
    let reason = match state_of(route) {
        Some(PullState::Failing { reason, since }) => {
            if stats.state.reason().is_none() {
                stats.state = RouteState::Failing { reason: reason.clone(), since };
            }
            reason
        }
        Some(state) if stats.is_ready && (state == PullState::Opening || stats.state == RouteState::Waiting) => {
            "the queue on Windows is not open yet".to_owned()
        }
        _ => return stats,
    };
    stats.not_ready.push(format!("route {}: {reason}", stats.name));
    stats.is_ready = false;
    stats
}
