//! Persists the queue GUIDs and numbers learned from directories, because senders keep using them while the directory
//! is unreachable.

use std::collections::HashMap;
use std::future::Future;
use std::hash::Hash;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use msmq::wire::Guid;
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};

use crate::bridge::routes::foreign::prefix_of;
use crate::store::{Note, NoteCategory, Store, StoreError};

/// The GUIDs and numbers learned from directories, by lower-case queue path. Clones share their state.
#[derive(Clone, Debug, Default)]
pub(in crate::bridge) struct QueueIdRecords(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    store: Option<Store>,
    known: RwLock<RecordIndex>,
    /// Whether any record is unsaved. Checked for each message, and rarely set.
    is_news: AtomicBool,
}

#[derive(Debug, Default)]
struct RecordIndex {
    of: HashMap<String, QueueIdRecord>,
    by_guid: HashMap<Guid, String>,
    /// Keyed by computer prefix and private queue number.
    by_private_id: HashMap<(String, u32), String>,
}

#[derive(Clone, Debug, Default)]
struct QueueIdRecord {
    /// The name and directory under which the queue was last seen.
    shown_as: Option<String>,
    /// The GUIDs that senders may know for the queue, newest first.
    guids: Vec<Guid>,
    private_ids: Vec<u32>,
    is_saved: bool,
}

/// A queue's identifiers as listed in a directory.
#[derive(Clone, Copy, Debug)]
pub(in crate::bridge::routes) struct DirectoryQueueIds<'a> {
    /// The queue's name and the directory's name.
    pub(in crate::bridge::routes) shown_as: &'a str,
    pub(in crate::bridge::routes) guid: Option<Guid>,
    pub(in crate::bridge::routes) private_id: Option<u32>,
}

/// The stored form of a record.
#[derive(Debug, Deserialize, Serialize)]
struct StoredQueueIdRecord {
    version: u8,
    shown_as: Option<String>,
    guids: Vec<String>,
    private_ids: Vec<u32>,
}

/// The key of the bridge's own record. Neither a queue nor a foreign computer can have it.
const OWN_MACHINE: &str = ".\\";
/// Format version. Records of another version are ignored.
const VERSION: u8 = 1;
/// Maximum number of former GUIDs or numbers kept per queue.
const MAX_FORMER_IDS: usize = 16;

/// Returns the name under which an object of a directory is recorded.
pub(super) fn shown_as(object: &str, directory: &str) -> String {
    format!("{object} in {directory}")
}

impl QueueIdRecords {
    /// Loads the records from the store.
    pub(in crate::bridge) fn load(store: &Store) -> Result<Self, StoreError> {
        let mut known = RecordIndex::default();
        for (queue, value) in store.notes(NoteCategory::Queue)? {
            let (Ok(queue), Some(record)) = (String::from_utf8(queue), QueueIdRecord::read(&value)) else { continue };
            known.by_guid.extend(record.guids.iter().map(|guid| (*guid, queue.clone())));
            known
                .by_private_id
                .extend(record.private_ids.iter().map(|id| ((prefix_of(&queue).to_owned(), *id), queue.clone())));
            known.of.insert(queue, record);
        }
        let (known, is_news) = (RwLock::new(known), AtomicBool::new(false));
        Ok(Self(Arc::new(Inner { store: Some(store.clone()), known, is_news })))
    }

    pub(super) fn store(&self) -> Option<&Store> {
        self.0.store.as_ref()
    }

    /// Returns whether the records were loaded from a store.
    pub(in crate::bridge) fn are_loaded(&self) -> bool {
        self.0.store.is_some()
    }

    /// Returns the queue that a directory lists, or once listed, as `PUBLIC=guid`.
    pub(in crate::bridge) fn queue_of_guid(&self, guid: Guid) -> Option<String> {
        self.0.known.read().by_guid.get(&guid).cloned()
    }

    /// Returns the queue that a directory lists, or once listed, under this number on the computer with this prefix.
    pub(in crate::bridge) fn queue_of_private_id(&self, prefix: &str, id: u32) -> Option<String> {
        self.0.known.read().by_private_id.get(&(prefix.to_owned(), id)).cloned()
    }

