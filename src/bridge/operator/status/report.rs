//! The JSON types of `mqbridge status`, `queue list` and `queue peek`.

use msmq::Moment;
use serde::{Deserialize, Serialize};

use super::snapshot::{BridgeSnapshot, RouteStats};
use crate::bridge::encryption::decryptor::DecryptionStats;
use crate::bridge::operator::queue_admin::QueueKind;
use crate::bridge::tracking::queues::outgoing::status::OutgoingStatus;
use crate::directory::cached::CacheReport;
use crate::directory::{DirectoryHealth, Reachability};
use crate::security::{KeyCacheStats, PrivateKeyInfo, Provider};
use crate::telemetry::millis;

/// The status report that `mqbridge status --json` prints.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StatusReport {
    /// The identity of this queue manager.
    pub queue_manager: QueueManagerStatus,
    /// Whether every required route can forward, as in `/readyz`.
    #[serde(default)]
    pub ready: bool,
    /// The reasons why the bridge is not ready, one sentence each.
    #[serde(default)]
    pub not_ready: Vec<String>,
    /// Messages refused since startup because they matched no route.
    pub rejected_without_route: u64,
    /// Messages refused since the start, by route, reason and class.
    #[serde(default)]
    pub refusals: Vec<RefusalStatus>,
    /// Order and final acknowledgments that are waiting to be sent.
    #[serde(default)]
    pub final_acks_owed: u64,
    /// The routes from MSMQ, by name.
    pub routes: Vec<RouteStatus>,
    /// The routes to MSMQ, by name.
    #[serde(default)]
    pub return_routes: Vec<ReturnRouteStatus>,
    /// The outgoing queues.
    #[serde(default)]
    pub outgoing: Vec<OutgoingStatus>,
    /// All queues of the store.
    pub queues: Vec<QueueStatus>,
    /// The open sessions.
    pub sessions: Vec<SessionStatus>,
    /// The state of the directory; `None` without a `[directory]` section.
    #[serde(default)]
    pub directory: Option<DirectoryStatus>,
    /// The connectors, by name.
    pub connectors: Vec<ConnectorStatus>,
    /// Decryption and key cache statistics.
    #[serde(default)]
    pub key_cache: KeyCacheStatus,
}

