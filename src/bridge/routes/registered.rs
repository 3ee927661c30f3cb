//! Tracks the directory's entries for local queues: their GUIDs and numbers, access lists and security requirements.

mod records;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::FutureExt;
use msmq::net::{Clock, Stop};
use msmq::wire::Guid;
use parking_lot::Mutex;
use tokio::sync::Notify;

pub(super) use self::records::DirectoryQueueIds;
pub(in crate::bridge) use self::records::QueueIdRecords;
use self::records::shown_as;
use super::foreign::ForeignComputerTable;
use super::{RouteEntry, RouteTable};
use crate::bridge::services::live::Reloadable;
use crate::directory::{
    Answer, CacheMode, Directory, PathName, Queue, RegistrationStatus, Unavailable, optional_machine,
};

/// The object of a route's public queue in an external directory, such as Active Directory.
#[derive(Debug)]
pub(crate) struct QueueObject {
    /// The path name under which it is looked up.
    pub path: PathName,
    known: Mutex<LookupState>,
}

#[derive(Debug)]
struct LookupState {
    /// The latest lookup result: whether it matches the route, and the queue's GUID.
    last: Option<(RegistrationStatus, Option<Guid>)>,
    /// The object in that result.
    queue: Option<Arc<Queue>>,
    /// Whether the directory has ever returned the object.
    was_shown: bool,
    /// Why there is no answer since startup or the last refresh; `None` if the directory has answered.
    pending_reason: Option<String>,
}

const LOOKUP_PENDING: &str = "the lookup is in progress";

impl QueueObject {
    pub(crate) fn new(path: PathName) -> Self {
        let known =
            LookupState { last: None, queue: None, was_shown: false, pending_reason: Some(LOOKUP_PENDING.to_owned()) };
        Self { path, known: Mutex::new(known) }
    }

    /// Records a lookup result, and warns if the object has just become missing or inconsistent with the route.
    fn note(&self, route: &RouteEntry, answer: Answer<Queue>, directory: &dyn Directory) -> Answer<Queue> {
        let mut known = self.known.lock();
        let found = answer.inspect_err(|unavailable| known.pending_reason = Some(unavailable.to_string()))?;
        known.pending_reason = None;
        known.queue.clone_from(&found);
        let guid = found.as_ref().and_then(|queue| queue.guid);
        let fixed = route.config.from.guid;
        // Without a configured GUID, the queue uses the directory's.
        let ours = fixed.or(guid).unwrap_or(route.guid);
        let standing = RegistrationStatus::of_queue(found.as_deref(), ours);
        if known.last != Some((standing, guid)) {
            let queue = route.path();
            let shown_as = self.shown_as(directory);
            if found.is_some() {
                let guid = guid.filter(|_| fixed.is_none());
                route.records.learn(&queue, DirectoryQueueIds { shown_as: &shown_as, guid, private_id: None });
                known.was_shown = true;
            } else {
                known.was_shown |= route.records.was_shown(&queue, &shown_as);
            }
            let before = known.last.replace((standing, guid));
            if before.map(|(standing, _)| standing) != Some(standing) {
                self.warn(&route.config.name, standing, known.was_shown, ours);
            }
        }
        match found {
            None if known.was_shown => Err(self.hidden()),
            found => Ok(found),
        }
    }

    /// Returns whether this is the first answer, or differs from the last.
    fn is_news(&self, answer: &Answer<Queue>) -> bool {
        let known = self.known.lock();
        answer.as_ref().is_ok_and(|found| known.last.is_none() || known.queue != *found)
    }

    /// Describes what the object demands of a message, according to the last answer.
    pub(super) fn demands(&self) -> Option<String> {
        let known = self.known.lock();
        let describe = |queue: &Arc<Queue>| {
            let access = queue.access.as_ref().map_or_default(ToString::to_string);
            format!("{access}; {:?}; {:?}", queue.authenticate, queue.privacy)
        };
        known.last.map(|_| known.queue.as_ref().map_or_default(describe))
    }

    fn shown_as(&self, directory: &dyn Directory) -> String {
        shown_as(&self.path.identity(), &directory.name())
    }

