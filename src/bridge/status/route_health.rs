//! What keeps a route from forwarding. Readiness and the list of problems both begin here.

use connector_api::Status;

use super::BridgeView;
use crate::bridge::routes::RouteEntry;
use crate::bridge::routes::active_routes::ActiveRoutes;
use crate::bridge::routes::return_entry::ReturnEntry;
use crate::bridge::services::route_state::RouteState;
use crate::telemetry::pull::PullState;

#[derive(Debug)]
pub(super) struct RouteHealth {
    pub(super) state: RouteState,
    /// Empty if the route is ready.
    pub(super) obstacles: Vec<(Obstacle, String)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Obstacle {
    /// The route's connector is not connected, or is blocked.
    Connector,
    /// The route can't publish, consume or send.
    Forwarding,
    /// A quota has no room.
    Space,
    /// The route can't read its queue on Windows.
    Pulling,
    /// The route has not yet opened its queue on Windows.
    Opening,
}

impl BridgeView {
    pub(super) fn health_of(&self, active: &ActiveRoutes, route: &RouteEntry) -> RouteHealth {
        let (name, connector) = (&route.config.name, &route.config.to.connector);
        let mut health = self.health_of_link(active, name, connector, active.outlet(connector));
        if let Some(reason) = route.lack_of_space(&self.internal.services) {
            health.fail(Obstacle::Space, reason, self.clock.unix_now());
        }
        // A standby is ready.
        match route.is_pulling().then(|| route.counters.pull.read().state) {
            Some(PullState::Failing { reason, since }) => health.fail(Obstacle::Pulling, reason, since),
            Some(state)
                if health.obstacles.is_empty()
                    && (state == PullState::Opening || health.state == RouteState::Waiting) =>
            {
                health.obstacles.push((Obstacle::Opening, "the queue on Windows is not open yet".to_owned()));
            }
            _ => {}
        }
        health
    }

    pub(super) fn health_of_return(&self, active: &ActiveRoutes, route: &ReturnEntry) -> RouteHealth {
        let connector = &route.config.from.connector;
        self.health_of_link(active, &route.config.name, connector, active.inlet(connector))
    }

    fn health_of_link(
        &self,
        active: &ActiveRoutes,
        name: &str,
        connector: &str,
        status: Option<Status>,
    ) -> RouteHealth {
        let state = self.states.of(name);
        let held_up = match status {
            Some(Status::Up { .. }) => {
                let reason = active.connectors.get(connector).and_then(|connector| connector.held_up(name));
                reason.map(|reason| (Obstacle::Forwarding, reason))
            }
            Some(Status::Blocked { reason, .. }) => Some((
                Obstacle::Connector,
                format!("the broker of connector {connector} is blocking publishers: {reason}"),
            )),
            _ => Some((Obstacle::Connector, format!("connector {connector} is not connected"))),
        };
        let failing = state.reason().map(|reason| (Obstacle::Forwarding, reason.to_owned()));
        RouteHealth { obstacles: held_up.into_iter().chain(failing).collect(), state }
    }
}

impl RouteHealth {
    fn fail(&mut self, obstacle: Obstacle, reason: String, since: u64) {
        if self.state.reason().is_none() {
            self.state = RouteState::Failing { reason: reason.clone(), since };
        }
        self.obstacles.push((obstacle, reason));
    }
}
