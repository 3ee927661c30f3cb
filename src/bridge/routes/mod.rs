//! The routes of a running bridge. [`RouteTable`] finds the route of a queue, and `mode` decides whether it decrypts.

mod access_history;
pub(super) mod active_routes;
pub(super) mod admission;
pub(super) mod authentication_flags;
pub(super) mod dependency;
pub(super) mod destination_cache;
pub(super) mod foreign;
pub(super) mod misaddressed;
mod mode;
pub(crate) mod order_gate;
pub(super) mod outgoing_marks;
pub(super) mod pace;
mod policies;
pub(super) mod redaction;
pub(super) mod registered;
pub(super) mod rejection;
pub(super) mod replies;
pub(super) mod return_entry;
pub(super) mod sharing;
pub(super) mod space;
mod table;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use msmq::wire::{FormatName, Guid, QueuePath};
use tokio::sync::watch;

use self::foreign::{ForeignComputerEntry, prefix_of};
pub(crate) use self::mode::BodyHandling;
use self::order_gate::OrderGate;
use self::pace::ConfirmPace;
pub(crate) use self::policies::DirectoryAccess;
pub(super) use self::policies::listed_access;
use self::registered::{QueueIdRecords, QueueObject};
use self::rejection::AccessListSource;
use self::replies::{OwnQueues, ReplyAddresses};
use self::space::LastOverflow;
pub(crate) use self::table::{RouteTable, RouteTableError};
use crate::bridge::encryption::decrypted::DecryptedBodies;
use crate::bridge::encryption::decryptor::BodyDecryptor;
use crate::bridge::encryption::protector::MessageProtector;
use crate::bridge::services::live::Reloadable;
use crate::bridge::services::queue_names::JOURNAL;
use crate::bridge::services::reader_lock::ReaderLock;
use crate::config::{self};
use crate::security::{AccessList, SignaturePolicy, Trust};
use crate::store::{QueueId, RetentionQueue, Store, WritePolicy};
use crate::telemetry::RouteCounters;

/// The runtime state of a route from MSMQ to a broker.
#[derive(Debug)]
pub(crate) struct RouteEntry {
    /// The route's configuration.
    pub config: config::Route,
    /// The foreign computer that owns the queue, if any.
    pub(super) computer: Option<Arc<ForeignComputerEntry>>,
    /// The queue's display name, including the foreign computer, or `pull:` and the Windows machine.
    pub(super) queue_name: String,
    /// The queue's name in the store: `queue_name` in lower case.
    pub(super) path: String,
    /// The queue's ID in the store.
    pub queue: QueueId,
    /// The number in `PRIVATE=guid\number`, configured or assigned by the store. Senders may also use the directory's
    /// number.
    pub private_id: u32,
    /// The GUID in `PUBLIC=guid`, configured or derived from the queue's name. Senders may also use the directory's
    /// GUID.
    pub guid: Guid,
    /// Tolerance for the sender's clock in expiry checks.
    pub clock_skew: Duration,
    /// Whether and how the route decrypts bodies.
    pub handling: BodyHandling,
    /// The minimum requirements for signatures.
    pub signatures: SignaturePolicy,
    /// The authorities trusted in addition to the directory; `None` accepts any certificate.
    pub trust: Option<Trust>,
    /// The access lists from the route and the directory. A sender must be allowed by all of them; no list allows
    /// everyone. Replaced when the directory is reloaded.
    pub access: Reloadable<Vec<(AccessListSource, AccessList)>>,
    /// The queue's object in an external directory, whose access list is looked up for each message.
    pub object: Option<Arc<QueueObject>>,
    /// Maps the response queues of messages to reply addresses.
    pub replies: Reloadable<ReplyAddresses>,
    /// The route's counters.
    pub counters: Arc<RouteCounters>,
    /// The journal that receives copies of forwarded messages.
    pub(super) journal: Option<RetentionQueue>,
    /// The lock that the forwarder and operators take to read the queue.
    pub(super) reader_lock: ReaderLock,
    /// Tracks whether the broker confirms fast enough to skip disk writes.
    pub(super) pace: ConfirmPace,
    pub(super) order: OrderGate,
    /// Whether the route has created its queue in the broker, which then keeps expired messages as dead letters.
    pub(super) keeps_expired: AtomicBool,
    /// Whether the forwarder runs, and its last publish has not failed.
    pub(super) can_publish: watch::Sender<bool>,
    /// Bodies that admission has decrypted for the forwarder.
    pub(super) decrypted: DecryptedBodies,
    /// The last message that a quota had no room for.
    pub(super) last_overflow: LastOverflow,
    /// The queue GUIDs and numbers learned from directories.
    pub(super) records: QueueIdRecords,
}

