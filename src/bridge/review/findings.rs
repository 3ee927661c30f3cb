//! The settings of a broker that would lose or stall the messages of a route.

use std::collections::{BTreeMap, BTreeSet};

use connector_management::{Keys, Queue, Reach, Topology};

use crate::config::reply_to::queue_name;
use crate::config::{Accepts, Delivery, ReturnOptions, ReturnRoute, Route, RouteOptions, UnroutablePolicy};
use crate::telemetry::text::exact_span;

/// The first version in which every quorum queue has strict priorities.
const STRICT_PRIORITIES: (u32, u32) = (4, 3);

/// One setting of one queue or exchange.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Finding {
    /// Stays the same while the setting does, whatever its value.
    pub(crate) key: String,
    pub(crate) cause: String,
    pub(crate) effect: &'static str,
    pub(crate) remedy: &'static str,
    pub(crate) routes: Vec<String>,
    /// Whether no message of the routes can arrive.
    pub(crate) stops_routes: bool,
}

pub(super) struct Findings<'a> {
    topology: &'a Topology,
    ignore_queues: &'a [String],
    by_key: BTreeMap<String, Finding>,
    /// The routes with a queue that discards messages, even if that is intended.
    discarding: BTreeSet<String>,
}

/// What follows from a setting, and what to do.
#[derive(Clone, Copy)]
struct Advice {
    effect: &'static str,
    remedy: &'static str,
}

const NOT_DURABLE: Advice =
    Advice { effect: "a restart of the broker loses its messages", remedy: "replace it with a durable queue" };
const TEMPORARY: Advice = Advice {
    effect: "its messages are lost when its consumer leaves",
    remedy: "replace it with a durable queue that is neither exclusive nor auto-delete",
};
const EXPIRES: Advice =
    Advice { effect: "its messages are then lost", remedy: "remove expires from its policy or arguments" };
const DROP_HEAD: Advice = Advice {
    effect: "it discards its oldest messages when it is full",
    remedy: "set overflow to reject-publish, or give it a dead-letter exchange that leads to another queue",
};
const TTL: Advice = Advice {
    effect: "it discards the messages that wait longer",
    remedy: "give it a dead-letter exchange that leads to another queue, or remove message-ttl",
};
const DELIVERY_LIMIT: Advice = Advice {
    effect: "it discards a message that returns to it more often",
    remedy: "give it a dead-letter exchange that leads to another queue",
};
const BELOW_NATIVE: Advice = Advice {
    effect: "messages from MSMQ wait behind all that have no priority",
    remedy: "write priority = \"omit\" or a list in the route's [to]",
};
const ABOVE_NATIVE: Advice = Advice { effect: "messages from MSMQ overtake all that have no priority", ..BELOW_NATIVE };
const CONSUMER_TIMEOUT: Advice = Advice {
    effect: "the broker closes the route's channel while Windows is slow",
    remedy: "lower from.settle_after, or raise the timeout",
};
const COMPETING: Advice = Advice {
    effect: "messages can reach Windows out of order or twice",
    remedy: "create the queue anew with x-single-active-consumer",
};

impl<'a> Findings<'a> {
    pub(super) const fn new(topology: &'a Topology, ignore_queues: &'a [String]) -> Self {
        Self { topology, ignore_queues, by_key: BTreeMap::new(), discarding: BTreeSet::new() }
    }

    pub(super) fn discards(&self, route: &str) -> bool {
        self.discarding.contains(route)
    }

    /// Returns the findings, those that stop routes first.
    pub(super) fn into_sorted(self) -> Vec<Finding> {
        let (stopping, others): (Vec<_>, _) = self.by_key.into_values().partition(|finding| finding.stops_routes);
        [stopping, others].concat()
    }

