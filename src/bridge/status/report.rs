use serde::{Deserialize, Serialize};

use super::figures::{Figures, RouteFigures};
use crate::bridge::encryption::opener::OpenerFigures;
use crate::bridge::queue_admin::Kind;
use crate::directory::cached::CacheReport;
use crate::directory::{Condition, Reach};
use crate::mqqb::Moment;
use crate::security::{CacheFigures, Holding, Provider};
use crate::telemetry::millis;

/// What `mqbridge status --json` prints.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StatusReport {
    /// This queue manager.
    pub queue_manager: QueueManagerStatus,
    /// Whether every required route can forward, as `/readyz` says.
    #[serde(default)]
    pub ready: bool,
    /// What is in the way, a sentence each.
    #[serde(default)]
    pub not_ready: Vec<String>,
    /// Messages refused since the start because they were for none of the routes.
    pub rejected_without_route: u64,
    /// Messages refused since the start, by route, reason and class.
    #[serde(default)]
    pub refusals: Vec<RefusalStatus>,
    /// Order and final acknowledgments of transactional messages that wait for the machines that sent those.
    #[serde(default)]
    pub final_acks_owed: u64,
    /// The routes, by name.
    pub routes: Vec<RouteStatus>,
    /// The routes from foreign systems, by name.
    #[serde(default)]
    pub return_routes: Vec<ReturnRouteStatus>,
    /// The destinations of what is sent.
    #[serde(default)]
    pub outgoing: Vec<OutgoingStatus>,
    /// All queues of the store.
    pub queues: Vec<QueueStatus>,
    /// The open sessions.
    pub sessions: Vec<SessionStatus>,
    /// Where users, machines and queues are looked up; nothing without a section `[directory]`.
    #[serde(default)]
    pub directory: Option<DirectoryStatus>,
    /// The connectors, by name.
    pub connectors: Vec<ConnectorStatus>,
    /// How encrypted bodies are opened.
    #[serde(default)]
    pub key_cache: KeyCacheStatus,
}

impl From<Figures> for StatusReport {
    fn from(figures: Figures) -> Self {
        let refusals = figures.refused.into_iter().map(|(refusal, messages)| RefusalStatus {
            route: refusal.route,
            outcome: refusal.reason.to_owned(),
            class: refusal.class.to_string(),
            messages,
        });
        Self {
            queue_manager: figures.queue_manager,
            ready: figures.is_ready,
            not_ready: figures.not_ready,
            rejected_without_route: figures.refused_without_route,
            refusals: refusals.collect(),
            final_acks_owed: figures.final_acks_owed,
            routes: figures.routes.into_iter().map(RouteStatus::from).collect(),
            return_routes: figures.return_routes.into_iter().map(ReturnRouteStatus::from).collect(),
            outgoing: figures.outgoing,
            queues: figures.stored,
            sessions: figures.sessions.each,
            directory: figures.directory.map(|directory| directory.status),
            connectors: figures.connectors.into_iter().map(|connector| connector.status).collect(),
            key_cache: KeyCacheStatus::new(&figures.opener),
        }
    }
}

impl From<RouteFigures> for RouteStatus {
    fn from(route: RouteFigures) -> Self {
        let RouteFigures { reading, waiting, .. } = route;
        Self {
            name: route.name,
            queue: route.queue,
            format_names: route.format_names,
            connector: route.connector,
            state: route.state.word().to_owned(),
            reason: route.state.reason().map(str::to_owned),
            received_messages: reading.received(),
            duplicates: reading.duplicates,
            confirmed_messages: reading.confirmed,
            rejected_messages: route.refused,
            dead_lettered_messages: reading.dead_lettered,
            set_aside_messages: route.set_aside,
            queue_messages: waiting.messages,
            queue_bytes: waiting.bytes,
            queue_oldest_seconds: waiting.oldest_age_s.unwrap_or(0),
        }
    }
}

impl From<RouteFigures> for ReturnRouteStatus {
    fn from(route: RouteFigures) -> Self {
        Self {
            name: route.name,
            queue: route.queue,
            connector: route.connector,
            destination: route.destination,
            state: route.state.word().to_owned(),
            reason: route.state.reason().map(str::to_owned),
            received_messages: route.reading.received(),
            duplicates: route.reading.duplicates,
            rejected_messages: route.refused,
        }
    }
}

/// Messages refused for one reason since the start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusalStatus {
    /// The route; empty when they were for none.
    pub route: String,
    /// The `outcome` of the log's `message_refused`.
    pub outcome: String,
    /// What their senders were told, or would have been.
    pub class: String,
    /// How many.
    pub messages: u64,
}

