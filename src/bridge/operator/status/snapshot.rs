//! Collects the [`Status`] of a running bridge.

use std::collections::{BTreeMap, BTreeSet};

use super::BridgeView;
use super::report::{
    BridgeMetrics, ConnectorStatus, DirectoryStatus, KeyCacheStatus, QueueManagerStatus, QueueMetrics, QueueStatus,
    RefusalStatus, ReturnRouteStatus, RouteMetrics, RouteStatus, SessionStatus, Status,
};
use super::route_health::RouteHealth;
use crate::bridge::operator::queue_admin::QueueKind;
use crate::bridge::routes::active_routes::ActiveRoutes;
use crate::bridge::routes::redaction::Audience;
use crate::bridge::routes::rejection::RefusalCode;
use crate::bridge::services::queue_names::{FINAL_PREFIX, PREFIX};
use crate::config::Destination;
use crate::telemetry::{OPENED, Refusal, RouteCounters};

/// The name suffix of an aggregated row, as in `outgoing:*`. No MSMQ queue name ends with it.
const OTHERS: &str = "*";

impl BridgeView {
    /// Blocks on store reads, so avoid calling it where other tasks would wait.
    pub fn status(&self, audience: Audience) -> Status {
        let (active, queues, counters) = (self.active_routes.now(), self.queues(), &self.services.counters);
        let now = self.clock.now();
        let refused = counters.refusals();
        let routes = self.routes(&active, &queues, audience);
        let return_routes = self.return_routes(&active, audience);
        let not_ready = self.not_ready(&routes, &return_routes);
        let metrics = self.metrics(&active, &queues, &refused);
        let decrypted = metrics.bodies.iter().copied().find(|(result, _)| *result == OPENED);
        let refusals = refused.into_iter().map(|(refusal, messages)| RefusalStatus {
            route: refusal.route,
            outcome: refusal.reason.to_owned(),
            class: refusal.class.to_string(),
            messages,
        });
        let sessions = self.sessions.report().into_iter().map(|session| SessionStatus {
            peer: session.peer.to_string(),
            source_machine: session.peer.queue_manager.to_string(),
            role: session.role.word().to_owned(),
            age_s: now.saturating_since(session.since).as_secs(),
            received_messages: session.received,
        });
        Status {
            queue_manager: QueueManagerStatus {
                name: self.name.clone(),
                guid: self.guid.to_string(),
                version: crate::version::VERSION.to_owned(),
                listen: self.ports.now().listen.clone(),
                uptime_s: (now - self.started).as_secs(),
            },
            ready: not_ready.is_empty(),
            not_ready,
            rejected_without_route: counters.rejected_by(""),
            refusals: refusals.collect(),
            final_acks_owed: self.internal.outgoing.final_acks_owed(),
            routes,
            return_routes,
            outgoing: self.internal.outgoing.report(self.clock.unix_now()),
            queues,
            sessions: sessions.collect(),
            directory: self.directory.as_ref().map(|directory| DirectoryStatus::new(directory.condition(), now)),
            connectors: self.connectors(&active, audience),
            key_cache: KeyCacheStatus::new(&self.decryptor.stats(), decrypted.map_or(0, |(_, count)| count)),
            problems: self.problems(audience),
            pulls: self.pulls(),
            balances: self.balances(),
            bridges: self.shared_routes(),
            modes: self.modes(),
            key_use: (audience == Audience::Operator).then(|| self.key_use()),
            metrics,
        }
    }

    fn metrics(
        &self,
        active: &ActiveRoutes,
        stored: &[QueueStatus],
        refused: &BTreeMap<Refusal, u64>,
    ) -> BridgeMetrics {
        let (counters, queues) = (&self.services.counters, queue_metrics(active, stored));
        BridgeMetrics {
            started_at: self.started_at,
            reloads: counters.reloads(),
            refusals: possible_refusals(active, refused),
            discards: self.discards(),
            stalled: self.stalled_seconds(&queues),
            queues,
            outward: counters.outward.read(),
            session_limit: self.sessions.limits().open,
            pending_connections: self.sessions.pending(),
            session_counts: self.sessions.tally(),
            senders: self.named_senders(),
            signatures: counters.signatures.read(),
            bodies: counters.bodies.read(),
            out_of_sequence: counters.out_of_sequence.read(),
            skew: counters.skew.largest(self.clock.unix_now()),
            store: self.store.condition(),
        }
    }

    /// Returns the routes of both directions without their backlogs, so that its cost does not depend on the queues.
    pub(super) fn route_states(&self) -> (Vec<RouteStatus>, Vec<ReturnRouteStatus>) {
        let active = self.active_routes.now();
        (self.routes(&active, &[], Audience::Anyone), self.return_routes(&active, Audience::Anyone))
    }