    /// Returns the latest GUID that a directory listed for a queue.
    pub(in crate::bridge) fn guid_of(&self, queue: &str) -> Option<Guid> {
        self.0.known.read().of.get(queue)?.guids.first().copied()
    }

    /// Returns the latest private queue number that a directory listed for a queue.
    pub(in crate::bridge) fn private_id_of(&self, queue: &str) -> Option<u32> {
        self.0.known.read().of.get(queue)?.private_ids.first().copied()
    }

    /// Returns whether the queue was last seen under this name.
    pub(super) fn was_shown(&self, queue: &str, shown_as: &str) -> bool {
        self.0.known.read().of.get(queue).is_some_and(|record| record.shown_as.as_deref() == Some(shown_as))
    }

    /// Returns whether this directory has ever listed the bridge, or one of its queues.
    pub(super) fn has_any_of(&self, directory: &str) -> bool {
        let ending = shown_as("", directory);
        self.0
            .known
            .read()
            .of
            .values()
            .filter_map(|record| record.shown_as.as_ref())
            .any(|name| name.ends_with(&ending))
    }

    /// Records that a directory lists the bridge itself.
    pub(super) fn learn_registration(&self, shown_as: &str) {
        self.learn(OWN_MACHINE, DirectoryQueueIds { shown_as, guid: None, private_id: None });
    }

    /// Records a queue's current identifiers. Each belongs to one queue, so it is removed from any previous owner.
    pub(in crate::bridge::routes) fn learn(&self, queue: &str, shown: DirectoryQueueIds<'_>) {
        let mut known = self.0.known.write();
        let RecordIndex { of, by_guid, by_private_id } = &mut *known;
        let is_news = of.get(queue).is_none_or(|record| {
            record.shown_as.as_deref() != Some(shown.shown_as)
                || shown.guid.is_some() && record.guids.first() != shown.guid.as_ref()
                || shown.private_id.is_some() && record.private_ids.first() != shown.private_id.as_ref()
        });
        if !is_news {
            return;
        }
        if let Some(guid) = shown.guid {
            take(of, by_guid, queue, guid, |guid| guid, |record| &mut record.guids);
        }
        if let Some(id) = shown.private_id {
            take(
                of,
                by_private_id,
                queue,
                id,
                |id| (prefix_of(queue).to_owned(), id),
                |record| &mut record.private_ids,
            );
        }
        let record = of.entry(queue.to_owned()).or_default();
        record.shown_as = Some(shown.shown_as.to_owned());
        record.is_saved = false;
        self.0.is_news.store(true, Ordering::Release);
    }

    /// Removes a number from its queue, because a route has assigned it to another one.
    pub(super) fn release(&self, prefix: &str, id: u32) {
        let mut known = self.0.known.write();
        let Some(queue) = known.by_private_id.remove(&(prefix.to_owned(), id)) else { return };
        if let Some(record) = known.of.get_mut(&queue) {
            record.private_ids.retain(|known| *known != id);
            record.is_saved = false;
            self.0.is_news.store(true, Ordering::Release);
        }
    }

    /// Starts writing the unsaved records, and resolves when the write ends. Failed records are retried by the next
    /// call.
    pub(in crate::bridge::routes) fn save(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut unsaved = Vec::new();
        if self.0.is_news.swap(false, Ordering::AcqRel) {
            let known = self.0.known.read();
            let news = known.of.iter().filter(|(_, record)| !record.is_saved);
            unsaved.extend(news.map(|(queue, record)| (queue.clone(), record.to_bytes())));
        }
        let notes =
            unsaved.iter().map(|(queue, value)| Note::new(NoteCategory::Queue, queue.as_bytes(), Some(value.clone())));
        let store = self.0.store.as_ref().filter(|_| !unsaved.is_empty());
        let written = store.map(|store| store.note(notes.collect()));
        let records = self.clone();
        async move {
            let Some(written) = written else { return };
            // The store logs its own errors.
            if written.await.is_err() {
                return records.0.is_news.store(true, Ordering::Release);
            }
            let mut known = records.0.known.write();
            for (queue, value) in unsaved {
                if let Some(record) = known.of.get_mut(&queue) {
                    record.is_saved |= record.to_bytes() == value;
                }
            }
        }
    }
}