/// Where users, machines and queues are looked up.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct DirectoryStatus {
    /// `file` or `ldap`.
    pub kind: String,
    /// `reachable`, `unreachable`, or `untried` before the first question.
    pub state: String,
    /// The server that answered last.
    pub server: Option<String>,
    /// Why it can't be asked.
    pub reason: Option<String>,
    /// For how long it could not be asked.
    pub unreachable_for_s: Option<u64>,
    /// What the cache in front of it did since the start, by kind of question; a file has none.
    pub cache: Option<CacheReport>,
}

impl DirectoryStatus {
    pub(crate) fn new(condition: Condition, now: Moment) -> Self {
        let Condition { kind, reach, cache } = condition;
        let (state, server, reason, unreachable_for_s) = match reach {
            Reach::Untried => ("untried", None, None, None),
            Reach::Reachable { server } => ("reachable", server, None, None),
            Reach::Unreachable { since, reason } => ("unreachable", None, Some(reason), Some((now - since).as_secs())),
        };
        Self { kind: kind.to_owned(), state: state.to_owned(), server, reason, unreachable_for_s, cache }
    }
}

/// How encrypted bodies are opened, counted since the start; no key and nothing of one.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct KeyCacheStatus {
    /// Sending machines whose keys are kept.
    pub machines: u64,
    /// Keys that are kept.
    pub keys: u64,
    /// Bodies whose key was there.
    pub hits: u64,
    /// Bodies whose key took RSA.
    pub misses: u64,
    /// Bodies that waited for another one's RSA.
    pub joined: u64,
    /// Keys that went: for room, for age, or with the private key.
    pub evictions: u64,
    /// RSA operations.
    pub rsa_operations: u64,
    /// How long they took, together.
    pub rsa_ms: u64,
    /// The private keys, those that are published first.
    pub private_keys: Vec<PrivateKeyStatus>,
}

/// What may be shown of a private key.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PrivateKeyStatus {
    /// Of the public half: the beginning of the SHA-256 hash of its `SubjectPublicKeyInfo`, hexadecimal.
    #[serde(default)]
    pub fingerprint: String,
    /// Bits of the modulus.
    pub bits: u64,
    /// The providers that it is published for: `base`, `enhanced`, `aes`.
    pub published: Vec<String>,
    /// The other ones whose bodies it opens.
    pub former: Vec<String>,
}

impl KeyCacheStatus {
    pub(crate) fn new(figures: &OpenerFigures) -> Self {
        let OpenerFigures { cache, rsa_time, private_keys } = figures;
        let CacheFigures { hits, misses, joined, evictions, rsa_operations, machines, keys } = *cache;
        Self {
            machines: machines as u64,
            keys: keys as u64,
            hits,
            misses,
            joined,
            evictions,
            rsa_operations,
            rsa_ms: millis(*rsa_time),
            private_keys: private_keys.iter().map(PrivateKeyStatus::new).collect(),
        }
    }
}

impl PrivateKeyStatus {
    fn new(holding: &Holding) -> Self {
        let words = |providers: &[Provider]| providers.iter().map(ToString::to_string).collect();
        let fingerprint = holding.fingerprint.clone();
        Self {
            fingerprint,
            bits: holding.bits as u64,
            published: words(&holding.published),
            former: words(&holding.former),
        }
    }
}

/// This queue manager.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct QueueManagerStatus {
    /// Its computer name.
    pub name: String,
    /// Its identifier.
    pub guid: String,
    /// `mqbridge version`.
    pub version: String,
    /// Where it listens.
    pub listen: Vec<String>,
    /// How long it runs.
    pub uptime_s: u64,
}

/// One route.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RouteStatus {
    /// Its name.
    pub name: String,
    /// Its queue.
    pub queue: String,
    /// The format names that senders can use besides the direct one.
    pub format_names: Vec<String>,
    /// Its connector.
    pub connector: String,
    /// `waiting`, `forwarding`, `failing` or `stopped`.
    pub state: String,
    /// Why it fails.
    pub reason: Option<String>,
    /// Messages stored since the start.
    pub received_messages: u64,
    /// Messages that came again.
    pub duplicates: u64,
    /// Messages confirmed by the foreign system.
    pub confirmed_messages: u64,
    /// Messages refused.
    pub rejected_messages: u64,
    /// Messages that became dead letters since the start.
    pub dead_lettered_messages: u64,
    /// Messages that are set aside in sub-queues of its queue now.
    #[serde(default)]
    pub set_aside_messages: u64,
    /// Messages that wait.
    pub queue_messages: u64,
    /// Their bytes.
    pub queue_bytes: u64,
    /// Age of the oldest.
    pub queue_oldest_seconds: u64,
}

