//! Which queue has which route, and by which names.

pub(super) mod admission;
pub(super) mod foreign;
pub(super) mod left_behind;
pub(super) mod marks;
pub(super) mod pace;
pub(super) mod redaction;
pub(super) mod registered;
pub(super) mod rejection;
pub(super) mod replies;
pub(super) mod return_entry;
pub(super) mod roster;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use self::foreign::{Computer, Computers, prefix_of};
use self::pace::Pace;
use self::registered::{QueueObject, Records, Source};
use self::rejection::SendersList;
use self::replies::ReplyAddresses;
use crate::bridge::encryption::decrypted::DecryptedBodies;
use crate::bridge::encryption::opener::Opener;
use crate::bridge::encryption::resealer::Resealer;
use crate::bridge::encryption::sealer::Sealer;
use crate::bridge::services::live::Live;
use crate::bridge::services::queue_names::JOURNAL;
use crate::bridge::services::reader_lock::{Floor, Floors};
use crate::config::{self, CipherChoice, Hash, Options, RouteOptions, SecurityMode, Signature};
use crate::directory::{Directory, PathName, Unavailable};
use crate::mqqb::wire::{DirectName, FormatName, Guid, QueuePath, QueueSuffix};
use crate::security::{AccessList, CipherPolicy, HashAlgorithm, SignaturePolicy, SignatureVersion, Trust};
use crate::store::{Keep, QueueId, Store, StoreError};
use crate::telemetry::RouteCounters;

/// A route that runs.
#[derive(Debug)]
pub struct RouteEntry {
    /// What the operator asked for.
    pub config: config::Route,
    /// The settings that `config` has no field for.
    pub(crate) options: RouteOptions,
    /// The foreign computer that has its queue.
    pub(super) computer: Option<Arc<Computer>>,
    /// Its queue as operators name it, with the foreign computer.
    pub(super) queue_name: String,
    /// The same in lower case, as the store has it.
    pub(super) path: String,
    /// Its queue in the store.
    pub queue: QueueId,
    /// The number in `PRIVATE=guid\number` that the route or the store gives it; senders may use that of the directory, too.
    pub private_id: u32,
    /// The identifier in `PUBLIC=guid` that the route or its name gives it; senders may use that of the directory, too.
    pub guid: Guid,
    /// Forgiven when a sender's clock is judged.
    pub clock_skew: Duration,
    /// What the bridge does with what is inside.
    pub handling: Handling,
    /// What a signature must be worth.
    pub signatures: SignaturePolicy,
    /// Whose certificates count beside those in the directory; `None`: everybody's.
    pub trust: Option<Trust>,
    /// Who may send, by the route and by the directory: every list must let the sender in. None for everyone. A directory
    /// that is read anew may say something else.
    pub access: Live<Vec<(SendersList, AccessList)>>,
    /// What it is in a directory that is kept elsewhere, whose list is asked for with each message.
    pub object: Option<Arc<QueueObject>>,
    /// Where replies to its messages go.
    pub replies: Live<ReplyAddresses>,
    /// What it has done.
    pub counters: Arc<RouteCounters>,
    /// For copies of what was forwarded.
    pub(super) journal: Option<Keep>,
    /// Whose turn it is with the messages of its queue.
    pub(super) floor: Floor,
    /// Whether its broker keeps up.
    pub(super) pace: Pace,
    /// Bodies that admission has decrypted for the forwarder.
    pub(super) decrypted: DecryptedBodies,
    /// What directories have had of the queues here.
    pub(super) records: Records,
}

