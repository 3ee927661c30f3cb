//! Reads the report of a bridge of an older version, for `mqbridge status`.

use connector_api::{Fault, FaultKind};

use super::observations::{ConnectorFault, DestinationFault, Observations, RouteFault, WaitingPlace, unreachable};
use crate::bridge::operator::status::report::{ConnectorStatus, StatusReport};
use crate::bridge::operator::status::route_health::Obstacle;
use crate::bridge::services::peers::order_queue::is_order_queue;

impl Observations {
    /// Reads the report of a bridge that lists no problems itself. It has only the texts of the faults.
    pub(super) fn of_report(report: &StatusReport) -> Self {
        let down = report.connectors.iter().filter(|connector| connector.state != "up");
        let fault = |status: &ConnectorStatus, reason: &str| match status.state.as_str() {
            "blocked" => Fault::new(FaultKind::Other, reason, "free memory or disk on the broker").because(reason),
            _ => Fault::plain(FaultKind::Connection, reason),
        };
        let connectors: Vec<_> = down.map(|it| ConnectorFault::of(it, |reason| fault(it, reason))).collect();
        let from_msmq = report.routes.iter().map(|route| (&route.name, &route.connector, None, &route.reason));
        let to_msmq = report.return_routes.iter();
        let to_msmq = to_msmq.map(|route| (&route.name, &route.connector, Some(&route.destination), &route.reason));
        let routes = from_msmq.chain(to_msmq).filter_map(|(route, connector, destination, reason)| {
            let prefix = format!("route {route}: ");
            let listed = report.not_ready.iter().find_map(|reason| reason.strip_prefix(&prefix));
            let is_down = connectors.iter().any(|down| down.name == *connector);
            Some(RouteFault {
                route: route.clone(),
                connector: connector.clone(),
                is_required: listed.is_some(),
                queue: None,
                destination: destination.cloned(),
                waiting: if destination.is_some() { WaitingPlace::Broker } else { WaitingPlace::Bridge },
                obstacle: if is_down { Obstacle::Connector } else { Obstacle::Forwarding },
                fault: Fault::plain(FaultKind::Other, listed.or(reason.as_deref())?),
            })
        });
        let failing = report.outgoing.iter().filter(|queue| queue.state == "failing").cloned();
        let failing = failing.map(|queue| {
            let fault = queue.reason.as_ref().map(|reason| Fault::plain(FaultKind::Machine, reason));
            let is_order_queue = queue.destination.parse().is_ok_and(|name| is_order_queue(&name));
            DestinationFault { queue, fault, stall: None, is_former: false, routes: Vec::new(), is_order_queue }
        });
        Self {
            process: report.not_ready.iter().filter(|reason| !reason.starts_with("route ")).cloned().collect(),
            routes: routes.collect(),
            connectors,
            destinations: failing.collect(),
            directory: report.directory.as_ref().and_then(|directory| unreachable(directory, None)),
            queues: report.queues.iter().filter(|queue| queue.messages > 0).cloned().collect(),
            ..Self::default()
        }
    }
}