impl RouteEntry {
    /// Builds a route's entry, keeping the queue state and counters from the previous table.
    fn new(
        config: config::Route,
        services: &RouteServices,
        listed: &BTreeMap<String, DirectoryAccess>,
        before: &RouteTable,
        table: &RouteTable,
    ) -> Result<Self, RouteTableError> {
        let (records, queue_name) = (table.records(), config.queue_name());
        let computer = config.from.computer.as_ref().and_then(|name| table.foreign().named(name)).cloned();
        let path = queue_name.to_lowercase();
        let queue = services.store.queue(&path)?;
        let journal = match config.from.journal {
            Some(quota) => Some(RetentionQueue { queue: services.store.queue(&format!("{path};{JOURNAL}"))?, quota }),
            None => None,
        };
        let object = match listed.get(&path) {
            Some(DirectoryAccess::At(at)) => {
                let known = before.of_path(&path).and_then(|entry| entry.object.clone());
                let known = known.filter(|object| object.path == *at);
                Some(known.unwrap_or_else(|| Arc::new(QueueObject::new(at.clone()))))
            }
            Some(DirectoryAccess::List(_)) | None => None,
        };
        let previous = before.by_name(&config.name);
        Ok(Self {
            handling: BodyHandling::new(&config, services),
            signatures: policies::signatures(&config.from),
            trust: policies::trust(&config)?,
            access: Reloadable::new(policies::access_lists(&config, listed.get(&path))),
            object,
            private_id: config
                .from
                .private_id
                .unwrap_or_else(|| private_id(FIRST_PRIVATE_ID + queue.number(), &path, records)),
            guid: config.from.guid_at(computer.as_ref().map_or(services.own, |computer| computer.guid)),
            clock_skew: services.clock_skew,
            replies: services.replies.clone(),
            counters: previous.map_or_default(|entry| Arc::clone(&entry.counters)),
            journal,
            reader_lock: before.reader_locks().of(queue),
            pace: ConfirmPace::new(),
            order: OrderGate::new(),
            keeps_expired: AtomicBool::new(false),
            can_publish: watch::Sender::new(false),
            decrypted: DecryptedBodies::default(),
            last_overflow: LastOverflow::default(),
            records: records.clone(),
            computer,
            queue_name,
            path,
            queue,
            config,
        })
    }

    /// Returns the queue's format names other than the direct one, on the queue manager `own`. Private queues have no
    /// public name, and the queue of a pulling route has none at all.
    pub(super) fn format_names(&self, own: Guid) -> Vec<FormatName> {
        if self.is_pulling() {
            return Vec::new();
        }
        let (from, path) = (&self.config.from, self.path());
        let id = from.private_id.or_else(|| self.records.private_id_of(&path)).unwrap_or(self.private_id);
        let guid = from.guid.or_else(|| self.records.guid_of(&path)).unwrap_or(self.guid);
        let private = FormatName::Private { machine: self.queue_manager(own), id, suffix: None };
        let is_private = matches!(from.queue, QueuePath::Private { .. });
        let public = (!is_private).then_some(FormatName::Public { queue: guid, suffix: None });
        std::iter::once(private).chain(public).collect()
    }

    /// Returns whether the route pulls from a queue on Windows, so that no sender can address it.
    pub(crate) const fn is_pulling(&self) -> bool {
        self.config.from.pull.is_some()
    }

    /// Returns the queue's name in the store.
    pub(super) fn path(&self) -> String {
        self.path.clone()
    }

    /// Returns the GUID of the queue manager that owns the queue; `own` is the bridge's.
    pub(super) fn queue_manager(&self, own: Guid) -> Guid {
        self.computer.as_ref().map_or(own, |computer| computer.current_guid(&self.records))
    }

    /// Returns the name of the queue manager that owns the queue; `own` is the bridge's.
    fn machine<'a>(&'a self, own: &'a str) -> &'a str {
        self.computer.as_ref().map_or(own, |computer| &computer.config.name)
    }

    /// Returns the foreign computer's prefix of [`Self::path`]; empty for the bridge's own queues.
    pub(super) fn prefix(&self) -> &str {
        self.computer.as_ref().map_or("", |computer| &computer.prefix)
    }

    /// Decides when the route's next message is written to disk. A route with a journal always needs it written.
    pub(super) fn write_policy(&self) -> WritePolicy {
        match self.config.from.acknowledge {
            config::Acknowledge::Confirmed => WritePolicy::Never,
            config::Acknowledge::Safe if self.journal.is_none() && self.pace.keeps_up() => WritePolicy::Late,
            config::Acknowledge::Safe | config::Acknowledge::Stored => WritePolicy::AtOnce,
        }
    }

    /// Returns the store's name for a sub-queue of the route's queue.
    pub(super) fn sub_queue(&self, name: &str) -> String {
        format!("{};{name}", self.path())
    }
}

/// The settings and services shared by all routes.
#[derive(Clone, Debug)]
pub(crate) struct RouteServices {
    /// The GUID of this queue manager.
    pub own: Guid,
    /// Tolerance for the sender's clock in expiry checks.
    pub clock_skew: Duration,
    /// The store that holds the routes' queues.
    pub store: Store,
    /// Maps the response queues of messages to reply addresses.
    pub replies: Reloadable<ReplyAddresses>,
    /// Decrypts bodies.
    pub decryptor: BodyDecryptor,
    /// Re-encrypts bodies.
    pub protector: MessageProtector,
}

impl RouteServices {
    pub(crate) async fn from_config(
        config: &config::Config,
        own_queues: &OwnQueues,
        own: Guid,
        store: &Store,
        decryptor: &BodyDecryptor,
        protector: &MessageProtector,
    ) -> Self {
        Self {
            own,
            clock_skew: config.queue_manager.clock_skew,
            store: store.clone(),
            replies: Reloadable::new(
                replies::reply_addresses(&config.return_routes, own_queues, protector.locator()).await,
            ),
            decryptor: decryptor.clone(),
            protector: protector.clone(),
        }
    }
}

/// The first automatically assigned private queue number. Lower ones are for MSMQ's own queues, such as 4 for
/// `order_queue$`.
pub const FIRST_PRIVATE_ID: u32 = 0x100;
/// Bit set in a new queue's number if a directory already lists that number for another queue.
const ANOTHER_NUMBER: u32 = 0x4000_0000;

/// Returns the private queue number for a queue that has none configured. `id` is the store's number for it.
pub(super) fn private_id(id: u32, path: &str, records: &QueueIdRecords) -> u32 {
    let is_another_ones = records.queue_of_private_id(prefix_of(path), id).is_some_and(|known| known != path);
    if is_another_ones { id | ANOTHER_NUMBER } else { id }
}