impl RouteEntry {
    /// Makes a route ready. What is known of its queue and counted under its name goes on.
    fn begin(
        config: config::Route,
        options: &Options,
        on: &Foundation,
        listed: &BTreeMap<String, Listed>,
        before: &RouteTable,
        table: &RouteTable,
    ) -> Result<Self, RouteTableError> {
        let (records, queue_name) = (&table.records, options.foreign.queue_name(&config));
        let computer = options.foreign.of_route(&config.name).and_then(|it| table.foreign.named(&it.name)).cloned();
        let path = queue_name.to_lowercase();
        let queue = on.store.queue(&path)?;
        let journal = match config.from.journal {
            Some(quota) => Some(Keep { queue: on.store.queue(&format!("{path};{JOURNAL}"))?, quota }),
            None => None,
        };
        let object = match listed.get(&path) {
            Some(Listed::At(at)) => {
                let known = before.of_path(&path).and_then(|entry| entry.object.clone());
                let known = known.filter(|object| object.path == *at);
                Some(known.unwrap_or_else(|| Arc::new(QueueObject::new(at.clone()))))
            }
            Some(Listed::List(_)) | None => None,
        };
        let namesake = before.by_name(&config.name);
        Ok(Self {
            handling: match config.mode {
                SecurityMode::Transparent => Handling::Transparent,
                SecurityMode::NonTransparent => Handling::NonTransparent {
                    opener: on.opener.clone(),
                    ciphers: ciphers(&config.from.ciphers),
                    resealer: config.reseal.clone().map(|reseal| Resealer::new(reseal, on.sealer.clone())),
                },
            },
            signatures: signatures(&config.from),
            trust: trust(&config)?,
            access: Live::new(access_lists(&config, listed.get(&path))),
            object,
            private_id: config
                .from
                .private_id
                .unwrap_or_else(|| private_id(FIRST_PRIVATE_ID + queue.number(), &path, records)),
            guid: config.from.guid_at(computer.as_ref().map_or(on.own, |computer| computer.guid)),
            clock_skew: on.clock_skew,
            replies: on.replies.clone(),
            counters: namesake.map(|entry| Arc::clone(&entry.counters)).unwrap_or_default(),
            journal,
            floor: before.floors.of(queue),
            pace: Pace::new(),
            decrypted: DecryptedBodies::default(),
            records: records.clone(),
            computer,
            queue_name,
            path,
            queue,
            options: options.route(&config.name),
            config,
        })
    }

    /// The names that senders can use besides the direct one, on the queue manager `own`: private queues have no public one.
    pub(super) fn format_names(&self, own: Guid) -> Vec<FormatName> {
        let (from, path) = (&self.config.from, self.path());
        let id = from.private_id.or_else(|| self.records.private_id_of(&path)).unwrap_or(self.private_id);
        let guid = from.guid.or_else(|| self.records.guid_of(&path)).unwrap_or(self.guid);
        let private = FormatName::Private { machine: self.queue_manager(own), id, suffix: None };
        let is_private = matches!(from.queue, QueuePath::Private { .. });
        let public = (!is_private).then_some(FormatName::Public { queue: guid, suffix: None });
        std::iter::once(private).chain(public).collect()
    }

    /// Its queue, as the store knows it.
    pub(super) fn path(&self) -> String {
        self.path.clone()
    }

    /// The GUID of the queue manager that has its queue; `own` is the bridge's.
    pub(super) fn queue_manager(&self, own: Guid) -> Guid {
        self.computer.as_ref().map_or(own, |computer| computer.current_guid(&self.records))
    }

    /// The name of that queue manager; `own` is the bridge's.
    fn machine<'a>(&'a self, own: &'a str) -> &'a str {
        self.computer.as_ref().map_or(own, |computer| &computer.config.name)
    }

    /// What [`Self::path`] begins with for a foreign computer; otherwise empty.
    pub(super) fn prefix(&self) -> &str {
        self.computer.as_ref().map_or("", |computer| &computer.prefix)
    }

    /// The name of a sub-queue of its queue, as the store knows it.
    pub(super) fn sub_queue(&self, name: &str) -> String {
        format!("{};{name}", self.path())
    }
}

/// What the directory says of who may send to a queue of ours.
#[derive(Clone, Debug)]
pub enum Listed {
    /// This, until the directory is read anew.
    List(AccessList),
    /// It has to be asked each time, by this name.
    At(PathName),
}