impl From<BridgeSnapshot> for StatusReport {
    fn from(figures: BridgeSnapshot) -> Self {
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

impl From<RouteStats> for RouteStatus {
    fn from(route: RouteStats) -> Self {
        let RouteStats { reading, waiting, .. } = route;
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

impl From<RouteStats> for ReturnRouteStatus {
    fn from(route: RouteStats) -> Self {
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
    /// The route name; empty if the messages matched no route.
    pub route: String,
    /// The `outcome` field of the `message_refused` event.
    pub outcome: String,
    /// The class of the negative acknowledgment, whether or not one was sent.
    pub class: String,
    /// The number of messages refused.
    pub messages: u64,
}

/// The state of the directory of users, machines and queues.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct DirectoryStatus {
    /// `file` or `ldap`.
    pub kind: String,
    /// `reachable`, `unreachable`, or `untried` before the first lookup.
    pub state: String,
    /// The server that answered last.
    pub server: Option<String>,
    /// Why the directory is unreachable.
    pub reason: Option<String>,
    /// For how many seconds the directory has been unreachable.
    pub unreachable_for_s: Option<u64>,
    /// Cache statistics since startup, by kind of lookup. A file directory has no cache.
    pub cache: Option<CacheReport>,
}

impl DirectoryStatus {
    pub(crate) fn new(condition: DirectoryHealth, now: Moment) -> Self {
        let DirectoryHealth { kind, reach, cache } = condition;
        let (state, server, reason, unreachable_for_s) = match reach {
            Reachability::Untried => ("untried", None, None, None),
            Reachability::Reachable { server } => ("reachable", server, None, None),
            Reachability::Unreachable { since, reason } => {
                ("unreachable", None, Some(reason), Some((now - since).as_secs()))
            }
        };
        Self { kind: kind.to_owned(), state: state.to_owned(), server, reason, unreachable_for_s, cache }
    }
}

/// Statistics of the session key cache since startup. They contain no key material.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct KeyCacheStatus {
    /// Sending machines with cached keys.
    pub machines: u64,
    /// The number of cached keys.
    pub keys: u64,
    /// Bodies whose session key was in the cache.
    pub hits: u64,
    /// Bodies whose session key needed an RSA operation.
    pub misses: u64,
    /// Bodies that waited for an RSA operation already in progress for the same key.
    pub joined: u64,
    /// Keys evicted for capacity, for age, or because their private key was removed.
    pub evictions: u64,
    /// The number of RSA operations.
    pub rsa_operations: u64,
    /// The total time of the RSA operations, in milliseconds.
    pub rsa_ms: u64,
    /// The private keys, published ones first.
    pub private_keys: Vec<PrivateKeyStatus>,
}

/// The non-secret properties of a private key.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PrivateKeyStatus {
    /// The start of the SHA-256 hash of the public key's `SubjectPublicKeyInfo`, in hexadecimal.
    #[serde(default)]
    pub fingerprint: String,
    /// The modulus size in bits.
    pub bits: u64,
    /// The providers that the key is published for: `base`, `enhanced`, `aes`.
    pub published: Vec<String>,
    /// The providers for which the key is no longer published but still decrypts.
    pub former: Vec<String>,
}

impl KeyCacheStatus {
    pub(crate) fn new(figures: &DecryptionStats) -> Self {
        let DecryptionStats { cache, rsa_time, private_keys } = figures;
        let KeyCacheStats { hits, misses, joined, evictions, rsa_operations, machines, keys } = *cache;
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
    fn new(holding: &PrivateKeyInfo) -> Self {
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

/// The identity, version and uptime of this queue manager.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct QueueManagerStatus {
    /// The computer name.
    pub name: String,
    /// The queue manager GUID.
    pub guid: String,
    /// The program version, as `mqbridge version` prints it.
    pub version: String,
    /// The addresses on which it accepts sessions.
    pub listen: Vec<String>,
    /// The uptime in seconds.
    pub uptime_s: u64,
}

/// The status of a route from MSMQ to a broker.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RouteStatus {
    /// The route name.
    pub name: String,
    /// The MSMQ queue name.
    pub queue: String,
    /// The format names that senders can use besides the direct one.
    pub format_names: Vec<String>,
    /// The connector name.
    pub connector: String,
    /// `waiting`, `forwarding`, `failing` or `stopped`.
    pub state: String,
    /// Why the route is failing, if it is.
    pub reason: Option<String>,
    /// Messages stored since the start.
    pub received_messages: u64,
    /// Duplicate messages received.
    pub duplicates: u64,
    /// Messages confirmed by the broker.
    pub confirmed_messages: u64,
    /// Messages refused.
    pub rejected_messages: u64,
    /// Messages that became dead letters since the start.
    pub dead_lettered_messages: u64,
    /// Messages currently set aside in the route's sub-queues.
    #[serde(default)]
    pub set_aside_messages: u64,
    /// Messages waiting in the queue.
    pub queue_messages: u64,
    /// The total size of the waiting messages, in bytes.
    pub queue_bytes: u64,
    /// The age of the oldest waiting message, in seconds.
    pub queue_oldest_seconds: u64,
}

/// The status of one queue: a row of `queue list --json`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct QueueStatus {
    /// The queue name, in MSMQ notation.
    pub name: String,
    /// `route`, `sub-queue`, `journal`, `dead-letter`, `outgoing`, `sent` (awaiting final acknowledgments), or
    /// `no-route` if its route was removed.
    pub kind: String,
    /// The number of messages in the queue.
    pub messages: u64,
    /// The total size of the messages, in bytes.
    pub bytes: u64,
    /// The age of the oldest message, in seconds.
    pub oldest_age_s: Option<u64>,
}

impl QueueStatus {
    /// Whether the queue's route was removed, so that its messages are not forwarded.
    pub fn has_no_route(&self) -> bool {
        self.kind == QueueKind::NoRoute.word()
    }
}

/// The status of one MSMQ session.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SessionStatus {
    /// The peer's address.
    pub peer: String,
    /// The peer's queue manager GUID.
    pub source_machine: String,
    /// `acceptor` if the peer opened the session, `initiator` if the bridge did.
    pub role: String,
    /// The age of the session, in seconds.
    pub age_s: u64,
    /// Messages received on the session.
    pub received_messages: u64,
}

/// The status of one connector.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ConnectorStatus {
    /// The connector name.
    pub name: String,
    /// `up`, `blocked`, `connecting` or `closed`.
    pub state: String,
    /// The broker node that it is connected to.
    pub peer: Option<String>,
    /// Why it is disconnected or blocked.
    pub reason: Option<String>,
    /// Connection attempts since it was last connected.
    pub attempt: u32,
}

impl ConnectorStatus {
    /// Converts the status that a connector reports.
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

/// The status of a route from a broker to MSMQ.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReturnRouteStatus {
    /// The route name.
    pub name: String,
    /// The broker queue that the route consumes.
    pub queue: String,
    /// The connector name.
    pub connector: String,
    /// The MSMQ destination; `{reply_to}` if each message names its own.
    pub destination: String,
    /// `waiting`, `forwarding`, `failing` or `stopped`.
    pub state: String,
    /// Why the route is failing, if it is.
    pub reason: Option<String>,
    /// Messages received from the broker since startup.
    pub received_messages: u64,
    /// Duplicate deliveries received.
    pub duplicates: u64,
    /// Messages refused.
    pub rejected_messages: u64,
}
