//! The status of a bridge, which feeds `mqbridge status`, the status page and `/metrics`.
//!
//! A command also reads the status of an older bridge, so a new field needs `#[serde(default)]`. What only the metrics
//! show is left out of the JSON.

use std::collections::BTreeMap;
use std::time::Duration;

use msmq::Moment;
use msmq::net::SessionCounts;
use serde::{Deserialize, Serialize};

use super::RouteModes;
use super::balances::Discards;
use super::problems::Problem;
use super::pulls::PullStatus;
use super::senders::NamedSender;
use super::sharing::SharedRoutes;
use crate::bridge::encryption::decryptor::DecryptionStats;
use crate::bridge::encryption::key_use::KeyUse;
use crate::bridge::operator::queue_admin::QueueKind;
use crate::bridge::services::balance::RouteBalance;
use crate::bridge::tracking::queues::outgoing::status::OutgoingStatus;
use crate::directory::cached::CacheReport;
use crate::directory::{DirectoryHealth, Reachability};
use crate::security::{KeyCacheStats, PrivateKeyInfo, Provider};
use crate::store::StoreCondition;
use crate::telemetry::{LatencyReading, OutwardReading, Refusal, RouteReading, SkewReading, millis};

/// The state and statistics of a bridge, as `mqbridge status --json` prints them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Status {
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
    /// What needs an operator's attention, beginning with what blocks messages.
    #[serde(default)]
    pub(crate) problems: Vec<Problem>,
    /// The queues on Windows that routes pull from.
    #[serde(default)]
    pub(crate) pulls: Vec<PullStatus>,
    /// The balance of each route, and last that of the messages which matched no route.
    #[serde(default)]
    pub balances: Vec<RouteBalance>,
    /// The bridges of each shared route.
    #[serde(default)]
    pub(crate) bridges: SharedRoutes,
    #[serde(default)]
    pub(crate) modes: RouteModes,
    /// Only for the operator, because it names senders.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) key_use: Option<Vec<KeyUse>>,
    /// What only `/metrics` shows.
    #[serde(skip)]
    pub metrics: BridgeMetrics,
}

/// The figures of the whole bridge that only `/metrics` shows.
#[derive(Clone, Debug, Default)]
pub struct BridgeMetrics {
    /// When the bridge was started, in Unix seconds.
    pub started_at: u64,
    /// The numbers of successful and of failed configuration reloads.
    pub reloads: (u64, u64),
    /// Refusal counts for every reason that the current routes can have, including zeros.
    pub refusals: BTreeMap<Refusal, u64>,
    pub(crate) discards: Vec<Discards>,
    /// The queues; those with peer-chosen destinations are aggregated.
    pub queues: Vec<QueueMetrics>,
    /// Seconds without progress, by outgoing queue.
    pub stalled: Vec<(String, u64)>,
    /// Counters of messages sent to other machines.
    pub outward: OutwardReading,
    /// The most sessions that other machines may have at once.
    pub session_limit: usize,
    /// Connections that have not completed the handshake.
    pub pending_connections: usize,
    /// Cumulative counts of opened and closed sessions.
    pub session_counts: SessionCounts,
    pub(crate) senders: Vec<NamedSender>,
    /// Signature checks, by result.
    pub signatures: Vec<(&'static str, u64)>,
    /// Attempts to decrypt a body, by result.
    pub bodies: Vec<(&'static str, u64)>,
    /// Transactional messages that arrived out of sequence, by reason.
    pub out_of_sequence: Vec<(&'static str, u64)>,
    /// The clock skew between senders and this machine.
    pub skew: SkewReading,
    /// The usage and health of the store.
    pub store: StoreCondition,
}

/// The statistics of one queue, or of an aggregated group of queues.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueueMetrics {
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

/// The figures of a route of either direction that only `/metrics` and `/readyz` show.
#[derive(Clone, Debug, Default)]
pub struct RouteMetrics {
    /// Whether `/readyz` depends on this route.
    pub is_required: bool,
    /// The reasons why the route cannot forward, one sentence each.
    pub not_ready: Vec<String>,
    /// The route's counters.
    pub reading: RouteReading,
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
    /// Bodies from MSMQ that were decrypted on arrival. The lookups below include those that then failed.
    #[serde(default)]
    pub decrypted_bodies: u64,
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
    /// The same, exactly.
    #[serde(skip)]
    pub rsa_time: Duration,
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
    pub(crate) fn new(stats: &DecryptionStats, decrypted_bodies: u64) -> Self {
        let DecryptionStats { cache, rsa_time, private_keys } = stats;
        let KeyCacheStats { hits, misses, joined, evictions, rsa_operations, machines, keys } = *cache;
        Self {
            machines: machines as u64,
            keys: keys as u64,
            decrypted_bodies,
            hits,
            misses,
            joined,
            evictions,
            rsa_operations,
            rsa_ms: millis(*rsa_time),
            rsa_time: *rsa_time,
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
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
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
    /// The time from storing a message to its confirm.
    #[serde(skip)]
    pub latency: LatencyReading,
    /// What only `/metrics` shows.
    #[serde(skip)]
    pub metrics: RouteMetrics,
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
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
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
    /// Whether all of its connections are up. The fields above are about one of them.
    #[serde(skip)]
    pub is_up: bool,
    /// Whether the broker blocks publishing on one of them.
    #[serde(skip)]
    pub is_blocked: bool,
    /// How often a lost connection was re-established.
    #[serde(skip)]
    pub reconnects: u64,
}

/// The status of a route from a broker to MSMQ.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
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
    /// What only `/metrics` shows.
    #[serde(skip)]
    pub metrics: RouteMetrics,
}

impl Status {
    /// Returns the names and metrics of the routes of both directions.
    pub(crate) fn route_metrics(&self) -> impl Iterator<Item = (&String, &RouteMetrics)> + Clone {
        let from_msmq = self.routes.iter().map(|route| (&route.name, &route.metrics));
        from_msmq.chain(self.return_routes.iter().map(|route| (&route.name, &route.metrics)))
    }
}
