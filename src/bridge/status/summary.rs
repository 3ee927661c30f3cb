//! Periodic statistics in the log.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use super::BridgeView;
use super::problems::lifecycle::ProblemTracker;
use crate::bridge::encryption::key_use::KeyUse;
use crate::bridge::queues::outgoing::status::OutgoingStatus;
use crate::bridge::routes::RouteEntry;
use crate::bridge::routes::active_routes::ActiveRoutes;
use crate::bridge::services::route_state::RouteState;
use crate::config::LogStyle;
use crate::store::Depth;
use crate::telemetry::RouteReading;
use crate::telemetry::text::{counted, hit_rate};

pub(super) const EVERY: Duration = Duration::from_secs(10);

/// The age in seconds beyond which the oldest message that a problem stops is reported, and the factor by which it
/// must grow until the next report.
const FIRST_AGE: u64 = 60;
const AGE_FACTOR: u64 = 4;

/// The totals at the previous summary, used to compute rates and detect changes.
#[derive(Debug, Default)]
pub(super) struct Summaries {
    /// Only routes that have had a message.
    routes: HashMap<String, RouteTotals>,
    /// Messages sent, by destination.
    sent: HashMap<String, u64>,
    /// Messages refused because they matched no route.
    nowhere: u64,
    /// Lookups in the key cache, and RSA operations.
    opened: u64,
    stopped_route: ReportedAge,
    stopped_destination: ReportedAge,
}

/// The age in seconds that was last reported for the oldest message that a problem stops.
#[derive(Debug, Default)]
struct ReportedAge(u64);

