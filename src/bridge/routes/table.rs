//! The route table, which maps every name of a queue to its route.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use msmq::wire::{DirectName, FormatName, Guid, Protocol, QueuePath};

use super::foreign::{ForeignComputerTable, prefix_of};
use super::policies::{DirectoryAccess, access_lists};
use super::registered::{DirectoryRefresh, QueueIdRecords};
use super::{RouteEntry, RouteServices};
use crate::bridge::services::queue_names::JOURNAL;
use crate::bridge::services::reader_lock::ReaderLocks;
use crate::config::names::queue_name::folded;
use crate::config::{self};
use crate::directory::PathName;
use crate::store::{QueueId, Store, StoreError};

/// The routes, indexed by every name that a sender can use.
#[derive(Clone, Debug, Default)]
pub(crate) struct RouteTable {
    entries: Vec<Arc<RouteEntry>>,
    by_name: HashMap<String, usize>,
    by_path: HashMap<String, usize>,
    /// The keys of `by_path`, by their [`folded`] form.
    stored_paths: HashMap<String, String>,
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

/// Requests all new queues at once, so that they share commits. [`RouteEntry::new`] waits for each and reports
/// failures.
fn request_queues(routes: &[config::Route], store: &Store) {
    for route in routes {
        let path = route.queue_name().to_lowercase();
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
    pub(crate) fn build(
        config: &config::Config,
        services: &RouteServices,
        listed: &BTreeMap<String, DirectoryAccess>,
        before: &Self,
        renewed: impl Fn(&config::Route) -> bool,
    ) -> Result<Self, Vec<RouteTableError>> {
        let records = if before.records.are_loaded() {
            Ok(before.records.clone())
        } else {
            QueueIdRecords::load(&services.store)
        };
        let records = records.map_err(|error| vec![error.into()])?;
        let (reader_locks, source) = (before.reader_locks.clone(), before.source.clone());
        let foreign = ForeignComputerTable::new(&config.foreign, services.own, records.clone());
        let mut table = Self { foreign, reader_locks, records, source, ..Self::default() };
        let mut errors = Vec::new();
        request_queues(&config.routes, &services.store);
        for route in &config.routes {
            let same = before.by_name(&route.name).filter(|entry| {
                entry.config == *route
                    && entry.computer.as_ref().map(|computer| &computer.config)
                        == route.from.computer.as_ref().and_then(|name| config.foreign.get(name))
                    && !renewed(route)
            });
            let entry = match same {
                Some(entry) => Ok(Arc::clone(entry)),
                None => RouteEntry::new(route.clone(), services, listed, before, &table).map(Arc::new),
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
        self.stored_paths.insert(folded(&entry.path()), entry.path());
        self.by_private_id.insert(number, index);
        self.by_guid.insert(entry.guid, index);
        if entry.config.to.routing_key.is_reply_to() {
            self.for_replies.entry(entry.config.to.connector.clone()).or_insert(index);
        }
        Ok(())
    }

    /// Replaces each route's access lists with those from its configuration and `listed`, and refreshes the entries
    /// from an external directory.
    pub(in crate::bridge) fn list(&self, listed: &BTreeMap<String, DirectoryAccess>) {
        for entry in &self.entries {
            entry.access.replace(access_lists(&entry.config, listed.get(&entry.path)));
        }
        self.source.refresh_lookup(self);
    }

    /// Returns the queue GUIDs and numbers learned from directories.
    pub(in crate::bridge) const fn records(&self) -> &QueueIdRecords {
        &self.records
    }

    /// Returns the directory source from which queue GUIDs and numbers are learned.
    pub(in crate::bridge) const fn source(&self) -> &DirectoryRefresh {
        &self.source
    }

    /// Returns all routes, sorted by name.
    pub(crate) fn entries(&self) -> &[Arc<RouteEntry>] {
        &self.entries
    }

    /// Returns the reader locks of the queues.
    pub(in crate::bridge) const fn reader_locks(&self) -> &ReaderLocks {
        &self.reader_locks
    }

    /// Returns the route of a local queue path, ignoring case.
    pub(crate) fn by_path(&self, path: &QueuePath) -> Option<&Arc<RouteEntry>> {
        self.entries.get(*self.by_path.get(&self.stored_path(&path.to_string()))?)
    }

    /// Returns the route of `PRIVATE=own\id`. Configured and store-assigned numbers take precedence over those from a
    /// directory.
    pub(crate) fn by_private_id(&self, id: u32) -> Option<&Arc<RouteEntry>> {
        self.by_number("", id)
    }

    /// Returns the route of a private queue number on the computer with this prefix.
    pub(in crate::bridge) fn by_number(&self, prefix: &str, id: u32) -> Option<&Arc<RouteEntry>> {
        self.numbered(prefix, id).or_else(|| self.of_path(&self.records.queue_of_private_id(prefix, id)?))
    }

    pub(in crate::bridge) const fn foreign(&self) -> &ForeignComputerTable {
        &self.foreign
    }

    /// Returns the store's name for the queue of a direct name, assuming that it is addressed to this bridge.
    pub(in crate::bridge) fn path_of(&self, name: &DirectName) -> String {
        let prefix = self.foreign.of_direct(name).map_or("", |computer| &computer.prefix);
        self.stored_path(&format!("{prefix}{}", name.queue))
    }

    /// Returns the store's name for any spelling of a path.
    pub(in crate::bridge) fn stored_path(&self, path: &str) -> String {
        let lower = path.to_lowercase();
        if lower.is_ascii() || self.by_path.contains_key(&lower) {
            return lower;
        }
        let (whole, suffix) = lower.split_at(lower.find(';').unwrap_or(lower.len()));
        self.stored_paths.get(&folded(&whole)).map_or(whole, String::as_str).to_owned() + suffix
    }

    /// Returns the route that a sender reaches by a direct name, assuming that it is addressed to this bridge.
    pub(in crate::bridge) fn by_direct(&self, name: &DirectName) -> Option<&Arc<RouteEntry>> {
        self.entries.get(*self.by_path.get(&self.path_of(name))?)
    }

    /// Returns the route with this configured or store-assigned number, ignoring directories.
    pub(in crate::bridge) fn numbered(&self, prefix: &str, id: u32) -> Option<&Arc<RouteEntry>> {
        self.entries.get(*self.by_private_id.get(&(prefix.to_owned(), id))?)
    }

    /// Returns the route of `PUBLIC=guid`. Configured and derived GUIDs take precedence over those from a directory.
    pub(crate) fn by_guid(&self, guid: Guid) -> Option<&Arc<RouteEntry>> {
        let given = self.by_guid.get(&guid).and_then(|index| self.entries.get(*index));
        given.or_else(|| self.of_path(&self.records.queue_of_guid(guid)?))
    }

    /// Returns the route with this name.
    pub(in crate::bridge) fn by_name(&self, name: &str) -> Option<&Arc<RouteEntry>> {
        self.entries.get(*self.by_name.get(name)?)
    }

    /// Returns the queue whose route publishes replies to their requesters on this connector. `own` is the bridge's name.
    pub(super) fn reply_queue(&self, connector: &str, own: &str) -> Option<FormatName> {
        let route = self.entries.get(*self.for_replies.get(connector)?)?;
        let (address, queue) = (route.machine(own).to_owned(), route.config.from.queue.clone());
        Some(FormatName::Direct(DirectName { protocol: Protocol::Os, address, queue }))
    }

    /// Returns the route of a queue ID in the store.
    pub(in crate::bridge) fn by_queue(&self, queue: QueueId) -> Option<&Arc<RouteEntry>> {
        self.entries.get(*self.by_queue.get(&queue)?)
    }

    /// Returns the route of a queue name in the store. For a name from a sender, use [`Self::by_direct`].
    pub(in crate::bridge) fn of_path(&self, path: &str) -> Option<&Arc<RouteEntry>> {
        let exact = self.by_path.get(path).or_else(|| self.pulling.get(path));
        self.entries.get(*exact.or_else(|| self.by_path.get(self.stored_paths.get(&folded(&path))?))?)
    }

    /// Returns the reason if it cannot be determined yet whether `PUBLIC=guid` is a local queue.
    pub(in crate::bridge) fn undecided(&self, guid: Guid) -> Option<String> {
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
    pub(crate) fn registered_as(&self, guid: Guid) -> Option<&PathName> {
        let objects = self.entries.iter().filter_map(|entry| entry.object.as_ref());
        objects.filter(|object| object.other_guid() == Some(guid)).map(|object| &object.path).next()
    }

    /// Like [`Self::nearest`], for a queue name in the store.
    pub(in crate::bridge) fn nearest_to(&self, wanted: &str) -> Option<String> {
        // The most common mistake is to omit `private$\`.
        let (prefix, queue) = wanted.split_at(prefix_of(wanted).len());
        let private = format!("{prefix}private$\\{queue}");
        if self.by_path.contains_key(&private) {
            return Some(private);
        }
        let close = |name: &String| strsim::damerau_levenshtein(wanted, name);
        let name = self.by_path.keys().min_by_key(|name| close(name))?;
        // What all names have in common is no sign of a typing error.
        let own = wanted.rsplit('\\').next().unwrap_or(wanted).chars().count();
        (close(name) <= (own / 5).clamp(1, 2)).then(|| name.clone())
    }
}
