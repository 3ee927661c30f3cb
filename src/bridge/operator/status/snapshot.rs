//! A snapshot of the state of a running bridge. It is the source of the figures in `/metrics`, `mqbridge status` and
//! the status page.

use std::collections::{BTreeMap, BTreeSet};

use connector_api::Status;
use msmq::Moment;
use msmq::net::{SessionCounts, SessionLimits, SessionRole};

use super::BridgeView;
use super::report::{ConnectorStatus, DirectoryStatus, QueueManagerStatus, QueueStatus, SessionStatus};
use super::route_health::RouteHealth;
use crate::bridge::encryption::decryptor::DecryptionStats;
use crate::bridge::operator::queue_admin::QueueKind;
use crate::bridge::routes::active_routes::ActiveRoutes;
use crate::bridge::routes::redaction::Audience;
use crate::bridge::routes::rejection::RefusalCode;
use crate::bridge::services::queue_names::{FINAL_PREFIX, PREFIX};
use crate::bridge::services::route_state::RouteState;
use crate::bridge::tracking::queues::outgoing::status::OutgoingStatus;
use crate::config::Destination;
use crate::directory::cached::{CacheCounts, CacheReport};
use crate::store::StoreCondition;
use crate::telemetry::counter_table::{self, CounterFamily, Direction};
use crate::telemetry::{LatencyReading, OutwardReading, Refusal, RouteCounters, RouteReading, SkewReading};