impl ReportedAge {
    /// Returns whether to report this age, so that alerts on it fire.
    fn is_due(&mut self, age: u64) -> bool {
        if age < self.0 {
            self.0 = 0;
        }
        let is_due = age > FIRST_AGE.max(self.0.saturating_mul(AGE_FACTOR));
        if is_due {
            self.0 = age;
        }
        is_due
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct RouteTotals {
    reading: RouteReading,
    refused: u64,
    waiting: u64,
}

/// The queue of a route from MSMQ.
#[derive(Clone, Copy, Debug)]
struct RouteQueue {
    depth: Depth,
    set_aside: u64,
    oldest_seconds: u64,
}

impl Summaries {
    /// Summarises the routes and destinations that have traffic or a backlog. Of those that a problem stops, only
    /// the one that has waited longest is summarised, and rarely. The classic style summarises every route.
    pub(super) fn log(&mut self, view: &BridgeView, style: LogStyle, problems: &ProblemTracker) {
        let is_classic = style == LogStyle::Classic;
        let blocking = || problems.blocking().filter(move |_| !is_classic);
        let mut refused = BTreeMap::<String, u64>::new();
        for (refusal, count) in view.counters.refusals() {
            *refused.entry(refusal.route).or_default() += count;
        }
        self.log_unrouted(refused.get("").copied().unwrap_or(0));
        let stopped = blocking().flat_map(|problem| &problem.routes).collect();
        self.log_routes(view, is_classic, &refused, &stopped);
        self.log_longest_stopped_route(view, &stopped);
        self.log_destinations(view, &blocking().flat_map(|problem| &problem.facts.destinations).collect());
        self.log_keys(view);
    }

    fn log_longest_stopped_route(&mut self, view: &BridgeView, stopped: &HashSet<&String>) {
        let active = view.active_routes.now();
        let routes = stopped.iter().filter_map(|name| active.routes.by_name(name));
        let waiting = routes.filter(|route| view.store.depth(route.queue).messages > 0);
        let longest = waiting.map(|route| (route, view.queue_of(route))).max_by_key(|(_, queue)| queue.oldest_seconds);
        let is_due = self.stopped_route.is_due(longest.map_or(0, |(_, queue)| queue.oldest_seconds));
        if let Some((route, queue)) = longest.filter(|_| is_due) {
            let name = &route.config.name;
            let totals = self.routes.get(name).copied().unwrap_or_default();
            log_route(name, &view.health_of(&active, route).state, &totals, Some(queue), 0);
        }
    }

    /// Logs the number of messages that matched no route, if it has changed.
    fn log_unrouted(&mut self, nowhere: u64) {
        if std::mem::replace(&mut self.nowhere, nowhere) != nowhere {
            tracing::info!(
                event = "refusals_without_route",
                rejected_messages = nowhere,
                "messages that failed since startup because they matched no route"
            );
        }
    }

    fn log_routes(
        &mut self,
        view: &BridgeView,
        is_classic: bool,
        refused: &BTreeMap<String, u64>,
        stopped: &HashSet<&String>,
    ) {
        let active: &ActiveRoutes = &view.active_routes.now();
        // Forget removed routes, so that one that is added again starts from zero.
        let last = std::mem::take(&mut self.routes);
        // Returns the totals now and before, if the route is to be summarised.
        let mut advance = |name: &String, reading, waiting| {
            let totals = RouteTotals { reading, refused: refused.get(name).copied().unwrap_or(0), waiting };
            let before = last.get(name).copied().unwrap_or_default();
            if totals != RouteTotals::default() {
                self.routes.insert(name.clone(), totals);
            }
            (is_classic || (totals != before || waiting > 0) && !stopped.contains(name)).then_some((totals, before))
        };
        for route in active.routes.entries() {
            let (name, waiting) = (&route.config.name, view.store.depth(route.queue).messages);
            if let Some((totals, before)) = advance(name, route.counters.read(), waiting) {
                let done = totals.reading.confirmed.saturating_sub(before.reading.confirmed);
                log_route(name, &view.health_of(active, route).state, &totals, Some(view.queue_of(route)), done);
            }
        }
        for route in &active.return_routes {
            let name = &route.config.name;
            if let Some((totals, before)) = advance(name, route.counters.read(), 0) {
                let done = totals.reading.received().saturating_sub(before.reading.received());
                log_route(name, &view.states.of(name), &totals, None, done);
            }
        }
    }

    fn log_destinations(&mut self, view: &BridgeView, stopped: &HashSet<&String>) {
        let last = std::mem::take(&mut self.sent);
        let queues = view.outgoing.report(view.clock.unix_now());
        let longest = queues.iter().filter(|queue| stopped.contains(&queue.destination));
        let longest = longest.max_by_key(|queue| queue.queue_oldest_seconds);
        if self.stopped_destination.is_due(longest.map_or(0, |queue| queue.queue_oldest_seconds)) {
            longest.inspect(|queue| log_destination(queue, 0));
        }
        for queue in queues {
            // A queue that was dropped and recreated counts from zero again.
            let sent = last.get(&queue.destination).and_then(|last| queue.sent_messages.checked_sub(*last));
            let sent = sent.unwrap_or(queue.sent_messages);
            if (sent > 0 || queue.queue_messages > 0) && !stopped.contains(&queue.destination) {
                log_destination(&queue, sent);
            }
            self.sent.insert(queue.destination, queue.sent_messages);
        }
    }

    /// Logs the key cache statistics, if they have changed.
    fn log_keys(&mut self, view: &BridgeView) {
        let figures = view.decryptor.figures();
        let cache = &figures.cache;
        let opened = cache.hits + cache.joined + cache.misses + cache.rsa_operations;
        if std::mem::replace(&mut self.opened, opened) != opened {
            tracing::info!(
                event = "key_cache_summary",
                key_cache_hits = cache.hits + cache.joined,
                key_cache_misses = cache.misses,
                key_cache_evictions = cache.evictions,
                rsa_operations = cache.rsa_operations,
                rsa_seconds = figures.rsa_time.as_secs_f64(),
                key_cache_machines = cache.machines,
                key_cache_keys = cache.keys,
                most_misses = view.decryptor.most_misses(),
                private_keys = KeyUse::summary(&view.key_use()),
                "key cache since the start: {}",
                hit_rate(cache.hits + cache.joined, cache.misses)
            );
        }
    }
}

impl BridgeView {
    fn queue_of(&self, route: &RouteEntry) -> RouteQueue {
        RouteQueue {
            depth: self.store.depth(route.queue),
            set_aside: self.store.sub_queue_depth(route.queue).messages,
            oldest_seconds: self.oldest_age(route.queue, self.clock.unix_now()).unwrap_or(0),
        }
    }
}

/// `done` is the number of messages forwarded since the last summary. A route to MSMQ has no `queue`.
fn log_route(name: &str, state: &RouteState, totals: &RouteTotals, queue: Option<RouteQueue>, done: u64) {
    let reading = &totals.reading;
    let from_msmq = |number: u64| queue.map(|_| number);
    tracing::info!(
        event = "route_summary",
        route = %name,
        state = state.word(),
        received_messages = reading.received(),
        confirmed_messages = from_msmq(reading.confirmed),
        retried_messages = from_msmq(reading.retried),
        rejected_messages = totals.refused,
        held_messages = from_msmq(reading.held),
        duplicates = reading.duplicates,
        dead_lettered_messages = from_msmq(reading.dead_lettered),
        set_aside_messages = queue.map(|queue| queue.set_aside),
        queue_messages = queue.map(|queue| queue.depth.messages),
        queue_bytes = queue.map(|queue| queue.depth.bytes),
        queue_oldest_seconds = queue.map(|queue| queue.oldest_seconds),
        rate = done / EVERY.as_secs(),
        "{} {} in {} s{}",
        counted(done, "message"),
        if queue.is_some() { "forwarded" } else { "taken from the broker" },
        EVERY.as_secs(),
        queue.map(|queue| format!(", {} waiting", queue.depth.messages)).unwrap_or_default()
    );
}

fn log_destination(queue: &OutgoingStatus, sent: u64) {
    tracing::info!(
        event = "outgoing_summary",
        queue = %queue.destination,
        state = %queue.state,
        sent_messages = queue.sent_messages,
        expired = queue.expired_messages,
        queue_messages = queue.queue_messages,
        queue_bytes = queue.queue_bytes,
        queue_oldest_seconds = queue.queue_oldest_seconds,
        rate = sent / EVERY.as_secs(),
        "{} sent to a destination in {} s, {} waiting",
        counted(sent, "message"),
        EVERY.as_secs(),
        queue.queue_messages
    );
}