/// Makes `number` the queue's newest one, and removes it from its previous owner.
fn take<N: Copy + Eq, K: Eq + Hash>(
    of: &mut HashMap<String, QueueIdRecord>,
    by_number: &mut HashMap<K, String>,
    queue: &str,
    number: N,
    key: impl Fn(N) -> K,
    numbers: impl Fn(&mut QueueIdRecord) -> &mut Vec<N>,
) {
    if let Some(before) = by_number.insert(key(number), queue.to_owned())
        && let Some(record) = of.get_mut(&before)
    {
        numbers(record).retain(|known| *known != number);
        record.is_saved = false;
    }
    let its_own = numbers(of.entry(queue.to_owned()).or_default());
    its_own.insert(0, number);
    for forgotten in its_own.drain(MAX_FORMER_IDS.min(its_own.len())..) {
        by_number.remove(&key(forgotten));
    }
}

impl QueueIdRecord {
    fn read(value: &[u8]) -> Option<Self> {
        let StoredQueueIdRecord { version, shown_as, guids, private_ids } = serde_json::from_slice(value).ok()?;
        let guids = guids.iter().filter_map(|guid| guid.parse().ok()).collect();
        (version == VERSION).then_some(Self { shown_as, guids, private_ids, is_saved: true })
    }

    fn to_bytes(&self) -> Vec<u8> {
        let Self { shown_as, guids, private_ids, is_saved: _ } = self.clone();
        let guids = guids.iter().map(ToString::to_string).collect();
        let saved = StoredQueueIdRecord { version: VERSION, shown_as, guids, private_ids };
        // Serializing strings and numbers cannot fail.
        serde_json::to_vec(&saved).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(shown_as: &str, guid: Option<Guid>, private_id: Option<u32>) -> DirectoryQueueIds<'_> {
        DirectoryQueueIds { shown_as, guid, private_id }
    }

    #[test]
    fn previous_queue_ids_resolve_until_they_are_reassigned() {
        let [first, second] = ["first", "second"].map(|name| Guid::derived(Guid::NULL, name));
        let records = QueueIdRecords::default();
        records.learn("orders", shown("a", Some(first), Some(10)));
        records.learn("orders", shown("a", Some(second), Some(11)));
        assert_eq!((records.guid_of("orders"), records.private_id_of("orders")), (Some(second), Some(11)));
        for guid in [first, second] {
            assert_eq!(records.queue_of_guid(guid).as_deref(), Some("orders"));
        }
        assert_eq!(records.queue_of_private_id("", 10).as_deref(), Some("orders"));
        records.learn("others", shown("b", Some(second), Some(10)));
        assert_eq!(records.queue_of_guid(second).as_deref(), Some("others"));
        assert_eq!((records.guid_of("orders"), records.private_id_of("orders")), (Some(first), Some(11)));
        // The number of remembered values is bounded.
        for id in 100..200 {
            records.learn("orders", shown("a", None, Some(id)));
        }
        assert_eq!(records.queue_of_private_id("", 199).as_deref(), Some("orders"));
        assert_eq!(records.queue_of_private_id("", 100), None);
        assert_eq!(records.0.known.read().by_private_id.len(), MAX_FORMER_IDS + 1);
    }

    #[test]
    fn a_record_of_another_version_is_ignored() {
        let record = QueueIdRecord {
            shown_as: Some("a".to_owned()),
            guids: vec![Guid::NULL],
            private_ids: vec![5],
            is_saved: false,
        };
        let bytes = record.to_bytes();
        let read = QueueIdRecord::read(&bytes).map(|read| (read.guids, read.private_ids, read.is_saved));
        assert_eq!(read, Some((vec![Guid::NULL], vec![5], true)));
        let newer = String::from_utf8_lossy(&bytes).replace("\"version\":1", "\"version\":2");
        assert!(QueueIdRecord::read(newer.as_bytes()).is_none() && QueueIdRecord::read(b"").is_none());
    }
}