/// One queue: the fields of a `queue list --json` row.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct QueueStatus {
    /// Its name, as in MSMQ.
    pub name: String,
    /// `route`, `sub-queue`, `journal`, `dead-letter`, `outgoing`, `sent` (final acknowledgments are awaited), or `no-route` when
    /// nothing takes its messages.
    pub kind: String,
    /// Messages in it.
    pub messages: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Age of the oldest.
    pub oldest_age_s: Option<u64>,
}

impl QueueStatus {
    /// Whether nothing takes its messages.
    pub fn has_no_route(&self) -> bool {
        self.kind == Kind::NoRoute.word()
    }
}

/// One message in a queue: a `queue peek --json` row.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeekRow {
    /// Its identifier; nothing when it can't be read any more, here and in what follows.
    pub message_id: Option<String>,
    /// Its label.
    pub label: Option<String>,
    /// The class that it was set aside with, or else its own.
    pub class: Option<String>,
    /// Why it was set aside.
    pub reason: Option<String>,
    /// The queue that it was set aside from.
    pub origin: Option<String>,
    /// When it was set aside (RFC 3339).
    pub set_aside_at: Option<String>,
    /// Bytes of its packet.
    pub bytes: u64,
    /// When it was sent, by its sender's clock (RFC 3339).
    pub sent_at: Option<String>,
    /// `express`, `recoverable` or `transactional`.
    pub delivery: Option<String>,
}

/// One session.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SessionStatus {
    /// The address of the other end.
    pub peer: String,
    /// Its queue manager.
    pub source_machine: String,
    /// Who called whom.
    pub role: String,
    /// How long it is open.
    pub age_s: u64,
    /// Messages received on it.
    pub received_messages: u64,
}

/// One connector.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ConnectorStatus {
    /// Its name.
    pub name: String,
    /// `up`, `blocked`, `connecting` or `closed`.
    pub state: String,
    /// Where it is connected to.
    pub peer: Option<String>,
    /// Why it is not connected, or blocked.
    pub reason: Option<String>,
    /// Attempts since it was last connected.
    pub attempt: u32,
}

impl ConnectorStatus {
    /// From what the connector says of itself.
    pub fn new(name: &str, status: &connector_api::Status) -> Self {
        use connector_api::Status;
        let (state, peer, reason, attempt) = match status {
            Status::Connecting { attempt, reason } => ("connecting", None, reason.clone(), *attempt),
            Status::Up { peer } => ("up", Some(peer.clone()), None, 0),
            Status::Blocked { peer, reason } => ("blocked", Some(peer.clone()), Some(reason.clone()), 0),
            Status::Closed => ("closed", None, None, 0),
        };
        Self { name: name.to_owned(), state: state.to_owned(), peer, reason, attempt }
    }
}

/// One outgoing queue.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct OutgoingStatus {
    /// Its name among the queues.
    pub queue: String,
    /// Where its messages go.
    pub destination: String,
    /// `idle`, `waiting`, `connected`, `failing` or `stopped`.
    pub state: String,
    /// Why it fails.
    pub reason: Option<String>,
    /// For how long it has failed.
    pub failing_for_s: Option<u64>,
    /// Failures since something last went through.
    pub attempt: u32,
    /// Messages that the other side has acknowledged since the start: to their session, transactional ones in order.
    pub sent_messages: u64,
    /// Messages that were given up since the start.
    pub expired_messages: u64,
    /// Messages that wait.
    pub queue_messages: u64,
    /// Their bytes.
    pub queue_bytes: u64,
    /// Age of the oldest.
    pub queue_oldest_seconds: u64,
    /// The number of the last transactional message that was acknowledged in order since the start.
    #[serde(default)]
    pub last_acknowledged: Option<u32>,
    /// Transactional messages that were sent and not acknowledged in order.
    #[serde(default)]
    pub unacknowledged_messages: u64,
    /// Transactional messages that were acknowledged in order and are kept until their final acknowledgment.
    #[serde(default)]
    pub final_acks_awaited: u64,
    /// Those that are not acknowledged in order are sent again after this time.
    #[serde(default)]
    pub next_resend_s: Option<u64>,
}

/// One route from a foreign system to MSMQ.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReturnRouteStatus {
    /// Its name.
    pub name: String,
    /// The foreign queue.
    pub queue: String,
    /// Its connector.
    pub connector: String,
    /// Where its messages go; `{reply_to}` for where each one says.
    pub destination: String,
    /// `waiting`, `forwarding`, `failing` or `stopped`.
    pub state: String,
    /// Why it fails.
    pub reason: Option<String>,
    /// Messages taken from the foreign system since the start.
    pub received_messages: u64,
    /// Messages that came again.
    pub duplicates: u64,
    /// Messages refused.
    pub rejected_messages: u64,
}
