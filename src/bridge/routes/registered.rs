//! What the directory has of the queues here: the numbers that senders find there, who may send, and which messages.

mod records;

use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::Notify;

use super::foreign::Computers;
use super::{RouteEntry, RouteTable};
use crate::bridge::services::live::Live;
use crate::directory::{Answer, Directory, PathName, Queue, Standing, Unavailable};
use crate::mqqb::wire::Guid;
use crate::net::{Clock, Stop};

pub(in crate::bridge) use self::records::Records;
pub(super) use self::records::Shown;

/// The object of a route's public queue in a directory that is kept elsewhere.
#[derive(Debug)]
pub struct QueueObject {
    /// By what it is asked for.
    pub path: PathName,
    known: Mutex<Known>,
}

#[derive(Debug)]
struct Known {
    /// What the directory said last: how it stands, and its identifier.
    last: Option<(Standing, Option<Guid>)>,
    /// Whether the directory has ever shown it.
    was_shown: bool,
    /// Why the directory has said nothing since the bridge began or was told to ask anew; `None` when it has.
    silence: Option<String>,
}

const BEING_ASKED: &str = "it is being asked";

impl QueueObject {
    pub(crate) fn new(path: PathName) -> Self {
        let known = Known { last: None, was_shown: false, silence: Some(BEING_ASKED.to_owned()) };
        Self { path, known: Mutex::new(known) }
    }

