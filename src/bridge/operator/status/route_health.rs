//! What keeps a route from forwarding. Readiness and the list of problems both begin here.

use connector_api::{Fault, FaultKind, Status};

use super::BridgeView;
use crate::bridge::routes::RouteEntry;
use crate::bridge::routes::active_routes::ActiveRoutes;
use crate::bridge::routes::redaction::about_addresses;
use crate::bridge::routes::return_entry::ReturnEntry;
use crate::bridge::services::route_state::RouteState;
use crate::config::Route;
use crate::telemetry::pull::PullState;

#[derive(Debug)]
pub(super) struct RouteHealth {
    pub(super) state: RouteState,
    /// The fault behind a failing state.
    pub(super) fault: Option<Fault>,
    /// Empty if the route is ready.
    pub(super) obstacles: Vec<(Obstacle, Fault)>,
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
        let mut health = self.health_of_link(active, name, connector, active.outlet(connector), Some(&route.config));
        if let Some(fault) = route.lack_of_space(&self.services) {
            health.fail(Obstacle::Space, fault, self.clock.unix_now());
        }
        // A standby is ready.
        match route.is_pulling().then(|| route.counters.pull.read().state) {
            Some(PullState::Failing { fault, since }) => health.fail(Obstacle::Pulling, fault, since),
            Some(state)
                if health.obstacles.is_empty()
                    && (state == PullState::Opening || health.state == RouteState::Waiting) =>
            {
                let cause = "the queue on Windows is not open yet";
                let fault = Fault::new(FaultKind::Other, cause, "check the machine and its Message Queuing service");
                health.obstacles.push((Obstacle::Opening, fault.because(cause)));
            }
            _ => {}
        }
        health
    }

    pub(super) fn health_of_return(&self, active: &ActiveRoutes, route: &ReturnEntry) -> RouteHealth {
        let connector = &route.config.from.connector;
        self.health_of_link(active, &route.config.name, connector, active.inlet(connector), None)
    }

    fn health_of_link(
        &self,
        active: &ActiveRoutes,
        name: &str,
        connector: &str,
        status: Option<Status>,
        publishing: Option<&Route>,
    ) -> RouteHealth {
        let (state, fault) = self.services.states.with_fault(name);
        let held_up = match status {
            Some(Status::Up { .. }) => {
                let fault = active.connectors.get(connector).and_then(|it| it.held_up(name));
                fault.map(|fault| (Obstacle::Forwarding, about_addresses(fault, publishing)))
            }
            Some(status @ Status::Blocked { .. }) => {
                let context = format!("the broker of connector {connector} is blocking publishers");
                active.fault_of(connector, &status).map(|fault| (Obstacle::Connector, fault.within(&context)))
            }
            _ => Some((
                Obstacle::Connector,
                Fault::plain(FaultKind::Connection, format!("connector {connector} is not connected")),
            )),
        };
        let failing = fault.clone().map(|fault| (Obstacle::Forwarding, fault));
        RouteHealth { obstacles: held_up.into_iter().chain(failing).collect(), state, fault }
    }
}

impl RouteHealth {
    fn fail(&mut self, obstacle: Obstacle, fault: Fault, since: u64) {
        if self.fault.is_none() {
            self.state = RouteState::Failing { reason: fault.redacted().reason.clone(), since };
            self.fault = Some(fault.clone());
        }
        self.obstacles.push((obstacle, fault));
    }
}
