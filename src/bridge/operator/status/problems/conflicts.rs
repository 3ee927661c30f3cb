//! The problems of routes to MSMQ whose messages still flow, but whose promise a further failure would break.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use msmq::Moment;

use super::Problem;
use crate::bridge::operator::status::refusals::RECENT;
use crate::bridge::routes::active_routes::ActiveRoutes;
use crate::bridge::routes::sharing::Conflict;

/// The names of the routes that have each conflict.
pub(super) type Conflicts = BTreeMap<Conflict, Vec<String>>;

pub(super) fn observe(active: &ActiveRoutes, now: Moment) -> Conflicts {
    let mut conflicts = Conflicts::new();
    for route in &active.return_routes {
        let view = route.sharing.view();
        let missing_ids = view.missing_id_at.filter(|at| now < *at + RECENT).map(|_| Conflict::MissingIds);
        let near_limit = route.is_near_delivery_limit.load(Ordering::Relaxed).then_some(Conflict::NearDeliveryLimit);
        let at_limit = route.has_reached_delivery_limit.load(Ordering::Relaxed).then_some(Conflict::AtDeliveryLimit);
        for conflict in view.conflicts.iter().cloned().chain(missing_ids).chain(at_limit.or(near_limit)) {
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
            "write shared = true in the route on all bridges, or stop the other consumer, or restart its RabbitMQ node if \
             that is down",
        ),
        Conflict::Stranger => (
            "the queue has a consumer that does not show itself in the ledger".to_owned(),
            "it can take or delay messages",
            "find the consumer with rabbitmqctl list_consumers; if it is listed on a RabbitMQ node that is down, start \
             that node; if it is another bridge, give it the same version of mqbridge and the same ledger; otherwise \
             stop the consumer",
        ),
        Conflict::SameIdentity(bridge) => (
            format!("bridge {bridge} has the GUID of this one, so its state directory is a copy"),
            "Windows can drop the messages of one of them",
            "find out which bridge was cloned from the other; let the clone deliver its messages, stop it, move its \
             state directory aside, and start it again",
        ),
        Conflict::Setting { bridge, key, theirs, own } => (
            format!("{key} is {theirs} on bridge {bridge}, but {own} here"),
            "a takeover can stall or change the order",
            "give all bridges the same route file, and reload them",
        ),
        Conflict::MissingIds => (
            "messages without a message-id have arrived in the last hour".to_owned(),
            "they can arrive twice after a failure",
            "let their publisher give each message a unique message-id, and then run mqbridge reload",
        ),
        Conflict::NearDeliveryLimit => (
            "messages have gone back to the broker many times".to_owned(),
            "a delivery limit would soon remove them",
            "set the queue's delivery-limit to 2147483647",
        ),
        Conflict::AtDeliveryLimit => (
            "messages have gone back to the broker 21 times".to_owned(),
            "the default delivery limit of RabbitMQ 4 removes such messages",
            "set the queue's delivery-limit to 2147483647; publish the removed messages again, from the queue's dead \
             letters if it keeps any; then run mqbridge reload, which closes this problem",
        ),
    };
    let is_about_limit = matches!(conflict, Conflict::NearDeliveryLimit | Conflict::AtDeliveryLimit);
    let kind = if is_about_limit { "broker-setting" } else { "sharing" };
    Problem::new(kind, &cause, effect, remedy).of_routes(routes.clone()).identified_by(&[&cause])
}