    /// Takes what the directory called `directory` says of it. Warns when that is not as it should be and was not so before.
    fn note(&self, route: &RouteEntry, answer: Answer<Queue>, directory: &dyn Directory) -> Answer<Queue> {
        let mut known = self.known();
        let found = answer.inspect_err(|unavailable| known.silence = Some(unavailable.to_string()))?;
        known.silence = None;
        let guid = found.as_ref().and_then(|queue| queue.guid);
        let fixed = route.config.from.guid;
        // Without one in the route the queue goes by the directory's.
        let ours = fixed.or(guid).unwrap_or(route.guid);
        let standing = Standing::of_queue(found.as_deref(), ours);
        if known.last != Some((standing, guid)) {
            let (queue, shown_as) = (route.path(), format!("{} in {}", self.path.identity(), directory.name()));
            if found.is_some() {
                let guid = guid.filter(|_| fixed.is_none());
                route.records.learn(&queue, Shown { shown_as: &shown_as, guid, private_id: None });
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

    fn warn(&self, route: &str, standing: Standing, was_shown: bool, ours: Guid) {
        let Some(complaint) = standing.complaint_of_queue(&self.path, ours) else { return };
        match standing {
            Standing::Missing if was_shown => tracing::warn!(
                event = "queue_not_in_directory", route = %route, queue = %self.path, reason = %self.hidden().reason,
                "the directory shows the object of a public queue no more; what is sent to it stays with its senders"
            ),
            Standing::Missing => tracing::warn!(
                event = "queue_not_in_directory", route = %route, queue = %self.path, reason = %complaint,
                "the directory says nothing of who may send to a public queue"
            ),
            Standing::Agrees | Standing::Differs(_) => tracing::warn!(
                event = "guid_differs", route = %route, queue = %self.path, reason = %complaint,
                "the directory has a queue under another identifier"
            ),
        }
    }

    /// That the directory has shown it and does not show it now. Whether somebody has deleted it, or has taken the right to read
    /// it, or another domain controller does not have it yet, looks the same: that lets nobody in whom its list has kept out.
    fn hidden(&self) -> Unavailable {
        Unavailable {
            reason: format!(
                "it has shown an object of queue {} and shows none now: give the login of [directory] the right to read it, or make \
                 it again with mqbridge directory register; if it was deleted for good, write in_directory = false into [from] of \
                 the route, and its senders alone decide",
                self.path
            ),
        }
    }

    /// What it said before the bridge was told to ask anew may have changed.
    fn ask_anew(&self) {
        self.known().silence = Some(BEING_ASKED.to_owned());
    }

    /// Why nobody can say now by which identifier the directory has it.
    pub(crate) fn silence(&self) -> Option<String> {
        self.known().silence.clone()
    }

    /// The identifier under which the directory has it, when the route fixes another one; nobody is asked for that.
    pub(crate) fn other_guid(&self) -> Option<Guid> {
        match self.known().last {
            Some((Standing::Differs(guid), _)) => Some(guid),
            _ => None,
        }
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl RouteEntry {
    /// What a directory that is kept elsewhere has of its queue; `None` when it never had anything. `is_anew` is for whoever is
    /// about to refuse a message by it.
    pub(crate) async fn ask(&self, directory: &dyn Directory, is_anew: bool) -> Answer<Queue> {
        let Some(object) = &self.object else { return Ok(None) };
        let answer = if is_anew {
            directory.queue_by_path_anew(&object.path).await
        } else {
            directory.queue_by_path(&object.path).await
        };
        let found = object.note(self, answer, directory);
        self.records.save().await;
        found
    }
}

/// Where it is asked what there is of the queues here. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Source(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    /// The directory and the name of the queue manager, once the bridge runs.
    asked: OnceLock<(Arc<dyn Directory>, String)>,
    /// Whose queues they are.
    routes: Mutex<Vec<Arc<RouteEntry>>>,
    computers: Mutex<Computers>,
    is_to_ask: Notify,
}

impl Source {
    /// Has the directory asked anew for the queues of these routes. One that is ours alone answers at once.
    pub(crate) fn ask_anew(&self, routes: &RouteTable) {
        let Some((directory, name)) = self.0.asked.get() else { return };
        if !directory.is_kept_elsewhere() {
            return take_over(routes, directory.as_ref(), name, |route| route.config.from.private_id.is_some());
        }
        for object in routes.entries().iter().filter_map(|route| route.object.as_ref()) {
            object.ask_anew();
        }
        *self.0.routes.lock().unwrap_or_else(PoisonError::into_inner) = routes.entries().to_vec();
        *self.0.computers.lock().unwrap_or_else(PoisonError::into_inner) = routes.foreign().clone();
        self.0.is_to_ask.notify_one();
    }

    fn routes(&self) -> Vec<Arc<RouteEntry>> {
        self.0.routes.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

/// Takes over the numbers that a directory in memory has for the queues of these routes, but for those whose number is fixed.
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
        let Some(Ok(Some(queue))) = directory.queue_by_path(&path).now_or_never() else { continue };
        let private_id = queue.private_id.filter(|_| !is_fixed(route));
        // It stays with whom a route or the store gives it: senders may use it.
        let other =
            private_id.and_then(|id| routes.numbered(route.prefix(), id)).filter(|other| !Arc::ptr_eq(other, route));
        if let (Some(id), Some(other)) = (private_id, other) {
            let reason =
                format!("{id} is the number of route {} here: give one of them another private_id", other.config.name);
            tracing::warn!(
                event = "number_taken", route = %route.config.name, queue = %path, reason = %reason,
                "the directory has a private queue under the number of another one"
            );
            route.records.release(route.prefix(), id);
        }
        let shown = Shown {
            shown_as: &format!("{} in {}", path.identity(), directory.name()),
            guid: queue.guid.filter(|_| from.guid.is_none()),
            private_id: private_id.filter(|_| other.is_none()),
        };
        route.records.learn(&route.path(), shown);
    }
    // It is written all the same, and read anew with the directory.
    drop(routes.records().save());
}

/// Looks now and then at what a directory that is kept elsewhere has of ours. Nobody waits for that.
pub(crate) struct OwnObjects {
    directory: Arc<dyn Directory>,
    source: Source,
    name: String,
    guid: Guid,
    clock: Clock,
}

/// Between two looks. The directory's cache answers most of them.
const EVERY: Duration = Duration::from_mins(1);
/// The same while the directory can't be asked, and what is sent to identifiers that nobody knows waits for it.
const WHILE_AWAY: Duration = Duration::from_secs(5);

impl OwnObjects {
    /// Those of the queue manager `name` and of the routes. What a directory that is ours alone has of them is known at once,
    /// and when it is read anew.
    pub(crate) fn of(
        directory: Option<Arc<dyn Directory>>,
        routes: &Live<RouteTable>,
        name: &str,
        guid: Guid,
        clock: Clock,
    ) -> Option<Self> {
        let directory = directory?;
        let (table, name) = (routes.now(), name.to_owned());
        let source = table.source().clone();
        // Nobody else has set it: these are the routes of one bridge.
        let _ = source.0.asked.set((Arc::clone(&directory), name.clone()));
        source.ask_anew(&table);
        directory.is_kept_elsewhere().then(|| Self { directory, source, name, guid, clock })
    }

    pub(crate) async fn run(self, mut stop: Stop) {
        let look = async {
            let mut manager = Standing::Agrees;
            loop {
                let pause = if self.look(&mut manager).await { EVERY } else { WHILE_AWAY };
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

    /// What the directory can't say now it is asked the next time. Gives whether it has said everything.
    async fn look(&self, before: &mut Standing) -> bool {
        if let Ok(machine) = self.directory.machine_by_name(&self.name).await {
            let standing = Standing::of_manager(machine.as_deref(), self.guid);
            let complaint = standing.complaint_of_manager(&self.name, self.guid);
            if let Some(reason) = complaint.filter(|_| standing != *before) {
                tracing::warn!(
                    event = "guid_differs", reason = %reason,
                    "the directory has this queue manager under another identifier"
                );
            }
            *before = standing;
        }
        let computers = self.source.0.computers.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let knows_computers = computers.learn_guids(self.directory.as_ref()).await;
        let routes = self.source.routes();
        for route in &routes {
            // What is wrong with it is said where it is noted.
            let _ = route.ask(self.directory.as_ref(), false).await;
        }
        knows_computers
            && !routes.iter().filter_map(|route| route.object.as_ref()).any(|object| object.silence().is_some())
    }
}
