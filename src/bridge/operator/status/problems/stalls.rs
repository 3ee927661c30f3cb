//! Reports the routes whose messages do not move, although nothing has failed.

use std::collections::BTreeMap;

use msmq::Moment;

use super::Problem;
use crate::bridge::operator::status::BridgeView;
use crate::bridge::routes::active_routes::ActiveRoutes;
use crate::bridge::services::route_state::RouteState;
use crate::telemetry::wait::Awaited;

/// The names of the stalled routes, by what they wait for.
pub(super) type Stalls = BTreeMap<Awaited, Vec<String>>;

impl BridgeView {
    /// `is_explained` is whether another problem stops a route. The time of that does not count, because the route needs
    /// a moment to recover from it.
    pub(super) fn stalls(&self, active: &ActiveRoutes, is_explained: impl Fn(&str) -> bool, now: Moment) -> Stalls {
        for route in active.routes.entries() {
            let counts = route.counters.read();
            let awaited = match self.services.states.of(&route.config.name) {
                _ if counts.in_flight > 0 => Awaited::Confirm,
                RouteState::Forwarding => Awaited::Preparation,
                // The route has no channel yet.
                _ => Awaited::Answer,
            };
            let progress = counts.confirmed + counts.returned + counts.set_aside + counts.dead_lettered;
            route.counters.wait.note((self.store.depth(route.queue).messages > 0).then_some(awaited), progress, now);
        }
        let from_msmq = active.routes.entries().iter().map(|route| (&route.config.name, &route.counters.wait));
        let to_msmq = active.return_routes.iter().map(|route| (&route.config.name, &route.counters.wait));
        let mut stalls = Stalls::new();
        for (name, wait) in from_msmq.chain(to_msmq) {
            if is_explained(name) {
                wait.explain(now);
            } else if let Some(awaited) = wait.overdue(now) {
                let awaited = if let Awaited::Delivery(_) = awaited { Awaited::Delivery(0) } else { awaited };
                stalls.entry(awaited).or_default().push(name.clone());
            }
        }
        stalls
    }
}

pub(super) fn problem(awaited: Awaited, routes: &[String], takeovers: &BTreeMap<String, String>) -> Problem {
    let (cause, remedy) = match awaited {
        Awaited::Answer => ("the broker does not answer", "check the broker, and that the route's queue has a leader"),
        Awaited::Confirm => ("the broker confirms nothing", "check its disk, and the leaders of its quorum queues"),
        Awaited::Delivery(_) => (
            "the broker delivers only to another consumer, which takes no more messages",
            "find that consumer with rabbitmqctl list_consumers; if it is another bridge, run mqbridge status there, \
             and otherwise stop it",
        ),
        Awaited::Ledger => (
            "the next message for the destination waits for a shared ledger",
            "see the problems of the routes that send there, and check the ledger's stream",
        ),
        Awaited::Takeover => (
            "the destination does not acknowledge the messages that another bridge has left in doubt",
            "check that the machine can reach this bridge on TCP port 1801, or start that bridge; as a last resort, \
             mqbridge route resend sends them as new ones, which may arrive twice",
        ),
        Awaited::Resend => (
            "this bridge can't resend the messages that another bridge has left in doubt",
            "start that bridge, or use its settings; as a last resort, mqbridge route resend sends them as new ones, \
             which may arrive twice",
        ),
        Awaited::Preparation => (
            "the bridge does not finish preparing the next message",
            "check the directory, DNS and the disk of state_dir",
        ),
    };
    let reason = routes.iter().find_map(|route| takeovers.get(route)).map(String::as_str);
    let problem = Problem::new("route-stalled", cause, "no message has moved for over a minute", remedy);
    let mut problem = problem.of_routes(routes.to_vec()).identified_by(&[cause]).because(reason);
    problem.facts.stops_messages = true;
    problem
}
