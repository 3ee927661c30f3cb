//! The route table, which maps every name of a queue to its route.

pub(super) mod active_routes;
pub(super) mod admission;
pub(super) mod authentication_flags;
pub(super) mod foreign;
pub(super) mod misaddressed;
pub(crate) mod order_gate;
pub(super) mod pace;
pub(super) mod redaction;
pub(super) mod registered;
pub(super) mod rejection;
pub(super) mod replies;
pub(super) mod return_entry;
mod settings;
pub(super) mod space;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use self::foreign::{ForeignComputerEntry, ForeignComputerTable, prefix_of};
use self::order_gate::OrderGate;
use self::pace::ConfirmPace;
use self::registered::{DirectoryRefresh, QueueIdRecords, QueueObject};
use self::rejection::AccessListSource;
use self::replies::{OwnQueues, ReplyAddresses};
use self::space::LastOverflow;
use crate::bridge::encryption::decrypted::DecryptedBodies;
use crate::bridge::encryption::decryptor::BodyDecryptor;
use crate::bridge::encryption::protector::MessageProtector;
use crate::bridge::encryption::reencryptor::Reencryptor;
use crate::bridge::services::live::Reloadable;
use crate::bridge::services::queue_names::JOURNAL;
use crate::bridge::services::reader_lock::{ReaderLock, ReaderLocks};
use crate::config::{self, CipherChoice, Hash, Options, RouteOptions, SecurityMode, Signature};
use crate::directory::{Directory, PathName, Unavailable};
use crate::mqqb::wire::{DirectName, FormatName, Guid, Protocol, QueuePath};
use crate::security::{AccessList, CipherPolicy, HashAlgorithm, SignaturePolicy, SignatureVersion, Trust};
use crate::store::{QueueId, RetentionQueue, Store, StoreError, WritePolicy};
use crate::telemetry::RouteCounters;

