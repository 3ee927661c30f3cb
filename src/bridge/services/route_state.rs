//! Tracks and logs the operating state of each route.

use std::collections::BTreeMap;
use std::sync::Arc;

use connector_api::Fault;
use parking_lot::Mutex;

/// The operating state of a route.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum RouteState {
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
    pub(crate) const fn word(&self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Forwarding => "forwarding",
            Self::Failing { .. } => "failing",
            Self::Stopped => "stopped",
        }
    }

    /// Returns the cause if the route is failing.
    pub(crate) fn reason(&self) -> Option<&str> {
        match self {
            Self::Failing { reason, .. } => Some(reason),
            _ => None,
        }
    }
}

/// The states of all routes, for `status` and `/readyz`. Changes are logged here, once each.
#[derive(Clone, Debug, Default)]
pub(crate) struct RouteStates(Arc<Mutex<BTreeMap<String, Entry>>>);

/// A state, with the fault of a failing route.
type Entry = (RouteState, Option<Fault>);

impl RouteStates {
    /// Returns the state of a route. The reason of a failing one may quote a message.
    pub(crate) fn of(&self, route: &str) -> RouteState {
        self.with_fault(route).0
    }

    pub(crate) fn with_fault(&self, route: &str) -> Entry {
        self.0.lock().get(route).cloned().unwrap_or_default()
    }

    /// Clears the state of a route that was removed or is restarting.
    pub(crate) fn forget(&self, route: &str) {
        self.0.lock().remove(route);
    }

    /// Records that a route fails, and logs it unless only `since` has changed.
    pub(crate) fn fail(&self, route: &str, fault: Fault, since: u64) {
        let mut states = self.0.lock();
        if states.get(route).is_some_and(|(_, known)| known.as_ref() == Some(&fault)) {
            return;
        }
        let reason = fault.reveal().reason.clone();
        tracing::warn!(event = "route_failing", route = %route, reason = %reason, "cannot forward: {}", fault.reveal());
        states.insert(route.to_owned(), (RouteState::Failing { reason, since }, Some(fault)));
    }

    /// Records any other state, and logs it if it has changed.
    pub(crate) fn set(&self, route: &str, state: RouteState) {
        let mut states = self.0.lock();
        if states.get(route).is_some_and(|(before, _)| *before == state) {
            return;
        }
        match &state {
            RouteState::Waiting => {
                tracing::info!(event = "route_waiting", route = %route, "the route is waiting for its connector or its destination");
            }
            RouteState::Forwarding => {
                tracing::info!(event = "route_forwarding", route = %route, "the route is ready to forward");
            }
            RouteState::Stopped => tracing::info!(event = "route_stopped", route = %route, "the route has stopped"),
            RouteState::Failing { .. } => {}
        }
        states.insert(route.to_owned(), (state, None));
    }
}