    /// Returns why a bridge with these routes is not ready.
    pub(super) fn not_ready(&self, routes: &[RouteStatus], return_routes: &[ReturnRouteStatus]) -> Vec<String> {
        let all = routes.iter().map(|route| &route.metrics).chain(return_routes.iter().map(|route| &route.metrics));
        let required = all.filter(|route| route.is_required);
        let mut reasons: Vec<_> = required.flat_map(|route| route.not_ready.iter().cloned()).collect();
        reasons.extend(self.store.look_for_file().err().map(|error| error.to_string()));
        reasons.extend(self.ports.now().closed.clone());
        reasons
    }

    /// Seconds without progress for each row of outgoing queues in `rows`; for the shared row, the longest.
    fn stalled_seconds(&self, rows: &[QueueMetrics]) -> Vec<(String, u64)> {
        let outgoing = rows.iter().filter(|row| row.name.starts_with(PREFIX));
        let mut rows: BTreeMap<_, _> = outgoing.map(|row| (row.name.to_lowercase(), (row.name.clone(), 0))).collect();
        for (destination, stall) in self.internal.outgoing.sample_stalls() {
            let own = format!("{PREFIX}{destination}").to_lowercase();
            let key = if rows.contains_key(&own) { own } else { format!("{PREFIX}{OTHERS}") };
            if let Some((_, seconds)) = rows.get_mut(&key) {
                *seconds = stall.duration.as_secs().max(*seconds);
            }
        }
        rows.into_values().collect()
    }

    fn routes(&self, active: &ActiveRoutes, stored: &[QueueStatus], audience: Audience) -> Vec<RouteStatus> {
        // A search of all queues for each route would take quadratic time.
        let by_name: BTreeMap<_, _> = stored.iter().map(|queue| (queue.name.as_str(), queue)).collect();
        let statuses = active.routes.entries().iter().map(|route| {
            let (config, prefix) = (&route.config, route.sub_queue(""));
            let below = by_name.range(prefix.as_str()..).take_while(|(name, _)| name.starts_with(&prefix));
            let waiting = by_name.get(route.path().as_str());
            let health = self.health_of(active, route);
            let metrics = health.metrics(&config.name, config.required, &route.counters, audience);
            RouteStatus {
                name: config.name.clone(),
                queue: route.queue_name.clone(),
                format_names: route.format_names(self.guid).iter().map(ToString::to_string).collect(),
                connector: config.to.connector.clone(),
                state: health.state.word().to_owned(),
                reason: health.reason(audience),
                received_messages: metrics.reading.received(),
                duplicates: metrics.reading.duplicates,
                confirmed_messages: metrics.reading.confirmed,
                rejected_messages: self.services.counters.rejected_by(&config.name),
                dead_lettered_messages: metrics.reading.dead_lettered,
                set_aside_messages: messages_of(below.map(|(_, queue)| *queue), QueueKind::SubQueue),
                queue_messages: waiting.map_or(0, |queue| queue.messages),
                queue_bytes: waiting.map_or(0, |queue| queue.bytes),
                queue_oldest_seconds: waiting.and_then(|queue| queue.oldest_age_s).unwrap_or(0),
                latency: route.counters.latency.read(),
                metrics,
            }
        });
        statuses.collect()
    }

    fn return_routes(&self, active: &ActiveRoutes, audience: Audience) -> Vec<ReturnRouteStatus> {
        let statuses = active.return_routes.iter().map(|route| {
            let (config, health) = (&route.config, self.health_of_return(active, route));
            let metrics = health.metrics(&config.name, config.required, &route.counters, audience);
            ReturnRouteStatus {
                name: config.name.clone(),
                queue: config.from.queue.clone(),
                connector: config.from.connector.clone(),
                destination: match &config.to.queue {
                    Destination::Fixed(name) => name.to_string(),
                    Destination::ReplyTo => "{reply_to}".to_owned(),
                },
                state: health.state.word().to_owned(),
                reason: health.reason(audience),
                received_messages: metrics.reading.received(),
                duplicates: metrics.reading.duplicates,
                rejected_messages: self.services.counters.rejected_by(&config.name),
                metrics,
            }
        });
        statuses.collect()
    }

