//! The state of a running bridge, gathered in one place. Whatever an operator is shown is made from it: `/metrics`, `mqbridge
//! status`, the status page, `/readyz`, and the summaries in the log.

use std::collections::BTreeMap;

use connector_api::Status;

use super::View;
use super::report::{ConnectorStatus, DirectoryStatus, OutgoingStatus, QueueManagerStatus, QueueStatus, SessionStatus};
use crate::bridge::encryption::opener::OpenerFigures;
use crate::bridge::queue_admin::Kind;
use crate::bridge::routes::rejection::Terms;
use crate::bridge::routes::roster::Roster;
use crate::bridge::services::queue_names::{FINAL_PREFIX, PREFIX};
use crate::bridge::services::route_state::RouteState;
use crate::config::Destination;
use crate::directory::cached::{CacheCounts, CacheReport};
use crate::mqqb::Moment;
use crate::net::{Places, SessionRole, SessionTally};
use crate::store::StoreCondition;
use crate::telemetry::{LatencyReading, OutwardReading, Refusal, RouteCounters, RouteReading, SkewReading};

/// All that there is to show.
#[derive(Debug)]
pub struct Figures {
    /// Which bridge this is.
    pub queue_manager: QueueManagerStatus,
    /// When the bridge was started, seconds since 1970.
    pub started_at: u64,
    /// Whether every required route can forward, and the store's file is in its place.
    pub is_ready: bool,
    /// If not, what is in the way, a sentence each.
    pub not_ready: Vec<String>,
    /// How often the configuration was read anew and taken, and how often it was faulty.
    pub reloads: (u64, u64),
    /// The routes from MSMQ.
    pub routes: Vec<RouteFigures>,
    /// The routes to MSMQ.
    pub return_routes: Vec<RouteFigures>,
    /// Refusals, of every kind that there can be for these routes.
    pub refusals: BTreeMap<Refusal, u64>,
    /// Refusals that there were, those of routes that are gone among them.
    pub refused: BTreeMap<Refusal, u64>,
    /// Messages that were refused because they were for none of the routes.
    pub refused_without_route: u64,
    /// All queues of the store.
    pub stored: Vec<QueueStatus>,
    /// The queues that have a row of their own, and the others together.
    pub queues: Vec<QueueFigures>,
    /// The destinations of what is sent.
    pub outgoing: Vec<OutgoingStatus>,
    /// Their number, by the [word](crate::bridge::OutgoingState::word) of their state.
    pub destinations: BTreeMap<&'static str, u64>,
    /// What went to other machines.
    pub outward: OutwardReading,
    /// Transactional messages that were sent and not acknowledged in order.
    pub unacknowledged: u64,
    /// Order and final acknowledgments that wait for the machines that sent transactional messages.
    pub final_acks_owed: u64,
    /// Messages that were sent and wait for their final acknowledgment.
    pub final_acks_awaited: u64,
    /// Sessions.
    pub sessions: SessionFigures,
    /// Signatures, by what came out.
    pub signatures: Vec<(&'static str, u64)>,
    /// Encrypted bodies, by whether they could be opened.
    pub bodies: Vec<(&'static str, u64)>,
    /// Transactional messages whose turn it was not, by why.
    pub out_of_sequence: Vec<(&'static str, u64)>,
    /// How encrypted bodies are opened.
    pub opener: OpenerFigures,
    /// How far clocks are apart.
    pub skew: SkewReading,
    /// The connectors.
    pub connectors: Vec<ConnectorFigures>,
    /// Where users, machines and queues are looked up, when that is anywhere.
    pub directory: Option<DirectoryFigures>,
    /// The store.
    pub store: StoreCondition,
}

/// One route.
#[derive(Debug)]
pub struct RouteFigures {
    /// Its name.
    pub name: String,
    /// Its queue: one of this machine, or a foreign one.
    pub queue: String,
    /// The format names of one of this machine, besides the direct one.
    pub format_names: Vec<String>,
    /// Where the messages of a foreign one go; `{reply_to}` for where each one says.
    pub destination: String,
    /// Its connector.
    pub connector: String,
    /// Whether `/readyz` depends on it.
    pub is_required: bool,
    /// Whether it can work: its connector is connected and takes messages, and nothing is stuck.
    pub is_ready: bool,
    /// If not, what is in the way, a sentence each.
    pub not_ready: Vec<String>,
    /// What it does.
    pub state: RouteState,
    /// What it has done.
    pub reading: RouteReading,
    /// How long messages took; of routes from MSMQ.
    pub latency: Option<LatencyReading>,
    /// Messages that it refused.
    pub refused: u64,
    /// Its queue, when that is here.
    pub waiting: QueueStatus,
    /// Messages that are set aside in sub-queues of its queue now.
    pub set_aside: u64,
}

/// One queue, or some of them together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueFigures {
    /// Its name, as in MSMQ.
    pub name: String,
    /// Messages in it.
    pub messages: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Age of the message at its head in seconds, 0 without one.
    pub oldest: u64,
    /// The bytes that it may hold, for a route's queue.
    pub quota: Option<u64>,
}

/// Sessions.
#[derive(Debug)]
pub struct SessionFigures {
    /// Each one that is open.
    pub each: Vec<SessionStatus>,
    /// Their number, by this side's [role](SessionRole::word).
    pub open: Vec<(&'static str, u64)>,
    /// Connections that have not become one.
    pub pending: u64,
    /// How many there may be.
    pub places: Places,
    /// What became of them.
    pub tally: SessionTally,
}

/// One connector.
#[derive(Debug)]
pub struct ConnectorFigures {
    /// Its name.
    pub name: String,
    /// Whether all its connections are there.
    pub is_up: bool,
    /// Whether the foreign system takes nothing on one of them.
    pub is_blocked: bool,
    /// How often one of them had to be made again.
    pub reconnects: u64,
    /// The one for sending, if there is one.
    pub status: ConnectorStatus,
}

/// Where users, machines and queues are looked up.
#[derive(Debug)]
pub struct DirectoryFigures {
    /// Whether it can be asked, as far as is known.
    pub is_up: bool,
    /// What the cache in front of it did.
    pub cache: Option<CacheCounts>,
    /// More of that.
    pub status: DirectoryStatus,
}

/// Destinations are counted by these states; those of a bridge that stops are in none.
const DESTINATION_STATES: [&str; 4] = ["connected", "failing", "idle", "waiting"];

/// What stands for all queues that begin so and have no row of their own; no name of MSMQ ends so.
const OTHERS: &str = "*";

impl View {
    /// The state of the bridge. Reads the store: not for where others wait.
    pub fn figures(&self) -> Figures {
        let (now, moment) = (self.clock.unix_now(), self.clock.now());
        let roster = self.roster.now();
        let stored = self.queues();
        let refused = self.counters.refusals();
        let routes = self.routes(&roster, &stored);
        let return_routes = self.return_routes(&roster);
        let required = routes.iter().chain(&return_routes).filter(|route| route.is_required);
        let mut not_ready: Vec<_> = required.flat_map(|route| route.not_ready.iter().cloned()).collect();
        not_ready.extend(self.store.look_for_file().err().map(|error| error.to_string()));
        let ports = self.ports.now();
        not_ready.extend(ports.closed.clone());
        let outgoing = self.outgoing.report(now);
        let in_state = |state| outgoing.iter().filter(|queue| queue.state == state).count() as u64;
        Figures {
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
            reloads: self.counters.reloads(),
            refusals: possible_refusals(&roster, &refused),
            routes,
            return_routes,
            refused,
            refused_without_route: self.counters.rejected_by(""),
            queues: queue_figures(&roster, &stored),
            destinations: DESTINATION_STATES.map(|state| (state, in_state(state))).into(),
            outward: self.counters.outward.read(),
            unacknowledged: outgoing.iter().map(|queue| queue.unacknowledged_messages).sum(),
            outgoing,
            final_acks_owed: self.outgoing.final_acks_owed(),
            final_acks_awaited: messages_of(&stored, Kind::Sent, ""),
            stored,
            sessions: self.session_figures(moment),
            signatures: self.counters.signatures.read(),
            bodies: self.counters.bodies.read(),
            out_of_sequence: self.counters.out_of_sequence.read(),
            opener: self.opener.figures(),
            skew: self.counters.skew.largest(now),
            connectors: self.connector_figures(&roster),
            directory: self.directory.as_ref().map(|directory| {
                let status = DirectoryStatus::new(directory.condition(), moment);
                let cache = status.cache.as_ref().map(CacheReport::total);
                DirectoryFigures { is_up: status.state != "unreachable", cache, status }
            }),
            store: self.store.condition(),
        }
    }

    /// Unroutable messages dropped, by route. Separate from [`Figures`], whose public fields are fixed.
    pub(crate) fn dropped(&self) -> Vec<(String, u64)> {
        let roster = self.roster.now();
        roster.routes.entries().iter().map(|route| (route.config.name.clone(), route.counters.read_dropped())).collect()
    }

    /// Seconds without progress for each row of outgoing queues in `rows`; for the shared row, the longest.
    pub(crate) fn stalled_seconds(&self, rows: &[QueueFigures]) -> Vec<(String, u64)> {
        let outgoing = rows.iter().filter(|row| row.name.starts_with(PREFIX));
        let mut rows: BTreeMap<_, _> = outgoing.map(|row| (row.name.to_lowercase(), (row.name.clone(), 0))).collect();
        for (destination, stall) in self.outgoing.sample_stalls() {
            let own = format!("{PREFIX}{destination}").to_lowercase();
            let key = if rows.contains_key(&own) { own } else { format!("{PREFIX}{OTHERS}") };
            if let Some((_, seconds)) = rows.get_mut(&key) {
                *seconds = stall.duration.as_secs().max(*seconds);
            }
        }
        rows.into_values().collect()
    }

    fn routes(&self, roster: &Roster, stored: &[QueueStatus]) -> Vec<RouteFigures> {
        let figures = roster.routes.entries().iter().map(|route| {
            let (config, path) = (&route.config, route.path());
            let status = roster.outlet(&config.to.connector);
            RouteFigures {
                queue: route.queue_name.clone(),
                format_names: route.format_names(self.guid).iter().map(ToString::to_string).collect(),
                is_required: config.required,
                latency: Some(route.counters.latency.read()),
                waiting: stored.iter().find(|queue| queue.name == path).cloned().unwrap_or_default(),
                set_aside: messages_of(stored, Kind::SubQueue, &route.sub_queue("")),
                ..self.route(roster, (&config.name, &config.to.connector), status, &route.counters)
            }
        });
        figures.collect()
    }

    fn return_routes(&self, roster: &Roster) -> Vec<RouteFigures> {
        let figures = roster.return_routes.iter().map(|route| {
            let config = &route.config;
            let status = roster.inlet(&config.from.connector);
            RouteFigures {
                queue: config.from.queue.clone(),
                destination: match &config.to.queue {
                    Destination::Fixed(name) => name.to_string(),
                    Destination::ReplyTo => "{reply_to}".to_owned(),
                },
                is_required: config.required,
                ..self.route(roster, (&config.name, &config.from.connector), status, &route.counters)
            }
        });
        figures.collect()
    }

    /// What there is of routes in either direction.
    fn route(
        &self,
        roster: &Roster,
        (name, connector): (&str, &str),
        status: Option<Status>,
        counters: &RouteCounters,
    ) -> RouteFigures {
        let state = self.states.of(name);
        let held_up = match status {
            Some(Status::Up { .. }) => roster.connectors.get(connector).and_then(|connector| connector.held_up(name)),
            Some(Status::Blocked { reason, .. }) => {
                Some(format!("the broker behind connector {connector} takes nothing: {reason}"))
            }
            _ => Some(format!("connector {connector} is not connected")),
        };
        let not_ready: Vec<_> =
            held_up.as_deref().into_iter().chain(state.reason()).map(|why| format!("route {name}: {why}")).collect();
        RouteFigures {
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
            refused: self.counters.rejected_by(name),
            waiting: QueueStatus::default(),
            set_aside: 0,
        }
    }

    fn session_figures(&self, now: Moment) -> SessionFigures {
        let each = self.sessions.report().into_iter().map(|session| SessionStatus {
            peer: session.peer.to_string(),
            source_machine: session.peer.queue_manager.to_string(),
            role: session.role.word().to_owned(),
            age_s: (now - session.since).as_secs(),
            received_messages: session.received,
        });
        let each: Vec<_> = each.collect();
        let open = [SessionRole::Acceptor, SessionRole::Initiator].map(SessionRole::word);
        SessionFigures {
            open: open.map(|role| (role, each.iter().filter(|session| session.role == role).count() as u64)).into(),
            each,
            pending: self.sessions.pending() as u64,
            places: self.sessions.places(),
            tally: self.sessions.tally(),
        }
    }

    fn connector_figures(&self, roster: &Roster) -> Vec<ConnectorFigures> {
        let mut connections = roster.connections();
        connections.sort_by_key(|(name, _)| *name);
        let figures = connections.iter().map(|(name, status)| {
            let states: Vec<_> = [roster.outlet(name), roster.inlet(name)].into_iter().flatten().collect();
            ConnectorFigures {
                name: (*name).to_owned(),
                is_up: states.iter().all(Status::is_connected),
                is_blocked: states.iter().any(|status| matches!(status, Status::Blocked { .. })),
                reconnects: self.reconnects.of(name),
                status: ConnectorStatus::new(name, status),
            }
        });
        figures.collect()
    }
}

/// Messages in the queues of one kind whose names begin so.
fn messages_of(stored: &[QueueStatus], kind: Kind, beginning: &str) -> u64 {
    let queues = stored.iter().filter(|queue| queue.kind == kind.word() && queue.name.starts_with(beginning));
    queues.map(|queue| queue.messages).sum()
}

/// Of every kind, for every route and without one: what has not happened yet is there as 0. That of a route which is gone is not
/// of interest any more.
fn possible_refusals(roster: &Roster, refused: &BTreeMap<Refusal, u64>) -> BTreeMap<Refusal, u64> {
    let of_msmq = roster.routes.entries().iter().map(|route| route.config.name.as_str()).chain([""]);
    let refusals = of_msmq.flat_map(|route| Terms::ALL.iter().map(move |terms| (route, terms)));
    let of_foreign = roster.return_routes.iter().map(|route| (route.config.name.as_str(), &Terms::UNSENDABLE));
    let possible = refusals.chain(of_foreign).map(|(route, terms)| {
        let refusal = Refusal { route: route.to_owned(), reason: terms.reason, class: terms.class };
        let count = refused.get(&refusal).copied().unwrap_or(0);
        (refusal, count)
    });
    possible.collect()
}

/// Nothing that a stranger sends makes a row: queues for destinations that others name are counted together.
fn queue_figures(roster: &Roster, stored: &[QueueStatus]) -> Vec<QueueFigures> {
    // MSMQ compares names without regard to case.
    let row =
        |name: String, quota| (name.to_lowercase(), QueueFigures { name, messages: 0, bytes: 0, oldest: 0, quota });
    let destinations = roster.return_routes.iter().filter_map(|route| match &route.config.to.queue {
        Destination::Fixed(name) => Some(format!("{PREFIX}{name}")),
        Destination::ReplyTo => None,
    });
    let together = [PREFIX, FINAL_PREFIX].map(|prefix| format!("{prefix}{OTHERS}"));
    let mut rows: BTreeMap<_, _> = destinations.chain(together).map(|name| row(name, None)).collect();
    let quotas: BTreeMap<_, _> =
        roster.routes.entries().iter().map(|route| (route.path(), route.config.from.quota)).collect();
    for queue in stored {
        let mut identity = queue.name.to_lowercase();
        if queue.kind == Kind::Sent.word() {
            identity = format!("{FINAL_PREFIX}{OTHERS}");
        } else if queue.kind == Kind::Outgoing.word() && !rows.contains_key(&identity) {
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