/// The runtime state of a route from MSMQ to a broker.
#[derive(Debug)]
pub struct RouteEntry {
    /// The route's configuration.
    pub config: config::Route,
    /// The settings that `config` has no field for. Read them through the methods in `settings.rs`.
    pub(crate) options: RouteOptions,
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
    fn begin(
        config: config::Route,
        options: &Options,
        on: &RouteServices,
        listed: &BTreeMap<String, DirectoryAccess>,
        before: &RouteTable,
        table: &RouteTable,
    ) -> Result<Self, RouteTableError> {
        let (records, queue_name) = (&table.records, options.queue_name(&config));
        let computer = options.foreign.of_route(&config.name).and_then(|it| table.foreign.named(&it.name)).cloned();
        let path = queue_name.to_lowercase();
        let queue = on.store.queue(&path)?;
        let journal = match config.from.journal {
            Some(quota) => Some(RetentionQueue { queue: on.store.queue(&format!("{path};{JOURNAL}"))?, quota }),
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
            handling: match config.mode {
                SecurityMode::Transparent => BodyHandling::Transparent,
                SecurityMode::NonTransparent => BodyHandling::NonTransparent {
                    opener: on.opener.clone(),
                    ciphers: ciphers(&config.from.ciphers),
                    resealer: config.reseal.clone().map(|reseal| Reencryptor::new(reseal, on.sealer.clone())),
                },
            },
            signatures: signatures(&config.from),
            trust: trust(&config)?,
            access: Reloadable::new(access_lists(&config, listed.get(&path))),
            object,
            private_id: config
                .from
                .private_id
                .unwrap_or_else(|| private_id(FIRST_PRIVATE_ID + queue.number(), &path, records)),
            guid: config.from.guid_at(computer.as_ref().map_or(on.own, |computer| computer.guid)),
            clock_skew: on.clock_skew,
            replies: on.replies.clone(),
            counters: previous.map(|entry| Arc::clone(&entry.counters)).unwrap_or_default(),
            journal,
            reader_lock: before.reader_locks.of(queue),
            pace: ConfirmPace::new(),
            order: OrderGate::new(),
            can_publish: watch::Sender::new(false),
            decrypted: DecryptedBodies::default(),
            last_overflow: LastOverflow::default(),
            records: records.clone(),
            computer,
            queue_name,
            path,
            queue,
            options: options.route(&config.name),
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

/// The directory's access control for a local queue.
#[derive(Clone, Debug)]
pub enum DirectoryAccess {
    /// A fixed access list, valid until the directory is reloaded.
    List(AccessList),
    /// The access list must be looked up for each message under this path.
    At(PathName),
}

/// The route's security mode. A transparent route has no decryptor, so it cannot decrypt a body by mistake.
#[derive(Clone, Debug)]
pub enum BodyHandling {
    /// Bodies are forwarded unchanged.
    Transparent,
    /// Encrypted bodies are decrypted.
    NonTransparent {
        /// Decrypts the bodies.
        opener: BodyDecryptor,
        /// The allowed ciphers and key sizes.
        ciphers: CipherPolicy,
        /// Re-encrypts the bodies, if the route is configured to.
        resealer: Option<Reencryptor>,
    },
}

/// The routes, indexed by every name that a sender can use.
#[derive(Clone, Debug, Default)]
pub struct RouteTable {
    entries: Vec<Arc<RouteEntry>>,
    by_name: HashMap<String, usize>,
    by_path: HashMap<String, usize>,
    /// The pulling routes by path. They are in no index that a sender's name is looked up in.
    pulling: HashMap<String, usize>,
    /// By [`RouteEntry::prefix`] and number.
    by_private_id: HashMap<(String, u32), usize>,
    by_guid: HashMap<Guid, usize>,
    by_queue: HashMap<QueueId, usize>,
    /// The first route with `{reply_to}` of each connector.
    for_replies: HashMap<String, usize>,
    foreign: ForeignComputerTable,
    reader_locks: ReaderLocks,
    records: QueueIdRecords,
    source: DirectoryRefresh,
}

/// The settings and services shared by all routes.
#[derive(Clone, Debug)]
pub struct RouteServices {
    /// The GUID of this queue manager.
    pub own: Guid,
    /// Tolerance for the sender's clock in expiry checks.
    pub clock_skew: Duration,
    /// The store that holds the routes' queues.
    pub store: Store,
    /// Maps the response queues of messages to reply addresses.
    pub replies: Reloadable<ReplyAddresses>,
    /// Decrypts bodies.
    pub opener: BodyDecryptor,
    /// Re-encrypts bodies.
    pub sealer: MessageProtector,
}

impl RouteServices {
    pub(crate) async fn from_config(
        config: &config::Config,
        own_queues: &OwnQueues,
        own: Guid,
        store: &Store,
        opener: &BodyDecryptor,
        sealer: &MessageProtector,
    ) -> Self {
        Self {
            own,
            clock_skew: config.queue_manager.clock_skew,
            store: store.clone(),
            replies: Reloadable::new(
                replies::reply_addresses(&config.return_routes, own_queues, sealer.locator()).await,
            ),
            opener: opener.clone(),
            sealer: sealer.clone(),
        }
    }
}

/// An error while building the route table.
#[derive(Debug, thiserror::Error)]
pub enum RouteTableError {
    /// The store cannot create or open a queue.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The certificates in a route's `from.trust` cannot be read.
    #[error("route {route}: from.trust: {why}")]
    Trust {
        /// The route's name.
        route: String,
        /// Which file failed, and why.
        why: String,
    },
    /// A bug: the task that builds the table panicked or was cancelled, or the program left out the options of a pulling
    /// route.
    #[error("cannot build the route table: {0}; this is a bug, please report it")]
    Lost(String),
    /// Two routes have the same private queue number.
    #[error(
        "route {second}: the private queue number {id:#x} belongs to route {first}; set from.private_id to an \
         unused number"
    )]
    PrivateId {
        /// The private queue number.
        id: u32,
        /// The route that already has the number.
        first: String,
        /// The route that conflicts with it.
        second: String,
    },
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

/// Requests all new queues at once, so that they share commits. [`RouteEntry::begin`] waits for each and reports
/// failures.
fn request_queues(routes: &[config::Route], options: &Options, store: &Store) {
    for route in routes {
        let path = options.queue_name(route).to_lowercase();
        drop(store.queue_when_made(&path));
        if route.from.journal.is_some() {
            drop(store.queue_when_made(&format!("{path};{JOURNAL}")));
        }
    }
}

impl RouteTable {
    /// Builds the table, creating each route's queue in the store. Queue numbers and GUIDs that are not configured are
    /// derived from the queue's number in the store and this queue manager's GUID, so they are stable.
    ///
    /// A route that is unchanged from `before` keeps its entry, unless `renewed` returns `true` for it, and an existing
    /// queue keeps its state. For entries that are kept, the access lists in `listed` take effect only with
    /// `RouteTable::list`.
    ///
    /// # Errors
    /// Returns every error found.
    pub fn build(
        routes: Vec<config::Route>,
        on: &RouteServices,
        listed: &BTreeMap<String, DirectoryAccess>,
        before: &Self,
        renewed: impl Fn(&config::Route) -> bool,
    ) -> Result<Self, Vec<RouteTableError>> {
        Self::build_with(routes, &Options::default(), on, listed, before, renewed)
    }

    /// Like [`Self::build`], with per-route options.
    pub(crate) fn build_with(
        routes: Vec<config::Route>,
        options: &Options,
        on: &RouteServices,
        listed: &BTreeMap<String, DirectoryAccess>,
        before: &Self,
        renewed: impl Fn(&config::Route) -> bool,
    ) -> Result<Self, Vec<RouteTableError>> {
        let records =
            if before.records.are_loaded() { Ok(before.records.clone()) } else { QueueIdRecords::load(&on.store) };
        let records = records.map_err(|error| vec![error.into()])?;
        let (reader_locks, source) = (before.reader_locks.clone(), before.source.clone());
        let foreign = ForeignComputerTable::new(&options.foreign, on.own, records.clone());
        let mut table = Self { foreign, reader_locks, records, source, ..Self::default() };
        let mut errors = Vec::new();
        request_queues(&routes, options, &on.store);
        for config in routes {
            let same = before.by_name(&config.name).filter(|entry| {
                entry.config == config
                    && entry.options == options.route(&config.name)
                    && entry.computer.as_ref().map(|computer| &computer.config)
                        == options.foreign.of_route(&config.name)
                    && !renewed(&config)
            });
            let entry = match same {
                Some(entry) => Ok(Arc::clone(entry)),
                None => RouteEntry::begin(config, options, on, listed, before, &table).map(Arc::new),
            };
            match entry.and_then(|entry| table.add(entry)) {
                Ok(()) => {}
                Err(error) => errors.push(error),
            }
        }
        if errors.is_empty() { Ok(table) } else { Err(errors) }
    }

    fn add(&mut self, entry: Arc<RouteEntry>) -> Result<(), RouteTableError> {
        let index = self.entries.len();
        if entry.is_pulling() {
            self.pulling.insert(entry.path(), index);
        } else {
            self.add_addresses(&entry, index)?;
        }
        self.by_name.insert(entry.config.name.clone(), index);
        self.by_queue.insert(entry.queue, index);
        self.entries.push(entry);
        Ok(())
    }

    /// Indexes the names under which senders reach a route.
    fn add_addresses(&mut self, entry: &RouteEntry, index: usize) -> Result<(), RouteTableError> {
        let number = (entry.prefix().to_owned(), entry.private_id);
        if let Some(&first) = self.by_private_id.get(&number) {
            let name_of = |index: usize| self.entries.get(index).map(|entry| entry.config.name.clone());
            return Err(RouteTableError::PrivateId {
                id: entry.private_id,
                first: name_of(first).unwrap_or_default(),
                second: entry.config.name.clone(),
            });
        }
        self.by_path.insert(entry.path(), index);
        self.by_private_id.insert(number, index);
        self.by_guid.insert(entry.guid, index);
        if entry.config.to.routing_key.is_reply_to() {
            self.for_replies.entry(entry.config.to.connector.clone()).or_insert(index);
        }
        Ok(())
    }

    /// Replaces each route's access lists with those from its configuration and `listed`, and refreshes the entries
    /// from an external directory.
    pub(super) fn list(&self, listed: &BTreeMap<String, DirectoryAccess>) {
        for entry in &self.entries {
            entry.access.replace(access_lists(&entry.config, listed.get(&entry.path)));
        }
        self.source.refresh_lookup(self);
    }

    /// Returns the queue GUIDs and numbers learned from directories.
    pub(super) const fn records(&self) -> &QueueIdRecords {
        &self.records
    }

    /// Returns the directory source from which queue GUIDs and numbers are learned.
    pub(super) const fn source(&self) -> &DirectoryRefresh {
        &self.source
    }

    /// Returns all routes, sorted by name.
    pub fn entries(&self) -> &[Arc<RouteEntry>] {
        &self.entries
    }

    /// Returns the reader locks of the queues.
    pub(super) const fn reader_locks(&self) -> &ReaderLocks {
        &self.reader_locks
    }

    /// Returns the route of a local queue path, ignoring case.
    pub fn by_path(&self, path: &QueuePath) -> Option<&Arc<RouteEntry>> {
        self.entries.get(*self.by_path.get(&path.to_string().to_lowercase())?)
    }

    /// Returns the route of `PRIVATE=own\id`. Configured and store-assigned numbers take precedence over those from a
    /// directory.
    pub fn by_private_id(&self, id: u32) -> Option<&Arc<RouteEntry>> {
        self.by_number("", id)
    }

    /// Returns the route of a private queue number on the computer with this prefix.
    pub(super) fn by_number(&self, prefix: &str, id: u32) -> Option<&Arc<RouteEntry>> {
        self.numbered(prefix, id).or_else(|| self.of_path(&self.records.queue_of_private_id(prefix, id)?))
    }

    pub(super) const fn foreign(&self) -> &ForeignComputerTable {
        &self.foreign
    }

    /// Returns the store's name for the queue of a direct name, assuming that it is addressed to this bridge.
    pub(super) fn path_of(&self, name: &DirectName) -> String {
        let prefix = self.foreign.of_direct(name).map_or("", |computer| &computer.prefix);
        format!("{prefix}{}", name.queue).to_lowercase()
    }

    /// Returns the route that a sender reaches by a direct name, assuming that it is addressed to this bridge.
    pub(super) fn by_direct(&self, name: &DirectName) -> Option<&Arc<RouteEntry>> {
        self.entries.get(*self.by_path.get(&self.path_of(name))?)
    }

    /// Returns the route with this configured or store-assigned number, ignoring directories.
    pub(super) fn numbered(&self, prefix: &str, id: u32) -> Option<&Arc<RouteEntry>> {
        self.entries.get(*self.by_private_id.get(&(prefix.to_owned(), id))?)
    }

    /// Returns the route of `PUBLIC=guid`. Configured and derived GUIDs take precedence over those from a directory.
    pub fn by_guid(&self, guid: Guid) -> Option<&Arc<RouteEntry>> {
        let given = self.by_guid.get(&guid).and_then(|index| self.entries.get(*index));
        given.or_else(|| self.of_path(&self.records.queue_of_guid(guid)?))
    }

    /// Returns the route with this name.
    pub(super) fn by_name(&self, name: &str) -> Option<&Arc<RouteEntry>> {
        self.entries.get(*self.by_name.get(name)?)
    }

    /// Returns the queue whose route publishes replies to their requesters on this connector. `own` is the bridge's name.
    fn reply_queue(&self, connector: &str, own: &str) -> Option<FormatName> {
        let route = self.entries.get(*self.for_replies.get(connector)?)?;
        let (address, queue) = (route.machine(own).to_owned(), route.config.from.queue.clone());
        Some(FormatName::Direct(DirectName { protocol: Protocol::Os, address, queue }))
    }

    /// Returns the route of a queue ID in the store.
    pub(super) fn by_queue(&self, queue: QueueId) -> Option<&Arc<RouteEntry>> {
        self.entries.get(*self.by_queue.get(&queue)?)
    }

    /// Returns the route of a queue name in the store. For a name from a sender, use [`Self::by_direct`].
    pub(super) fn of_path(&self, path: &str) -> Option<&Arc<RouteEntry>> {
        self.entries.get(*self.by_path.get(path).or_else(|| self.pulling.get(path))?)
    }

    /// Returns the reason if it cannot be determined yet whether `PUBLIC=guid` is a local queue.
    pub(super) fn undecided(&self, guid: Guid) -> Option<String> {
        let open = self.entries.iter().filter(|entry| entry.config.from.guid.is_none());
        let mut objects = open.filter_map(|entry| entry.object.as_ref());
        let (path, why) = objects.find_map(|object| Some((&object.path, object.pending_reason()?)))?;
        Some(format!(
            "cannot tell yet whether PUBLIC={guid:X} is queue {path}, because the directory has not answered: \
             {why}"
        ))
    }

    /// Returns the queue that the directory lists as `PUBLIC=guid` although its route has another GUID. Uses cached
    /// answers only.
    pub fn registered_as(&self, guid: Guid) -> Option<&PathName> {
        let objects = self.entries.iter().filter_map(|entry| entry.object.as_ref());
        objects.filter(|object| object.other_guid() == Some(guid)).map(|object| &object.path).next()
    }

    /// Returns the most similar queue name, if one is close enough to suggest.
    pub fn nearest(&self, path: &QueuePath) -> Option<String> {
        self.nearest_to(&path.to_string().to_lowercase())
    }

    /// Like [`Self::nearest`], for a queue name in the store.
    pub(super) fn nearest_to(&self, wanted: &str) -> Option<String> {
        // The most common mistake is to omit `private$\`.
        let (prefix, queue) = wanted.split_at(prefix_of(wanted).len());
        let private = format!("{prefix}private$\\{queue}");
        if self.by_path.contains_key(&private) {
            return Some(private);
        }
        let close = |name: &String| strsim::damerau_levenshtein(wanted, name);
        let name = self.by_path.keys().min_by_key(|name| close(name))?;
        (close(name) <= 1 + wanted.len() / 6).then(|| name.clone())
    }
}

/// The shortest RSA key that a route accepts without `rsa512`.
const KEY_BITS: usize = 1024;

fn shortest_key(choices: &[CipherChoice]) -> usize {
    if choices.contains(&CipherChoice::Rsa512) { CipherChoice::SHORT_KEY_BITS } else { KEY_BITS }
}

fn ciphers(choices: &[CipherChoice]) -> CipherPolicy {
    let ciphers = choices.iter().filter_map(|choice| choice.cipher()).collect();
    CipherPolicy { ciphers, min_key_bits: shortest_key(choices) }
}

fn signatures(from: &config::MsmqSource) -> SignaturePolicy {
    let min_hash = match from.min_hash {
        Hash::Md2 => HashAlgorithm::Md2,
        Hash::Md4 => HashAlgorithm::Md4,
        Hash::Md5 => HashAlgorithm::Md5,
        Hash::Sha1 => HashAlgorithm::Sha1,
        Hash::Sha256 => HashAlgorithm::Sha256,
        Hash::Sha512 => HashAlgorithm::Sha512,
    };
    let min_version = match from.min_signature {
        Signature::V1 => SignatureVersion::V1,
        Signature::V2 => SignatureVersion::V2,
        Signature::V3 => SignatureVersion::V3,
    };
    SignaturePolicy { min_hash, min_key_bits: shortest_key(&from.ciphers), min_version }
}

fn trust(config: &config::Route) -> Result<Option<Trust>, RouteTableError> {
    if config.from.trust.is_empty() {
        return Ok(None);
    }
    let read = config::read_trust(&config.from.trust);
    read.map(Some).map_err(|why| RouteTableError::Trust { route: config.name.clone(), why })
}

/// Collects a route's access lists from its configuration and from the directory.
fn access_lists(config: &config::Route, listed: Option<&DirectoryAccess>) -> Vec<(AccessListSource, AccessList)> {
    let of_route = config.from.senders.access_list().map(|list| (AccessListSource::Route, list));
    let of_directory = match listed {
        Some(DirectoryAccess::List(list)) => Some((AccessListSource::Directory, list.clone())),
        Some(DirectoryAccess::At(_)) | None => None,
    };
    of_route.into_iter().chain(of_directory).collect()
}

/// Returns the directory's access control for these routes on the queue manager `name`, keyed by lower-case queue path.
/// An external directory is not queried here: it may be unreachable at startup, and its answers change.
pub(super) async fn listed_access(
    routes: &[config::Route],
    options: &Options,
    name: &str,
    directory: Option<&dyn Directory>,
) -> Result<BTreeMap<String, DirectoryAccess>, Unavailable> {
    let mut listed = BTreeMap::new();
    let Some(directory) = directory else { return Ok(listed) };
    for route in routes.iter().filter(|route| route.from.in_directory) {
        let identity = options.queue_name(route).to_lowercase();
        let machine = options.foreign.machine_of(&route.name, name).to_owned();
        let path = PathName { machine, queue: route.from.queue.clone() };
        if directory.is_kept_elsewhere() {
            // External directories do not list private queues.
            if !path.is_private() {
                listed.insert(identity, DirectoryAccess::At(path));
            }
            continue;
        }
        let Some(access) = directory.queue_by_path(&path).await?.and_then(|entry| entry.access.clone()) else {
            continue;
        };
        listed.insert(identity, DirectoryAccess::List(access));
    }
    Ok(listed)
}