    pub(super) fn connectors(&self, active: &ActiveRoutes, audience: Audience) -> Vec<ConnectorStatus> {
        let mut connections = active.connections();
        connections.sort_by_key(|(name, _)| *name);
        let statuses = connections.iter().map(|(name, status)| {
            let states: Vec<_> = [active.outlet(name), active.inlet(name)].into_iter().flatten().collect();
            let (state, peer, attempt) = match status {
                connector_api::Status::Connecting { attempt, .. } => ("connecting", None, *attempt),
                connector_api::Status::Up { peer } => ("up", Some(peer.clone()), 0),
                connector_api::Status::Blocked { peer, .. } => ("blocked", Some(peer.clone()), 0),
                connector_api::Status::Closed => ("closed", None, 0),
            };
            ConnectorStatus {
                name: (*name).to_owned(),
                state: state.to_owned(),
                peer,
                reason: active.fault_of(name, status).map(|fault| audience.describe(&fault).reason.clone()),
                attempt,
                is_up: states.iter().all(connector_api::Status::is_connected),
                is_blocked: states.iter().any(|status| matches!(status, connector_api::Status::Blocked { .. })),
                reconnects: self.reconnects.of(name),
            }
        });
        statuses.collect()
    }
}

impl RouteHealth {
    /// Returns why the route is failing, if it is.
    fn reason(&self, audience: Audience) -> Option<String> {
        self.fault.as_ref().map(|fault| audience.describe(fault).reason.clone())
    }

    fn metrics(&self, route: &str, is_required: bool, counters: &RouteCounters, audience: Audience) -> RouteMetrics {
        let reasons =
            self.obstacles.iter().map(|(_, fault)| format!("route {route}: {}", audience.describe(fault).reason));
        RouteMetrics { is_required, not_ready: reasons.collect(), reading: counters.read() }
    }
}

/// Counts the messages in the queues of one kind.
fn messages_of<'a>(queues: impl Iterator<Item = &'a QueueStatus>, kind: QueueKind) -> u64 {
    queues.filter(|queue| queue.kind == kind.word()).map(|queue| queue.messages).sum()
}

/// Returns a count for every possible refusal of the current routes, and of no route, with 0 for those that have not
/// occurred. Removed routes are omitted.
fn possible_refusals(active_routes: &ActiveRoutes, refused: &BTreeMap<Refusal, u64>) -> BTreeMap<Refusal, u64> {
    let of_msmq = active_routes.routes.entries().iter().map(|route| route.config.name.as_str()).chain([""]);
    let refusals = of_msmq.flat_map(|route| RefusalCode::ALL.iter().map(move |code| (route, code)));
    let of_foreign =
        active_routes.return_routes.iter().map(|route| (route.config.name.as_str(), &RefusalCode::UNSENDABLE));
    let possible = refusals.chain(of_foreign).map(|(route, code)| {
        let refusal = Refusal { route: route.to_owned(), reason: code.reason, class: code.class };
        let count = refused.get(&refusal).copied().unwrap_or(0);
        (refusal, count)
    });
    possible.collect()
}

/// Builds the metric rows for queues. Destinations that peers choose are aggregated, so that a peer cannot add time
/// series.
fn queue_metrics(active_routes: &ActiveRoutes, stored: &[QueueStatus]) -> Vec<QueueMetrics> {
    // MSMQ compares names without regard to case.
    let row =
        |name: String, quota| (name.to_lowercase(), QueueMetrics { name, messages: 0, bytes: 0, oldest: 0, quota });
    let destinations = active_routes.return_routes.iter().filter_map(|route| match &route.config.to.queue {
        Destination::Fixed(name) => Some(format!("{PREFIX}{name}")),
        Destination::ReplyTo => None,
    });
    let together = [PREFIX, FINAL_PREFIX].map(|prefix| format!("{prefix}{OTHERS}"));
    let mut rows: BTreeMap<_, _> = destinations.chain(together).map(|name| row(name, None)).collect();
    let quotas: BTreeMap<_, _> =
        active_routes.routes.entries().iter().map(|route| (route.path(), route.config.from.quota)).collect();
    let removed: BTreeSet<_> = stored.iter().filter(|queue| queue.has_no_route()).map(|queue| &*queue.name).collect();
    // The store keeps the empty queues of a removed route until the next start.
    let is_gone = |queue: &QueueStatus| {
        queue.messages == 0 && queue.name.split(';').next().is_some_and(|whole| removed.contains(whole))
    };
    for queue in stored.iter().filter(|queue| !is_gone(queue)) {
        let mut identity = queue.name.to_lowercase();
        if queue.kind == QueueKind::Sent.word() {
            identity = format!("{FINAL_PREFIX}{OTHERS}");
        } else if queue.kind == QueueKind::Outgoing.word() && !rows.contains_key(&identity) {
            identity = format!("{PREFIX}{OTHERS}");
        }
        let quota = quotas.get(&identity).copied();
        let row = rows.entry(identity).or_insert_with(|| row(queue.name.clone(), quota).1);
        row.messages += queue.messages;
        row.bytes += queue.bytes;
        row.oldest = row.oldest.max(queue.oldest_age_s.unwrap_or(0));
    }
    rows.into_values().collect()
}