    pub(super) fn of_target(
        &mut self,
        (route, options): (&Route, &RouteOptions),
        (exchange, keys): (&str, &Keys),
        reach: &Reach<'_>,
    ) {
        // A missing exchange or queue is reported without this API, and a route that declares adds its own binding.
        let effect = match route.unroutable_policy(options) {
            UnroutablePolicy::Retry => Some("messages wait"),
            UnroutablePolicy::SetAside(_) => Some("messages are set aside"),
            // The route expects to have no subscriber at times.
            UnroutablePolicy::Drop => None,
        };
        if let Some(effect) = effect.filter(|_| reach.queues.is_empty() && reach.is_complete && !options.declare) {
            let cause = match keys {
                Keys::One(key) => format!("no binding of exchange {exchange:?} leads the key {key:?} to a queue"),
                Keys::Like(keys) => format!("no binding of exchange {exchange:?} leads keys like {keys:?} to a queue"),
            };
            let advice = Advice { effect, remedy: "bind a queue, or correct the route's routing key" };
            self.add(format!("{cause}\n{effect}"), &route.name, cause, advice).stops_routes = true;
        }
        // Beside a lasting queue, a temporary one only watches.
        let has_lasting = reach.queues.iter().any(|queue| !queue.is_temporary());
        for queue in reach.queues.iter().filter(|queue| !(has_lasting && queue.is_temporary())) {
            self.of_queue(&route.name, queue, keys);
            if options.priority.is_some() {
                continue;
            }
            if queue.is_quorum() && self.topology.version() >= STRICT_PRIORITIES {
                self.about(queue, &route.name, "counts no priority as 4, above MSMQ's default of 3", BELOW_NATIVE);
            } else if queue.has_max_priority() && route.from.accepts != Accepts::Transactional {
                self.about(queue, &route.name, "counts no priority as 0, below MSMQ's default of 3", ABOVE_NATIVE);
            }
        }
    }

    pub(super) fn of_source(&mut self, route: &ReturnRoute, options: &ReturnOptions) {
        let Some(queue) = self.topology.queue(&queue_name(&route.from.queue)) else { return };
        self.of_queue(&route.name, queue, &Keys::Like("#".to_owned()));
        if let Some((timeout, settle_after)) = queue.consumer_timeout().zip(route.settle_after(options))
            && timeout <= settle_after
        {
            let cause =
                format!("has a consumer timeout of {}, within from.settle_after", exact_span(timeout.as_secs()));
            self.about(queue, &route.name, &cause, CONSUMER_TIMEOUT);
        }
        let has_rivals = queue.consumer_tags().len() > 1 && route.to.delivery == Some(Delivery::Transactional);
        if (has_rivals || options.expects_other_bridges()) && !queue.has_single_active_consumer() {
            self.about(queue, &route.name, "serves several bridges or consumers at once", COMPETING);
        }
    }

    /// `keys` are the routing keys of the queue's messages.
    fn of_queue(&mut self, route: &str, queue: &Queue, keys: &Keys) {
        if queue.is_temporary() {
            self.about_loss(queue, route, "is temporary", TEMPORARY);
        } else if !queue.is_durable() {
            self.about_loss(queue, route, "is not durable", NOT_DURABLE);
        }
        if let Some(time) = queue.expires() {
            self.about_loss(
                queue,
                route,
                &format!("is deleted after {} without a consumer", exact_span(time.as_secs())),
                EXPIRES,
            );
        }
        if self.keeps_dead_letters(queue, keys) {
            return;
        }
        if queue.drops_head() {
            self.about_loss(queue, route, "has a length limit with drop-head, and keeps no dead letters", DROP_HEAD);
        }
        if let Some(time) = queue.message_ttl() {
            let cause = format!("has a message TTL of {}, and keeps no dead letters", exact_span(time.as_secs()));
            self.about_loss(queue, route, &cause, TTL);
        }
        if let Some(limit) = queue.delivery_limit() {
            self.about_loss(
                queue,
                route,
                &format!("has a delivery limit of {limit}, and keeps no dead letters"),
                DELIVERY_LIMIT,
            );
        }
    }

    fn about_loss(&mut self, queue: &Queue, route: &str, cause: &str, advice: Advice) {
        self.discarding.insert(route.to_owned());
        self.about(queue, route, cause, advice);
    }

    /// A dead-letter exchange that is missing or leads nowhere keeps nothing. Nor does one that leads back to the queue,
    /// because RabbitMQ discards a message that goes round in a cycle.
    fn keeps_dead_letters(&self, queue: &Queue, keys: &Keys) -> bool {
        queue.dead_letters().is_some_and(|(exchange, key)| {
            let fixed = key.map(|key| Keys::One(key.to_owned()));
            let reach = self.topology.reach(exchange, fixed.as_ref().unwrap_or(keys));
            reach.queues.iter().any(|other| other.name() != queue.name())
        })
    }

    fn about(&mut self, queue: &Queue, route: &str, cause: &str, advice: Advice) {
        let name = queue.name();
        if !self.ignore_queues.iter().any(|ignored| ignored == name) {
            self.add(format!("{name}\n{}", advice.effect), route, format!("queue {name:?} {cause}"), advice);
        }
    }

    fn add(&mut self, key: String, route: &str, cause: String, Advice { effect, remedy }: Advice) -> &mut Finding {
        let new = Finding { key: key.clone(), cause, effect, remedy, routes: Vec::new(), stops_routes: false };
        let finding = self.by_key.entry(key).or_insert(new);
        finding.routes.push(route.to_owned());
        finding
    }
}