/// The route's security mode. A transparent route has nothing to open a body with: it can't be forgotten to pass it on as
/// it came.
#[derive(Clone, Debug)]
pub enum Handling {
    /// Bodies pass as they came.
    Transparent,
    /// Bodies are opened.
    NonTransparent {
        /// What opens them.
        opener: Opener,
        /// Which ones.
        ciphers: CipherPolicy,
        /// What encrypts them again, where the route asks for that.
        resealer: Option<Resealer>,
    },
}

/// The routes by every name that a sender can use.
#[derive(Clone, Debug, Default)]
pub struct RouteTable {
    entries: Vec<Arc<RouteEntry>>,
    by_name: HashMap<String, usize>,
    by_path: HashMap<String, usize>,
    /// By [`RouteEntry::prefix`] and number.
    by_private_id: HashMap<(String, u32), usize>,
    by_guid: HashMap<Guid, usize>,
    by_queue: HashMap<QueueId, usize>,
    foreign: Computers,
    floors: Floors,
    records: Records,
    source: Source,
}

/// What all routes stand on.
#[derive(Clone, Debug)]
pub struct Foundation {
    /// This queue manager.
    pub own: Guid,
    /// Forgiven when a sender's clock is judged.
    pub clock_skew: Duration,
    /// Where their queues are.
    pub store: Store,
    /// Where replies go.
    pub replies: Live<ReplyAddresses>,
    /// What opens bodies.
    pub opener: Opener,
    /// What encrypts them again.
    pub sealer: Sealer,
}

/// The routes contradict each other.
#[derive(Debug, thiserror::Error)]
pub enum RouteTableError {
    /// The store has no room for a queue.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The authorities that a route trusts can't be read.
    #[error("route {route}: from.trust: {why}")]
    Trust {
        /// The route.
        route: String,
        /// A sentence about a file.
        why: String,
    },
    /// Making them ready has come to no end.
    #[error("the routes could not be made ready: {0}; this is a defect, please report it")]
    Lost(String),
    /// Two queues would have one number.
    #[error(
        "route {second}: the private queue number {id:#x} belongs to route {first}; set from.private_id to a free one"
    )]
    PrivateId {
        /// The number.
        id: u32,
        /// Who has it.
        first: String,
        /// Who wants it.
        second: String,
    },
}

/// Private queue numbers that the configuration does not fix begin here: below are MSMQ's own queues, such as
/// `order_queue$` with 4.
pub const FIRST_PRIVATE_ID: u32 = 0x100;
/// In those of new queues whose number senders know as another one's, by a directory.
const ANOTHER_NUMBER: u32 = 0x4000_0000;

/// The number of a queue that the configuration gives none. `id` is the store's number for it.
pub(super) fn private_id(id: u32, path: &str, records: &Records) -> u32 {
    let is_another_ones = records.queue_of_private_id(prefix_of(path), id).is_some_and(|known| known != path);
    if is_another_ones { id | ANOTHER_NUMBER } else { id }
}

/// Asks for all new queues at once, so that they share their commits. [`RouteEntry::begin`] waits for each and reports a failure.
fn request_queues(routes: &[config::Route], options: &Options, store: &Store) {
    for route in routes {
        let path = options.foreign.queue_name(route).to_lowercase();
        drop(store.queue_when_made(&path));
        if route.from.journal.is_some() {
            drop(store.queue_when_made(&format!("{path};{JOURNAL}")));
        }
    }
}

impl RouteTable {
    /// Makes the routes ready: each gets its queue in the store and the numbers that its names need. Those that the
    /// configuration does not fix follow from the queue's number in the store and from our own identifier, and so
    /// stay what they are.
    ///
    /// What is as it was `before` stays the very same entry, unless it has to be `renewed`; and a queue that was there before
    /// keeps what is known of it. For those that stay, what the directory has `listed` is not in force before
    /// `RouteTable::list`.
    ///
    /// # Errors
    /// All that is wrong.
    pub fn build(
        routes: Vec<config::Route>,
        on: &Foundation,
        listed: &BTreeMap<String, Listed>,
        before: &Self,
        renewed: impl Fn(&config::Route) -> bool,
    ) -> Result<Self, Vec<RouteTableError>> {
        Self::build_with(routes, &Options::default(), on, listed, before, renewed)
    }

