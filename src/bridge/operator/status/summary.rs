//! Periodic statistics in the log.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use super::BridgeView;
use super::problems::lifecycle::ProblemTracker;
use crate::bridge::encryption::key_use::KeyUse;
use crate::bridge::routes::RouteEntry;
use crate::bridge::routes::active_routes::ActiveRoutes;
use crate::bridge::services::route_state::RouteState;
use crate::bridge::tracking::queues::outgoing::status::OutgoingStatus;
use crate::store::Depth;
use crate::telemetry::RouteReading;
use crate::text::{counted, hit_rate};

pub(super) const EVERY: Duration = Duration::from_secs(10);
/// With light traffic, the interval doubles after each summary, up to this many seconds.
const MAX_INTERVAL: u64 = 15 * 60;
/// This many messages get their summary without waiting for the interval.
const BUSY_MESSAGES: u64 = 1000;
/// Messages of this age in seconds are a backlog. Windows takes ten seconds to acknowledge a few express ones.
const BACKLOG_AGE: u64 = 20;

/// The age in seconds beyond which the oldest message that a problem stops is reported, and the factor by which it
/// must grow until the next report.
const FIRST_AGE: u64 = 60;
const AGE_FACTOR: u64 = 4;

/// The totals at the previous summary, used to compute rates and detect changes.
#[derive(Debug, Default)]
pub(super) struct Summaries {
    /// Only routes that have had a message.
    routes: HashMap<String, Schedule<RouteTotals>>,
    /// Messages sent, by destination.
    sent: HashMap<String, Schedule<u64>>,
    /// Messages refused because they matched no route.
    nowhere: Schedule<u64>,
    /// Lookups in the key cache, and RSA operations.
    opened: Schedule<u64>,
    /// The uptime at the last check, and the time since the one before, in seconds.
    uptime: u64,
    elapsed: u64,
    /// Whether every change is reported at once.
    is_prompt: bool,
    stopped_route: ReportedAge,
    stopped_destination: ReportedAge,
}

/// Decides when totals that have changed get their next summary. Times are in seconds.
#[derive(Debug, Default)]
struct Schedule<T> {
    reported: T,
    /// The time since the totals began to differ from those reported.
    changing: u64,
    /// The time until the next summary is permitted.
    pause: u64,
    interval: u64,
}

impl<T: PartialEq> Schedule<T> {
    /// If a summary is due, returns the seconds that it covers.
    fn advance(&mut self, totals: T, elapsed: u64, urgency: Urgency) -> Option<u64> {
        self.pause = self.pause.saturating_sub(elapsed);
        self.changing = if totals == self.reported { 0 } else { self.changing + elapsed };
        let is_due = match urgency {
            Urgency::Paced => self.changing > 0 && self.pause == 0,
            Urgency::OnChange => self.changing > 0,
            Urgency::Always => true,
        };
        is_due.then(|| {
            self.interval = (self.interval * 2).clamp(EVERY.as_secs(), MAX_INTERVAL);
            // The end of a backlog or a burst is reported as promptly as its course.
            self.pause = if matches!(urgency, Urgency::Paced) { self.interval } else { 0 };
            self.reported = totals;
            std::mem::take(&mut self.changing).max(elapsed)
        })
    }
}

#[derive(Clone, Copy, Debug)]
enum Urgency {
    Paced,
    OnChange,
    Always,
}

/// How many messages have moved in how many seconds.
#[derive(Clone, Copy, Debug)]
struct Progress {
    messages: u64,
    seconds: u64,
}

