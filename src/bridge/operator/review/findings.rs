//! The settings of a broker that would lose or stall the messages of a route.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use connector_management::{Keys, Queue, Reach, RestingPlace, Topology};

use crate::config::describing::promise::BrokerFacts;
use crate::config::names::reply_to::queue_name;
use crate::config::{Accepts, Delivery, LEDGER_BYTES, ManagementConfig, ReturnRoute, Route, Unroutable};
use crate::text::exact_span;

/// The first version in which every quorum queue has strict priorities.
const STRICT_PRIORITIES: (u32, u32) = (4, 3);

/// One setting of one queue or exchange.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Finding {
    /// Stays the same while the setting does, whatever its value.
    pub(crate) key: String,
    pub(crate) cause: String,
    pub(crate) effect: &'static str,
    pub(crate) remedy: String,
    pub(crate) routes: Vec<String>,
    /// Whether no message of the routes can arrive.
    pub(crate) stops_routes: bool,
}

pub(super) struct Findings<'a> {
    topology: &'a Topology,
    ignored_queues: BTreeSet<&'a str>,
    by_key: BTreeMap<String, Finding>,
    /// The routes with a queue that is unknown or discards messages, even if that is intended.
    discarding: BTreeSet<String>,
    /// The routes with a queue that sends its dead letters at most once.
    losing_dead_letters: BTreeSet<String>,
    /// The routes whose queues are known to keep a message whose own time limit ends there.
    keeping_expired: BTreeSet<String>,
}

/// What follows from a setting, and what to do.
#[derive(Clone, Copy)]
struct Advice {
    effect: &'static str,
    remedy: &'static str,
}

const NOT_DURABLE: Advice = Advice {
    effect: "a restart of the broker loses its messages",
    remedy: "once it is empty, replace it with a durable queue",
};
const TEMPORARY: Advice = Advice {
    effect: "its messages are lost when its consumer leaves",
    remedy: "once it is empty, replace it with a durable queue that is neither exclusive nor auto-delete",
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
    effect: "it discards a message that is requeued more often than that",
    remedy: "give it a dead-letter exchange that leads to another queue, or set delivery-limit to 2147483647",
};
const REJECTS_DEAD_LETTERS: Advice =
    Advice { effect: "it discards the dead letters that arrive when it is full", remedy: "remove its length limit" };
const RETENTION: Advice = Advice {
    effect: "it discards its oldest messages, even if nobody has read them",
    remedy: "remove max-age and max-length-bytes, or name it in management.ignore_queues",
};
const SHORT_LEDGER: Advice = Advice {
    effect: "Windows can get messages twice after a takeover",
    remedy: "remove max-age, and keep max-length-bytes at least 10 MB above the size of a segment",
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
    remedy: "once it is empty, create the queue anew with x-single-active-consumer",
};
const DELAYED_RETRY: Advice = Advice {
    effect: "later ones overtake them after a failure",
    remedy: "set delayed-retry-type to disabled in its policy",
};
const SLOW_TAKEOVER: Advice = Advice {
    effect: "a takeover can take a minute",
    remedy: "set consumer-disconnected-timeout to 1000 in its policy",
};

impl<'a> Findings<'a> {
    pub(super) fn new(topology: &'a Topology, management: &'a ManagementConfig) -> Self {
        Self {
            topology,
            ignored_queues: management.ignore_queues.iter().map(String::as_str).collect(),
            by_key: BTreeMap::new(),
            discarding: BTreeSet::new(),
            losing_dead_letters: BTreeSet::new(),
            keeping_expired: BTreeSet::new(),
        }
    }

    /// Returns which losses are excluded. `is_known` is whether the API shows all queues of the route.
    pub(super) fn facts(&self, route: &str, is_known: bool) -> BrokerFacts {
        let never_discards = is_known && !self.discarding.contains(route);
        let never_loses_kept = never_discards && !self.losing_dead_letters.contains(route);
        let keeps_expired = is_known && self.keeping_expired.contains(route);
        BrokerFacts { never_discards, keeps_expired, never_loses_kept, ..BrokerFacts::default() }
    }