    /// [`Self::build`] with the options of the routes.
    pub(crate) fn build_with(
        routes: Vec<config::Route>,
        options: &Options,
        on: &Foundation,
        listed: &BTreeMap<String, Listed>,
        before: &Self,
        renewed: impl Fn(&config::Route) -> bool,
    ) -> Result<Self, Vec<RouteTableError>> {
        let records = if before.records.are_loaded() { Ok(before.records.clone()) } else { Records::load(&on.store) };
        let records = records.map_err(|error| vec![error.into()])?;
        let (floors, source) = (before.floors.clone(), before.source.clone());
        let foreign = Computers::new(&options.foreign, on.own, records.clone());
        let mut table = Self { foreign, floors, records, source, ..Self::default() };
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
        let number = (entry.prefix().to_owned(), entry.private_id);
        if let Some(&first) = self.by_private_id.get(&number) {
            let name_of = |index: usize| self.entries.get(index).map(|entry| entry.config.name.clone());
            return Err(RouteTableError::PrivateId {
                id: entry.private_id,
                first: name_of(first).unwrap_or_default(),
                second: entry.config.name.clone(),
            });
        }
        self.by_name.insert(entry.config.name.clone(), index);
        self.by_path.insert(entry.path(), index);
        self.by_private_id.insert(number, index);
        self.by_guid.insert(entry.guid, index);
        self.by_queue.insert(entry.queue, index);
        self.entries.push(entry);
        Ok(())
    }

    /// Lets in whom the routes and what the directory has `listed` let in, and nobody else. For the rest the directory is asked
    /// anew.
    pub(super) fn list(&self, listed: &BTreeMap<String, Listed>) {
        for entry in &self.entries {
            entry.access.replace(access_lists(&entry.config, listed.get(&entry.path)));
        }
        self.source.ask_anew(self);
    }

    /// What directories have had of the queues here.
    pub(super) const fn records(&self) -> &Records {
        &self.records
    }

    /// Where that is asked for.
    pub(super) const fn source(&self) -> &Source {
        &self.source
    }

    /// All routes, in the order of their names.
    pub fn entries(&self) -> &[Arc<RouteEntry>] {
        &self.entries
    }

    /// Whose turn it is with the queues.
    pub(super) const fn floors(&self) -> &Floors {
        &self.floors
    }

    /// The route of a queue that is named by its path on this machine, in any case.
    pub fn by_path(&self, path: &QueuePath) -> Option<&Arc<RouteEntry>> {
        self.entries.get(*self.by_path.get(&path.to_string().to_lowercase())?)
    }

    /// The route of `PRIVATE=own\id`. What a route or the store gives counts before what a directory has or had.
    pub fn by_private_id(&self, id: u32) -> Option<&Arc<RouteEntry>> {
        self.by_number("", id)
    }

    /// The same on the computer with this prefix.
    pub(super) fn by_number(&self, prefix: &str, id: u32) -> Option<&Arc<RouteEntry>> {
        self.numbered(prefix, id).or_else(|| self.of_path(&self.records.queue_of_private_id(prefix, id)?))
    }

    pub(super) const fn foreign(&self) -> &Computers {
        &self.foreign
    }

    /// The name in the store of the queue that a direct name means, if it is for this bridge.
    pub(super) fn path_of(&self, name: &DirectName) -> String {
        let prefix = self.foreign.of_direct(name).map_or("", |computer| &computer.prefix);
        format!("{prefix}{}", name.queue).to_lowercase()
    }

    /// The route to which itself or the store gives this number.
    pub(super) fn numbered(&self, prefix: &str, id: u32) -> Option<&Arc<RouteEntry>> {
        self.entries.get(*self.by_private_id.get(&(prefix.to_owned(), id))?)
    }

    /// The route of `PUBLIC=guid`, the same way.
    pub fn by_guid(&self, guid: Guid) -> Option<&Arc<RouteEntry>> {
        let given = self.by_guid.get(&guid).and_then(|index| self.entries.get(*index));
        given.or_else(|| self.of_path(&self.records.queue_of_guid(guid)?))
    }