impl Progress {
    const NONE: Self = Self { messages: 0, seconds: EVERY.as_secs() };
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
    /// Logs the summaries that are due. Of the routes and destinations that a problem stops, only the one that has
    /// waited longest is summarised, and rarely.
    pub(super) fn log(&mut self, view: &BridgeView, problems: &ProblemTracker) {
        let uptime = view.clock.now().saturating_since(view.started).as_secs();
        self.elapsed = (uptime - self.uptime).max(1);
        self.uptime = uptime;
        let mut refused = BTreeMap::<String, u64>::new();
        for (refusal, count) in view.services.counters.refusals() {
            *refused.entry(refusal.route).or_default() += count;
        }
        self.log_unrouted(refused.get("").copied().unwrap_or(0));
        let stopped = problems.blocking().flat_map(|problem| &problem.routes).collect();
        self.log_routes(view, &refused, &stopped);
        self.log_destinations(view, &problems.blocking().flat_map(|problem| &problem.facts.destinations).collect());
        self.log_keys(view);
        self.is_prompt = false;
    }

    /// Makes the next summaries report all changes, because they are the last.
    pub(super) const fn finish(&mut self) {
        self.is_prompt = true;
    }

    /// A backlog is always reported, because sites alert on its age.
    const fn urgency(&self, messages: u64, oldest_seconds: u64) -> Urgency {
        if oldest_seconds >= BACKLOG_AGE {
            Urgency::Always
        } else if self.is_prompt || messages >= BUSY_MESSAGES {
            Urgency::OnChange
        } else {
            Urgency::Paced
        }
    }

    fn log_longest_stopped_route(
        &mut self,
        view: &BridgeView,
        active: &ActiveRoutes,
        longest: Option<(&RouteEntry, RouteQueue)>,
    ) {
        let is_due = self.stopped_route.is_due(longest.map_or(0, |(_, queue)| queue.oldest_seconds));
        if let Some((route, queue)) = longest.filter(|_| is_due) {
            let name = &route.config.name;
            let totals = self.routes.get(name).map_or_default(|schedule| schedule.reported);
            log_route(name, &view.health_of(active, route).state, &totals, Some(queue), Progress::NONE);
        }
    }

    /// Logs the number of messages that matched no route, if it has changed.
    fn log_unrouted(&mut self, nowhere: u64) {
        if self.nowhere.advance(nowhere, self.elapsed, self.urgency(0, 0)).is_some() {
            tracing::info!(
                event = "refusals_without_route",
                rejected_messages = nowhere,
                "messages that failed since startup because they matched no route"
            );
        }
    }

    fn log_routes(&mut self, view: &BridgeView, refused: &BTreeMap<String, u64>, stopped: &HashSet<&String>) {
        let active: &ActiveRoutes = &view.active_routes.now();
        // Forget removed routes, so that one that is added again starts from zero.
        let mut last = std::mem::take(&mut self.routes);
        // Returns the totals and the progress, if the route is to be summarised.
        let mut advance = |name: &String, reading: RouteReading, queue: Option<RouteQueue>| {
            let oldest_seconds = queue.map_or(0, |queue| queue.oldest_seconds);
            let waiting = queue.map_or(0, |queue| queue.depth.messages);
            let totals = RouteTotals { reading, refused: refused.get(name).copied().unwrap_or(0), waiting };
            let mut schedule = last.remove(name).unwrap_or_default();
            let moved = |reading: &RouteReading| if queue.is_some() { reading.confirmed } else { reading.received() };
            let messages = moved(&reading).saturating_sub(moved(&schedule.reported.reading));
            let urgency =
                if stopped.contains(name) { Urgency::OnChange } else { self.urgency(messages, oldest_seconds) };
            let seconds = schedule.advance(totals, self.elapsed, urgency).filter(|_| !stopped.contains(name));
            if totals != RouteTotals::default() {
                self.routes.insert(name.clone(), schedule);
            }
            Some((totals, Progress { messages, seconds: seconds? }))
        };
        let queues = view.route_queues(active);
        for &(route, queue) in &queues {
            let name = &route.config.name;
            let queue = Some(queue);
            if let Some((totals, progress)) = advance(name, route.counters.read(), queue) {
                log_route(name, &view.health_of(active, route).state, &totals, queue, progress);
            }
        }
        for route in &active.return_routes {
            let name = &route.config.name;
            if let Some((totals, progress)) = advance(name, route.counters.read(), None) {
                log_route(name, &view.services.states.of(name), &totals, None, progress);
            }
        }
        let waiting = queues
            .into_iter()
            .filter(|(route, queue)| queue.depth.messages > 0 && stopped.contains(&route.config.name));
        self.log_longest_stopped_route(view, active, waiting.max_by_key(|(_, queue)| queue.oldest_seconds));
    }

