//! Tracks and logs the operating state of each route.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

/// The operating state of a route.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum RouteState {
    /// The route's connector is not connected.
    #[default]
    Waiting,
    /// Messages are being forwarded.
    Forwarding,
    /// The route cannot forward its next message, and retries.
    Failing {
        /// The cause of the failure.
        reason: String,
        /// When the failure began, in Unix seconds.
        since: u64,
    },
    /// The route has stopped.
    Stopped,
}

impl RouteState {
    /// Returns the state name that `status` shows.
    pub const fn word(&self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Forwarding => "forwarding",
            Self::Failing { .. } => "failing",
            Self::Stopped => "stopped",
        }
    }

    /// Returns the cause if the route is failing.
    pub fn reason(&self) -> Option<&str> {
        match self {
            Self::Failing { reason, .. } => Some(reason),
            _ => None,
        }
    }
}

/// The states of all routes, for `status` and `/readyz`. Changes are logged here, once each.
#[derive(Clone, Debug, Default)]
pub struct RouteStates(Arc<Mutex<BTreeMap<String, RouteState>>>);

impl RouteStates {
    /// Returns the state of a route.
    pub fn of(&self, route: &str) -> RouteState {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(route).cloned().unwrap_or(RouteState::Waiting)
    }

    /// Clears the state of a route that was removed or is restarting.
    pub(crate) fn forget(&self, route: &str) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).remove(route);
    }

    /// Records a state, and logs it if it has changed.
    pub(crate) fn set(&self, route: &str, state: RouteState) {
        let mut board = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let before = board.get(route);
        // A new reason counts as a change; a new `since` does not.
        let same = match (before, &state) {
            (Some(RouteState::Failing { reason: old, .. }), RouteState::Failing { reason: new, .. }) => old == new,
            (before, state) => before == Some(state),
        };
        if same {
            return;
        }
        match &state {
            RouteState::Waiting => {
                tracing::info!(event = "route_waiting", route = %route, "the route is waiting for its connector");
            }
            RouteState::Forwarding => {
                tracing::info!(event = "route_forwarding", route = %route, "the route is ready to forward");
            }
            RouteState::Failing { reason, .. } => tracing::warn!(
                event = "route_failing", route = %route, reason = %reason,
                "the route cannot forward, and retries"
            ),
            RouteState::Stopped => tracing::info!(event = "route_stopped", route = %route, "the route has stopped"),
        }
        board.insert(route.to_owned(), state);
    }
}