    /// The route of this name.
    pub(super) fn by_name(&self, name: &str) -> Option<&Arc<RouteEntry>> {
        self.entries.get(*self.by_name.get(name)?)
    }

    /// The route of a queue of the store.
    pub(super) fn by_queue(&self, queue: QueueId) -> Option<&Arc<RouteEntry>> {
        self.entries.get(*self.by_queue.get(&queue)?)
    }

    /// The route of a queue by its name in the store.
    pub(super) fn of_path(&self, path: &str) -> Option<&Arc<RouteEntry>> {
        self.entries.get(*self.by_path.get(path)?)
    }

    /// Why nobody can say now whether `PUBLIC=guid` is a queue of this machine; `None` when it is known.
    pub(super) fn undecided(&self, guid: Guid) -> Option<String> {
        let open = self.entries.iter().filter(|entry| entry.config.from.guid.is_none());
        let mut objects = open.filter_map(|entry| entry.object.as_ref());
        let (path, why) = objects.find_map(|object| Some((&object.path, object.silence()?)))?;
        Some(format!("PUBLIC={guid:X} may be queue {path}, and the directory has not said so yet: {why}"))
    }

    /// The queue that the directory has as `PUBLIC=guid`, and that is another one here; nobody is asked for that.
    pub fn registered_as(&self, guid: Guid) -> Option<&PathName> {
        let objects = self.entries.iter().filter_map(|entry| entry.object.as_ref());
        objects.filter(|object| object.other_guid() == Some(guid)).map(|object| &object.path).next()
    }

    /// The queue whose name comes nearest, when one comes near.
    pub fn nearest(&self, path: &QueuePath) -> Option<String> {
        self.nearest_to(&path.to_string().to_lowercase())
    }

    /// The same for a name in the store.
    pub(super) fn nearest_to(&self, wanted: &str) -> Option<String> {
        // The most likely mistake of all.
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

/// Who may send by a route, and by what the directory has listed.
fn access_lists(config: &config::Route, listed: Option<&Listed>) -> Vec<(SendersList, AccessList)> {
    let of_route = config.from.senders.access_list().map(|list| (SendersList::Route, list));
    let of_directory = match listed {
        Some(Listed::List(list)) => Some((SendersList::Directory, list.clone())),
        Some(Listed::At(_)) | None => None,
    };
    of_route.into_iter().chain(of_directory).collect()
}

/// What the directory says of who may send to the queues of these routes of the queue manager `name`, by their paths in lower
/// case. One that is kept elsewhere is not asked now: it need not be there when the bridge starts, and says something else
/// tomorrow.
pub(super) async fn listed_access(
    routes: &[config::Route],
    options: &Options,
    name: &str,
    directory: Option<&dyn Directory>,
) -> Result<BTreeMap<String, Listed>, Unavailable> {
    let mut listed = BTreeMap::new();
    let Some(directory) = directory else { return Ok(listed) };
    for route in routes.iter().filter(|route| route.from.in_directory) {
        let identity = options.foreign.queue_name(route).to_lowercase();
        let machine = options.foreign.machine_of(&route.name, name).to_owned();
        let path = PathName { machine, queue: route.from.queue.clone() };
        if directory.is_kept_elsewhere() {
            // Private queues are in none of those.
            if !path.is_private() {
                listed.insert(identity, Listed::At(path));
            }
            continue;
        }
        let Some(access) = directory.queue_by_path(&path).await?.and_then(|entry| entry.access.clone()) else {
            continue;
        };
        listed.insert(identity, Listed::List(access));
    }
    Ok(listed)
}

/// Whether a queue of this path can be sent to from outside: journals and sub-queues can't.
pub(super) const fn is_destination(path: &QueuePath) -> bool {
    !matches!(
        path,
        QueuePath::System(_)
            | QueuePath::Private { suffix: Some(QueueSuffix::Journal | QueueSuffix::SubQueue(_)), .. }
            | QueuePath::Public { suffix: Some(QueueSuffix::Journal | QueueSuffix::SubQueue(_)), .. }
    )
}