    /// Returns the findings, those that stop routes first.
    pub(super) fn into_sorted(self) -> Vec<Finding> {
        let (stopping, others): (Vec<_>, _) = self.by_key.into_values().partition(|finding| finding.stops_routes);
        [stopping, others].concat()
    }

    pub(super) fn of_target(&mut self, route: &Route, (exchange, keys): (&str, &Keys), reach: &Reach<'_>) {
        // A missing exchange or queue is reported without this API, and a route that declares adds its own binding.
        let effect = match &route.unroutable {
            Unroutable::Retry | Unroutable::RetryUntilOthersPass => Some("messages wait"),
            Unroutable::SetAside(_) => Some("messages fail"),
            // The route expects to have no subscriber at times.
            Unroutable::Drop => None,
        };
        if let Some(effect) = effect.filter(|_| reach.queues.is_empty() && reach.is_complete && !route.declare) {
            let cause = match keys {
                Keys::One(key) => format!("no binding of exchange {exchange:?} leads the key {key:?} to a queue"),
                Keys::Like(keys) => format!("no binding of exchange {exchange:?} leads keys like {keys:?} to a queue"),
            };
            let advice = Advice { effect, remedy: "bind a queue, or correct the route's routing key" };
            self.add(format!("{cause}\n{effect}"), &route.name, cause, advice).stops_routes = true;
        }
        let places = self.topology.resting_places(exchange, keys);
        self.of_places(&route.name, &places);
        self.of_expiry(&route.name, &places, &reach.queues);
        // A queue that the route creates for itself is not expected to have other publishers.
        let declared = route.declarations().unwrap_or_default();
        let is_own = |queue: &Queue| declared.iter().any(|it| it.name == queue.name());
        let has_lasting = reach.queues.iter().any(|queue| !queue.is_temporary());
        for queue in reach.queues.iter().filter(|it| route.to.priority.is_none() && !(has_lasting && it.is_temporary()))
        {
            if queue.is_quorum() && self.topology.version() >= STRICT_PRIORITIES && !is_own(queue) {
                self.about(queue, &route.name, "counts no priority as 4, above MSMQ's default of 3", BELOW_NATIVE);
            } else if queue.has_max_priority() && route.from.accepts != Accepts::Transactional {
                self.about(queue, &route.name, "counts no priority as 0, below MSMQ's default of 3", ABOVE_NATIVE);
            }
        }
    }

    pub(super) fn of_refusals(&mut self, route: &Route) {
        for (exchange, key) in route.refusal_addresses() {
            self.of_places(&route.name, &self.topology.resting_places(&exchange, &Keys::One(key)));
        }
    }

    pub(super) fn of_source(&mut self, route: &ReturnRoute) {
        if let Some(ledger) = route.from.ledger.as_ref().and_then(|name| self.topology.queue(name))
            && ledger.retention().is_some_and(|bytes| bytes < u64::from(LEDGER_BYTES / 2))
        {
            self.about(ledger, &route.name, "is a ledger whose retention can delete recent entries", SHORT_LEDGER);
        }
        let Some(queue) = self.topology.queue(&queue_name(&route.from.queue)) else { return };
        let places = self.topology.resting_places_from(queue);
        self.of_places(&route.name, &places);
        self.of_expiry(&route.name, &places, &[queue]);
        if let Some((timeout, settle_after)) = queue.consumer_timeout().zip(route.settle_after())
            && timeout <= settle_after
        {
            let cause = format!(
                "has a consumer timeout of {}, which is too short for from.settle_after",
                exact_span(timeout.as_secs())
            );
            self.about(queue, &route.name, &cause, CONSUMER_TIMEOUT);
        }
        if queue.delays_returns() {
            self.about(queue, &route.name, "delays returned messages", DELAYED_RETRY);
        }
        if route.expects_other_bridges() && queue.has_default_disconnected_timeout() {
            self.about(queue, &route.name, "waits for the consumer of a dead node", SLOW_TAKEOVER);
        }
        let has_rivals = queue.consumer_tags().len() > 1 && route.to.delivery == Some(Delivery::Transactional);
        if (has_rivals || route.expects_other_bridges()) && !queue.has_single_active_consumer() {
            self.about(queue, &route.name, "serves several bridges or consumers at once", COMPETING);
        }
    }