/// A snapshot of the state and statistics of a bridge.
#[derive(Debug)]
pub struct BridgeSnapshot {
    /// The identity of this bridge.
    pub queue_manager: QueueManagerStatus,
    /// When the bridge was started, in Unix seconds.
    pub started_at: u64,
    /// Whether every required route can forward, the ports are open and the store file is in place.
    pub is_ready: bool,
    /// The reasons why the bridge is not ready, one sentence each.
    pub not_ready: Vec<String>,
    /// The numbers of successful and of failed configuration reloads.
    pub reloads: (u64, u64),
    /// The routes from MSMQ.
    pub routes: Vec<RouteStats>,
    /// The routes to MSMQ.
    pub return_routes: Vec<RouteStats>,
    /// Refusal counts for every reason that the current routes can have, including zeros.
    pub refusals: BTreeMap<Refusal, u64>,
    /// Counts of the refusals that have occurred, including those of removed routes.
    pub refused: BTreeMap<Refusal, u64>,
    /// Messages that were refused because they matched no route.
    pub refused_without_route: u64,
    /// All queues of the store.
    pub stored: Vec<QueueStatus>,
    /// The queues as reported in metrics; those with peer-chosen destinations are aggregated.
    pub queues: Vec<QueueStats>,
    /// The outgoing queues.
    pub outgoing: Vec<OutgoingStatus>,
    /// The number of outgoing queues, by the [name](crate::bridge::OutgoingState::word) of their state.
    pub destinations: BTreeMap<&'static str, u64>,
    /// Counters of messages sent to other machines.
    pub outward: OutwardReading,
    /// Transactional messages that were sent and have no order acknowledgment yet.
    pub unacknowledged: u64,
    /// Order and final acknowledgments that are waiting to be sent.
    pub final_acks_owed: u64,
    /// Messages that were sent and wait for their final acknowledgment.
    pub final_acks_awaited: u64,
    /// MSMQ session statistics.
    pub sessions: SessionStats,
    /// Signature checks, by result.
    pub signatures: Vec<(&'static str, u64)>,
    /// Attempts to decrypt a body, by result.
    pub bodies: Vec<(&'static str, u64)>,
    /// Transactional messages that arrived out of sequence, by reason.
    pub out_of_sequence: Vec<(&'static str, u64)>,
    /// Decryption and key cache statistics.
    pub opener: DecryptionStats,
    /// The clock skew between senders and this machine.
    pub skew: SkewReading,
    /// The connectors.
    pub connectors: Vec<ConnectorStats>,
    /// The state of the directory, if one is configured.
    pub directory: Option<DirectoryStats>,
    /// The usage and health of the store.
    pub store: StoreCondition,
}

/// The state and statistics of one route.
#[derive(Debug)]
pub struct RouteStats {
    /// The route name.
    pub name: String,
    /// The source queue: a local MSMQ queue, or a broker queue.
    pub queue: String,
    /// For a route from MSMQ, the queue's format names besides the direct one.
    pub format_names: Vec<String>,
    /// For a route to MSMQ, the destination; `{reply_to}` if each message names its own.
    pub destination: String,
    /// The connector name.
    pub connector: String,
    /// Whether `/readyz` depends on this route.
    pub is_required: bool,
    /// Whether the route can forward: its connector is connected and not blocked, and it is not failing.
    pub is_ready: bool,
    /// The reasons why the route is not ready, one sentence each.
    pub not_ready: Vec<String>,
    /// The current state.
    pub state: RouteState,
    /// The route's counters.
    pub reading: RouteReading,
    /// The forwarding latency; only for routes from MSMQ.
    pub latency: Option<LatencyReading>,
    /// The number of messages that the route refused.
    pub refused: u64,
    /// The status of the route's queue; empty for a route to MSMQ.
    pub waiting: QueueStatus,
    /// The number of messages currently set aside in the route's sub-queues.
    pub set_aside: u64,
}

/// The statistics of one queue, or of an aggregated group of queues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueStats {
    /// The queue name, in MSMQ notation.
    pub name: String,
    /// The number of messages in the queue.
    pub messages: u64,
    /// The total size of the messages, in bytes.
    pub bytes: u64,
    /// The age of the message at the head, in seconds; 0 if the queue is empty.
    pub oldest: u64,
    /// The size limit in bytes; only for a route's queue.
    pub quota: Option<u64>,
}

/// Statistics of MSMQ sessions.
#[derive(Debug)]
pub struct SessionStats {
    /// The status of each open session.
    pub each: Vec<SessionStatus>,
    /// The number of open sessions, by the bridge's [role](SessionRole::word).
    pub open: Vec<(&'static str, u64)>,
    /// Connections that have not completed the handshake.
    pub pending: u64,
    /// The connection limits.
    pub places: SessionLimits,
    /// Cumulative counts of opened and closed sessions.
    pub tally: SessionCounts,
}

/// The state and statistics of one connector.
#[derive(Debug)]
pub struct ConnectorStats {
    /// The connector name.
    pub name: String,
    /// Whether all of the connector's connections are up.
    pub is_up: bool,
    /// Whether the broker blocks publishing on one of the connections.
    pub is_blocked: bool,
    /// How often a lost connection was re-established.
    pub reconnects: u64,
    /// The status of the publishing connection, or of the consuming one if there is no other.
    pub status: ConnectorStatus,
}

/// The state and statistics of the directory of users, machines and queues.
#[derive(Debug)]
pub struct DirectoryStats {
    /// Whether the directory is reachable, as far as is known.
    pub is_up: bool,
    /// The totals of the directory cache, if there is one.
    pub cache: Option<CacheCounts>,
    /// The detailed status.
    pub status: DirectoryStatus,
}

/// The states by which outgoing queues are counted. Stopped queues are not counted.
const DESTINATION_STATES: [&str; 4] = ["connected", "failing", "idle", "waiting"];

/// The name suffix of an aggregated row, as in `outgoing:*`. No MSMQ queue name ends with it.
const OTHERS: &str = "*";

impl BridgeView {
    /// Takes a snapshot of the bridge. Blocks on store reads, so avoid calling it where other tasks would wait.
    pub fn figures(&self) -> BridgeSnapshot {
        self.figures_for(Audience::Operator)
    }

    pub(super) fn figures_for(&self, audience: Audience) -> BridgeSnapshot {
        let (now, moment) = (self.clock.unix_now(), self.clock.now());
        let active_routes = self.active_routes.now();
        let stored = self.queues();
        let refused = self.services.counters.refusals();
        let routes = self.routes(&active_routes, &stored, audience);
        let return_routes = self.return_routes(&active_routes, audience);
        let not_ready = self.not_ready(routes.iter().chain(&return_routes));
        let ports = self.ports.now();
        let outgoing = self.internal.outgoing.report(now);
        let in_state = |state| outgoing.iter().filter(|queue| queue.state == state).count() as u64;
        BridgeSnapshot {
            queue_manager: QueueManagerStatus {
                name: self.name.clone(),
                guid: self.guid.to_string(),
                version: crate::version::VERSION.to_owned(),
                listen: ports.listen.clone(),
                uptime_s: (moment - self.started).as_secs(),
            },
            started_at: self.started_at,
            is_ready: not_ready.is_empty(),
            not_ready,
            reloads: self.services.counters.reloads(),
            refusals: possible_refusals(&active_routes, &refused),
            routes,
            return_routes,
            refused,
            refused_without_route: self.services.counters.rejected_by(""),
            queues: queue_figures(&active_routes, &stored),
            destinations: DESTINATION_STATES.map(|state| (state, in_state(state))).into(),
            outward: self.services.counters.outward.read(),
            unacknowledged: outgoing.iter().map(|queue| queue.unacknowledged_messages).sum(),
            final_acks_awaited: outgoing.iter().map(|queue| queue.final_acks_awaited).sum(),
            outgoing,
            final_acks_owed: self.internal.outgoing.final_acks_owed(),
            stored,
            sessions: self.session_figures(moment),
            signatures: self.services.counters.signatures.read(),
            bodies: self.services.counters.bodies.read(),
            out_of_sequence: self.services.counters.out_of_sequence.read(),
            opener: self.decryptor.figures(),
            skew: self.services.counters.skew.largest(now),
            connectors: self.connector_figures(&active_routes, audience),
            directory: self.directory.as_ref().map(|directory| {
                let status = DirectoryStatus::new(directory.condition(), moment);
                let cache = status.cache.as_ref().map(CacheReport::total);
                DirectoryStats { is_up: status.state != "unreachable", cache, status }
            }),
            store: self.store.condition(),
        }
    }

    /// Returns the routes of both directions without their backlogs, so that its cost does not depend on the queues.
    pub(super) fn route_states(&self) -> Vec<RouteStats> {
        let active_routes = self.active_routes.now();
        let mut routes = self.routes(&active_routes, &[], Audience::Anyone);
        routes.extend(self.return_routes(&active_routes, Audience::Anyone));
        routes
    }

    /// Returns why a bridge with these routes is not ready.
    pub(super) fn not_ready<'a>(&self, routes: impl IntoIterator<Item = &'a RouteStats>) -> Vec<String> {
        let required = routes.into_iter().filter(|route| route.is_required);
        let mut reasons: Vec<_> = required.flat_map(|route| route.not_ready.iter().cloned()).collect();
        reasons.extend(self.store.look_for_file().err().map(|error| error.to_string()));
        reasons.extend(self.ports.now().closed.clone());
        reasons
    }

    /// Reads the route counters that the released [`BridgeSnapshot`] has no fields for.
    pub(crate) fn counter_families(&self) -> Vec<CounterFamily> {
        let active_routes = self.active_routes.now();
        let from_msmq = active_routes.routes.entries().iter();
        let from_msmq = from_msmq.map(|route| (route.config.name.as_str(), Direction::FromMsmq, &*route.counters));
        let to_msmq = active_routes.return_routes.iter();
        let to_msmq = to_msmq.map(|route| (route.config.name.as_str(), Direction::ToMsmq, &*route.counters));
        counter_table::read(&from_msmq.chain(to_msmq).collect::<Vec<_>>())
    }

    /// Seconds without progress for each row of outgoing queues in `rows`; for the shared row, the longest.
    pub(crate) fn stalled_seconds(&self, rows: &[QueueStats]) -> Vec<(String, u64)> {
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

    fn routes(&self, active_routes: &ActiveRoutes, stored: &[QueueStatus], audience: Audience) -> Vec<RouteStats> {
        // A search of all queues for each route would take quadratic time.
        let by_name: BTreeMap<_, _> = stored.iter().map(|queue| (queue.name.as_str(), queue)).collect();
        let figures = active_routes.routes.entries().iter().map(|route| {
            let (config, path) = (&route.config, route.path());
            let prefix = route.sub_queue("");
            let below = by_name.range(prefix.as_str()..).take_while(|(name, _)| name.starts_with(&prefix));
            RouteStats {
                queue: route.queue_name.clone(),
                format_names: route.format_names(self.guid).iter().map(ToString::to_string).collect(),
                is_required: config.required,
                latency: Some(route.counters.latency.read()),
                waiting: by_name.get(path.as_str()).copied().cloned().unwrap_or_default(),
                set_aside: messages_of(below.map(|(_, queue)| *queue), QueueKind::SubQueue),
                ..self.route(
                    &config.name,
                    &config.to.connector,
                    self.health_of(active_routes, route),
                    &route.counters,
                    audience,
                )
            }
        });
        figures.collect()
    }

    fn return_routes(&self, active_routes: &ActiveRoutes, audience: Audience) -> Vec<RouteStats> {
        let figures = active_routes.return_routes.iter().map(|route| {
            let config = &route.config;
            let health = self.health_of_return(active_routes, route);
            RouteStats {
                queue: config.from.queue.clone(),
                destination: match &config.to.queue {
                    Destination::Fixed(name) => name.to_string(),
                    Destination::ReplyTo => "{reply_to}".to_owned(),
                },
                is_required: config.required,
                ..self.route(&config.name, &config.from.connector, health, &route.counters, audience)
            }
        });
        figures.collect()
    }

    /// Collects the statistics that routes of both directions have.
    fn route(
        &self,
        name: &str,
        connector: &str,
        health: RouteHealth,
        counters: &RouteCounters,
        audience: Audience,
    ) -> RouteStats {
        let RouteHealth { state, fault, obstacles } = health;
        let reason = |fault| &audience.describe(fault).reason;
        let not_ready: Vec<_> = obstacles.iter().map(|(_, fault)| format!("route {name}: {}", reason(fault))).collect();
        let state = match state {
            RouteState::Failing { since, .. } => {
                RouteState::Failing { reason: fault.iter().map(reason).cloned().collect(), since }
            }
            other => other,
        };
        RouteStats {
            name: name.to_owned(),
            queue: String::new(),
            format_names: Vec::new(),
            destination: String::new(),
            connector: connector.to_owned(),
            is_required: false,
            is_ready: not_ready.is_empty(),
            not_ready,
            state,
            reading: counters.read(),
            latency: None,
            refused: self.services.counters.rejected_by(name),
            waiting: QueueStatus::default(),
            set_aside: 0,
        }
    }

    fn session_figures(&self, now: Moment) -> SessionStats {
        let each = self.sessions.report().into_iter().map(|session| SessionStatus {
            peer: session.peer.to_string(),
            source_machine: session.peer.queue_manager.to_string(),
            role: session.role.word().to_owned(),
            age_s: (now - session.since).as_secs(),
            received_messages: session.received,
        });
        let each: Vec<_> = each.collect();
        let open = [SessionRole::Acceptor, SessionRole::Initiator].map(SessionRole::word);
        SessionStats {
            open: open.map(|role| (role, each.iter().filter(|session| session.role == role).count() as u64)).into(),
            each,
            pending: self.sessions.pending() as u64,
            places: self.sessions.places(),
            tally: self.sessions.tally(),
        }
    }

    pub(super) fn connector_figures(&self, active_routes: &ActiveRoutes, audience: Audience) -> Vec<ConnectorStats> {
        let mut connections = active_routes.connections();
        connections.sort_by_key(|(name, _)| *name);
        let figures = connections.iter().map(|(name, status)| {
            let states: Vec<_> =
                [active_routes.outlet(name), active_routes.inlet(name)].into_iter().flatten().collect();
            let mut status = ConnectorStatus::new(name, status);
            status.reason =
                status.reason.map(|it| audience.describe(&active_routes.fault_of(name, &it)).reason.clone());
            ConnectorStats {
                name: (*name).to_owned(),
                is_up: states.iter().all(Status::is_connected),
                is_blocked: states.iter().any(|status| matches!(status, Status::Blocked { .. })),
                reconnects: self.reconnects.of(name),
                status,
            }
        });
        figures.collect()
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
    let refusals = of_msmq.flat_map(|route| RefusalCode::ALL.iter().map(move |terms| (route, terms)));
    let of_foreign =
        active_routes.return_routes.iter().map(|route| (route.config.name.as_str(), &RefusalCode::UNSENDABLE));
    let possible = refusals.chain(of_foreign).map(|(route, terms)| {
        let refusal = Refusal { route: route.to_owned(), reason: terms.reason, class: terms.class };
        let count = refused.get(&refusal).copied().unwrap_or(0);
        (refusal, count)
    });
    possible.collect()
}

/// Builds the metric rows for queues. Destinations that peers choose are aggregated, so that a peer cannot add time
/// series.
fn queue_figures(active_routes: &ActiveRoutes, stored: &[QueueStatus]) -> Vec<QueueStats> {
    // MSMQ compares names without regard to case.
    let row = |name: String, quota| (name.to_lowercase(), QueueStats { name, messages: 0, bytes: 0, oldest: 0, quota });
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
