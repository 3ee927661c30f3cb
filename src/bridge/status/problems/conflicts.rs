//! The problems of routes whose queue has several consumers. Messages still flow, but the next failure would show.

use std::collections::BTreeMap;

use super::Problem;
use crate::bridge::routes::active_routes::ActiveRoutes;
use crate::bridge::routes::sharing::Conflict;
use crate::bridge::status::refusals::RECENT;
use crate::mqqb::Moment;

/// The names of the routes that have each conflict.
pub(super) type Conflicts = BTreeMap<Conflict, Vec<String>>;

pub(super) fn observe(active: &ActiveRoutes, now: Moment) -> Conflicts {
    let mut conflicts = Conflicts::new();
    for route in &active.return_routes {
        let view = route.sharing.view();
        let missing_ids = view.missing_id_at.filter(|at| now < *at + RECENT).map(|_| Conflict::MissingIds);
        for conflict in view.conflicts.iter().cloned().chain(missing_ids) {
            conflicts.entry(conflict).or_default().push(route.config.name.clone());
        }
    }
    conflicts
}

pub(super) fn problem((conflict, routes): (&Conflict, &Vec<String>)) -> Problem {
    let (cause, effect, remedy) = match conflict {
        Conflict::SecondConsumer => (
            "the queue has a second consumer, and the route is not shared".to_owned(),
            "messages can be overtaken or arrive twice",
            "write shared = true in the route on all bridges, or stop the other consumer",
        ),
        Conflict::Stranger => (
            "the queue has a consumer that does not show itself in the ledger".to_owned(),
            "this bridge stands by, and a takeover can repeat messages",
            "rabbitmqctl list_consumers shows it; stop it, or give that bridge this version and the same ledger",
        ),
        Conflict::SameIdentity(bridge) => (
            format!("bridge {bridge} has the GUID of this one, so its state directory is a copy"),
            "Windows can drop the messages of one of them",
            "stop the copy, and start it with an empty state directory",
        ),
        Conflict::Setting { bridge, key, theirs, own } => (
            format!("{key} is {theirs} on bridge {bridge}, but {own} here"),
            "a takeover can stall or change the order",
            "give all bridges the same route file, and reload them",
        ),
        Conflict::MissingIds => (
            "messages without a message-id have arrived in the last hour".to_owned(),
            "they can arrive twice after a failure",
            "let their publisher give each message a unique message-id",
        ),
    };
    Problem::new("sharing", &cause, effect, remedy).of_routes(routes.clone()).identified_by(&[&cause])
}