    fn warn(&self, route: &str, standing: RegistrationStatus, was_shown: bool, ours: Guid) {
        let Some(complaint) = standing.complaint_of_queue(&self.path, ours) else { return };
        match standing {
            RegistrationStatus::Missing if was_shown => tracing::warn!(
                event = "queue_not_in_directory", route = %route, queue = %self.path, reason = %self.hidden().reason,
                "the directory no longer returns the object of a public queue; messages for it stay with their \
                 senders"
            ),
            RegistrationStatus::Missing => tracing::warn!(
                event = "queue_not_in_directory", route = %route, queue = %self.path, reason = %complaint,
                "a public queue has no object in the directory, so no directory access list applies to it"
            ),
            RegistrationStatus::Agrees | RegistrationStatus::Differs(_) => tracing::warn!(
                event = "guid_differs", route = %route, queue = %self.path, reason = %complaint,
                "the directory lists a different GUID for a queue than its route uses -> do what the field \"reason\" says"
            ),
        }
    }

    /// Returns the error for an object that has disappeared. Deletion, a revoked read permission and replication lag
    /// look the same, so the queue must not open up to senders that its access list denied.
    fn hidden(&self) -> Unavailable {
        Unavailable {
            reason: format!(
                "the object of queue {} was visible before and is now missing: give the [directory] account \
                 permission to read it, or recreate it with mqbridge directory register; if it was deleted on \
                 purpose, set in_directory = false in [from] of the route, so that only from.senders applies",
                self.path
            ),
        }
    }

    /// Marks the last answer as stale until the next lookup.
    fn refresh_lookup(&self) {
        self.known.lock().pending_reason = Some(LOOKUP_PENDING.to_owned());
    }

    /// Returns the reason if the queue's GUID in the directory is not known yet.
    pub(crate) fn pending_reason(&self) -> Option<String> {
        self.known.lock().pending_reason.clone()
    }

    /// Returns the directory's GUID for the queue if it differs from the configured one. Uses the last answer only.
    pub(crate) fn other_guid(&self) -> Option<Guid> {
        match self.known.lock().last {
            Some((RegistrationStatus::Differs(guid), _)) => Some(guid),
            _ => None,
        }
    }
}

impl RouteEntry {
    /// Looks up the route's queue in an external directory; `None` if it was never listed.
    pub(crate) async fn ask(&self, directory: &dyn Directory, mode: CacheMode, clock: Clock) -> Answer<Queue> {
        let Some(object) = &self.object else { return Ok(None) };
        let answer = directory.queue_by_path(&object.path, mode).await;
        let is_registered = || self.records.has_any_of(&directory.name());
        let answer = match answer {
            // A bridge that is not registered does not wait for every domain of the forest to confirm that.
            Err(_) if !is_registered() && directory.lacks_machine(&object.path.machine).await => Ok(None),
            answer => answer,
        };
        let is_news = object.is_news(&answer);
        let found = object.note(self, answer, directory);
        if let Some(store) = self.records.store().filter(|_| is_news) {
            self.record_access_lists(store, clock.unix_now());
        }
        self.records.save().await;
        found
    }
}

/// The directory from which the entries of local queues are refreshed. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct DirectoryRefresh(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    /// The directory and the queue manager's name; set when the bridge starts.
    asked: OnceLock<(Arc<dyn Directory>, String)>,
    /// The routes whose queues are looked up.
    routes: Mutex<Vec<Arc<RouteEntry>>>,
    computers: Mutex<ForeignComputerTable>,
    is_to_ask: Notify,
}

impl DirectoryRefresh {
    /// Refreshes the entries of these routes' queues: at once from a file directory, in the background from an external
    /// one.
    pub(crate) fn refresh_lookup(&self, routes: &RouteTable) {
        let Some((directory, name)) = self.0.asked.get() else { return };
        if !directory.is_kept_elsewhere() {
            return take_over(routes, directory.as_ref(), name, |route| route.config.from.private_id.is_some());
        }
        for object in routes.entries().iter().filter_map(|route| route.object.as_ref()) {
            object.refresh_lookup();
        }
        *self.0.routes.lock() = routes.entries().to_vec();
        *self.0.computers.lock() = routes.foreign().clone();
        self.0.is_to_ask.notify_one();
    }

    fn routes(&self) -> Vec<Arc<RouteEntry>> {
        self.0.routes.lock().clone()
    }
}