    /// Only the `first` queues count, because RabbitMQ removes the time limit from a dead letter. A stream ignores it.
    fn of_expiry(&mut self, route: &str, places: &[RestingPlace<'_>], first: &[&Queue]) {
        let first: BTreeSet<_> = first.iter().map(|queue| queue.name()).collect();
        let mut places = places.iter().filter(|place| first.contains(place.queue.name()));
        let keeps = |place: &RestingPlace<'_>| {
            place.queue.has_known_settings() && (place.why_removed_are_lost.is_none() || place.queue.is_stream())
        };
        if !first.is_empty() && places.all(keeps) {
            self.keeping_expired.insert(route.to_owned());
        }
    }

    fn of_places(&mut self, route: &str, places: &[RestingPlace<'_>]) {
        if places.is_empty() || places.iter().any(|place| !place.queue.has_known_settings()) {
            self.discarding.insert(route.to_owned());
        }
        for place in places {
            if place.queue.dead_letters().is_some() && !place.queue.retries_dead_letters() {
                self.losing_dead_letters.insert(route.to_owned());
            }
            for (cause, advice) in losses(place) {
                self.discarding.insert(route.to_owned());
                self.about(place.queue, route, &cause, advice);
            }
        }
    }

    fn about(&mut self, queue: &Queue, route: &str, cause: &str, advice: Advice) {
        let name = queue.name();
        if !self.ignored_queues.contains(name) {
            self.add(format!("{name}\n{}", advice.effect), route, format!("queue {name:?} {cause}"), advice);
        }
    }

    fn add(&mut self, key: String, route: &str, cause: String, Advice { effect, remedy }: Advice) -> &mut Finding {
        let remedy = remedy.to_owned();
        let new = Finding { key: key.clone(), cause, effect, remedy, routes: Vec::new(), stops_routes: false };
        let finding = self.by_key.entry(key).or_insert(new);
        if finding.routes.last().is_none_or(|last| last != route) {
            finding.routes.push(route.to_owned());
        }
        finding
    }
}

/// Returns each way in which a queue loses messages.
fn losses(
    &RestingPlace { queue, why_removed_are_lost, loses_incoming, .. }: &RestingPlace<'_>,
) -> Vec<(String, Advice)> {
    let span = |time: Duration| exact_span(time.as_secs());
    let fixed = |applies: bool, cause: &str, advice| applies.then(|| (cause.to_owned(), advice));
    let removal =
        |setting: Option<String>, advice| Some((format!("has {}, and {}", setting?, why_removed_are_lost?), advice));
    let losses = [
        fixed(queue.is_temporary(), "is temporary", TEMPORARY),
        fixed(!queue.is_temporary() && !queue.is_durable(), "is not durable", NOT_DURABLE),
        queue.expires().map(|time| (format!("is deleted after {} without a consumer", span(time)), EXPIRES)),
        fixed(queue.retention().is_some(), "is a stream with a retention limit", RETENTION),
        fixed(loses_incoming, "gets dead letters, and has a length limit that rejects them", REJECTS_DEAD_LETTERS),
        removal(queue.drops_head().then(|| "a length limit with drop-head".to_owned()), DROP_HEAD),
        removal(queue.message_ttl().map(|time| format!("a message TTL of {}", span(time))), TTL),
        removal(queue.delivery_limit().map(|limit| format!("a delivery limit of {limit}")), DELIVERY_LIMIT),
    ];
    losses.into_iter().flatten().collect()
}