    fn log_destinations(&mut self, view: &BridgeView, stopped: &HashSet<&String>) {
        let mut last = std::mem::take(&mut self.sent);
        let queues = view.internal.outgoing.report(view.clock.unix_now());
        let longest = queues.iter().filter(|queue| stopped.contains(&queue.destination));
        let longest = longest.max_by_key(|queue| queue.queue_oldest_seconds);
        if self.stopped_destination.is_due(longest.map_or(0, |queue| queue.queue_oldest_seconds)) {
            longest.inspect(|queue| log_destination(queue, Progress::NONE));
        }
        for queue in queues {
            let mut schedule = last.remove(&queue.destination).unwrap_or_default();
            // A queue that was dropped and recreated counts from zero again.
            let messages = queue.sent_messages.checked_sub(schedule.reported).unwrap_or(queue.sent_messages);
            let seconds =
                schedule.advance(queue.sent_messages, self.elapsed, self.urgency(messages, queue.queue_oldest_seconds));
            if let Some(seconds) = seconds.filter(|_| !stopped.contains(&queue.destination)) {
                log_destination(&queue, Progress { messages, seconds });
            }
            self.sent.insert(queue.destination, schedule);
        }
    }

    /// Logs the key cache statistics, if they have changed.
    fn log_keys(&mut self, view: &BridgeView) {
        let stats = view.decryptor.stats();
        let cache = &stats.cache;
        let opened = cache.hits + cache.joined + cache.misses + cache.rsa_operations;
        let urgency = self.urgency(opened.saturating_sub(self.opened.reported), 0);
        if self.opened.advance(opened, self.elapsed, urgency).is_some() {
            tracing::info!(
                event = "key_cache_summary",
                key_cache_hits = cache.hits + cache.joined,
                key_cache_misses = cache.misses,
                key_cache_evictions = cache.evictions,
                rsa_operations = cache.rsa_operations,
                rsa_seconds = stats.rsa_time.as_secs_f64(),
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
    fn route_queues<'a>(&self, active: &'a ActiveRoutes) -> Vec<(&'a RouteEntry, RouteQueue)> {
        let routes = active.routes.entries();
        let backlogs = self.store.backlogs(routes.iter().map(|route| route.queue), self.clock.unix_now());
        let queues = routes.iter().zip(backlogs).map(|(route, (depth, age))| {
            let set_aside = self.store.sub_queue_depth(route.queue).messages;
            (&**route, RouteQueue { depth, set_aside, oldest_seconds: age.unwrap_or(0) })
        });
        queues.collect()
    }
}

/// A route to MSMQ has no `queue`.
fn log_route(name: &str, state: &RouteState, totals: &RouteTotals, queue: Option<RouteQueue>, progress: Progress) {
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
        rate = progress.messages / progress.seconds,
        "{} {} in {} s{}",
        counted(progress.messages, "message"),
        if queue.is_some() { "forwarded" } else { "taken from the broker" },
        progress.seconds,
        queue.map_or_default(|queue| format!(", {} waiting", queue.depth.messages))
    );
}

fn log_destination(queue: &OutgoingStatus, progress: Progress) {
    tracing::info!(
        event = "outgoing_summary",
        queue = %queue.destination,
        state = %queue.state,
        sent_messages = queue.sent_messages,
        expired = queue.expired_messages,
        queue_messages = queue.queue_messages,
        queue_bytes = queue.queue_bytes,
        queue_oldest_seconds = queue.queue_oldest_seconds,
        rate = progress.messages / progress.seconds,
        "{} sent to a destination in {} s, {} waiting",
        counted(progress.messages, "message"),
        progress.seconds,
        queue.queue_messages
    );
}