/// Adopts the queue GUIDs and numbers from an in-memory directory, except where they are fixed by the route.
pub(crate) fn take_over(
    routes: &RouteTable,
    directory: &dyn Directory,
    name: &str,
    is_fixed: impl Fn(&RouteEntry) -> bool,
) {
    routes.foreign().learn_guids(directory).now_or_never();
    for route in routes.entries().iter().filter(|route| route.config.from.in_directory) {
        let from = &route.config.from;
        let path = PathName { machine: route.machine(name).to_owned(), queue: from.queue.clone() };
        let Some(Ok(Some(queue))) = directory.queue_by_path(&path, CacheMode::Cached).now_or_never() else { continue };
        let private_id = queue.private_id.filter(|_| !is_fixed(route));
        // A configured or store-assigned number keeps its queue, because senders may already use it.
        let other =
            private_id.and_then(|id| routes.numbered(route.prefix(), id)).filter(|other| !Arc::ptr_eq(other, route));
        if let (Some(id), Some(other)) = (private_id, other) {
            let reason = format!(
                "private queue number {id} already belongs to route {}; give one of the two queues another \
                     private_id",
                other.config.name
            );
            tracing::warn!(
                event = "number_taken", route = %route.config.name, queue = %path, reason = %reason,
                "the directory assigns a private queue a number that another queue already has"
            );
            route.records.release(route.prefix(), id);
        }
        let shown = DirectoryQueueIds {
            shown_as: &shown_as(&path.identity(), &directory.name()),
            guid: queue.guid.filter(|_| from.guid.is_none()),
            private_id: private_id.filter(|_| other.is_none()),
        };
        route.records.learn(&route.path(), shown);
    }
    // The write runs without being awaited. If it is lost, the values are read from the directory again.
    drop(routes.records().save());
}

/// Background task that periodically looks up the bridge's own objects in an external directory.
pub(crate) struct DirectoryPoller {
    directory: Arc<dyn Directory>,
    source: DirectoryRefresh,
    records: QueueIdRecords,
    name: String,
    guid: Guid,
    clock: Clock,
}

/// Interval between lookups. Most are answered from the directory cache.
const POLL_INTERVAL: Duration = Duration::from_mins(1);
/// Retry interval while the directory is unavailable; messages for unknown GUIDs are held meanwhile.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

impl DirectoryPoller {
    /// Connects the routes to the directory, and returns the task for the queue manager `name` and its routes. Returns
    /// `None` without an external directory: a file is read at once and on each reload.
    pub(crate) fn of(
        directory: Option<Arc<dyn Directory>>,
        routes: &Reloadable<RouteTable>,
        name: &str,
        guid: Guid,
        clock: Clock,
    ) -> Option<Self> {
        let directory = directory?;
        let (table, name) = (routes.now(), name.to_owned());
        let source = table.source().clone();
        // Cannot be set already, because the route table belongs to one bridge.
        let _ = source.0.asked.set((Arc::clone(&directory), name.clone()));
        source.refresh_lookup(&table);
        directory.is_kept_elsewhere().then(|| Self {
            directory,
            source,
            records: table.records().clone(),
            name,
            guid,
            clock,
        })
    }

    pub(crate) async fn run(self, mut stop: Stop) {
        let look = async {
            let mut manager = RegistrationStatus::Agrees;
            loop {
                let pause = if self.look(&mut manager).await { POLL_INTERVAL } else { RETRY_INTERVAL };
                tokio::select! {
                    () = self.clock.sleep(pause) => {}
                    () = self.source.0.is_to_ask.notified() => {}
                }
            }
        };
        tokio::select! {
            () = look => {}
            () = stop.requested() => {}
        }
    }

    /// Looks up all objects once. Returns whether the directory answered every query.
    async fn look(&self, before: &mut RegistrationStatus) -> bool {
        if let Ok(machine) = optional_machine(self.directory.as_ref(), &self.name).await {
            if machine.is_some() {
                self.records.learn_registration(&shown_as(&self.name, &self.directory.name()));
                self.records.save().await;
            }
            let standing = RegistrationStatus::of_manager(machine.as_deref(), self.guid);
            let complaint = standing.complaint_of_manager(&self.name, self.guid);
            if let Some(reason) = complaint.filter(|_| standing != *before) {
                tracing::warn!(
                    event = "guid_differs", reason = %reason,
                    "the directory lists a different GUID for this bridge, so messages from senders that look it up \
                     fail -> restore the bridge's state directory if it was lost, and otherwise do what the field \
                     \"reason\" says"
                );
            }
            *before = standing;
        }
        let computers = self.source.0.computers.lock().clone();
        let knows_computers = computers.learn_guids(self.directory.as_ref()).await;
        let routes = self.source.routes();
        for route in &routes {
            // Problems are logged when the answer is recorded.
            let _ = route.ask(self.directory.as_ref(), CacheMode::Cached, self.clock).await;
        }
        knows_computers
            && !routes.iter().filter_map(|route| route.object.as_ref()).any(|object| object.pending_reason().is_some())
    }
}
