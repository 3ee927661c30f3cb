//! What directories have had of the queues here, kept in the state: senders go on using it while no directory can be asked.

use std::collections::HashMap;
use std::future::Future;
use std::hash::Hash;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use serde::{Deserialize, Serialize};

use crate::bridge::routes::foreign::prefix_of;
use crate::mqqb::wire::Guid;
use crate::store::{Note, Store, StoreError, Subject};

/// The records of all queues, by their paths in lower case. Cheap to clone; all clones see what is learnt.
#[derive(Clone, Debug, Default)]
pub(in crate::bridge) struct Records(Arc<Inner>);

#[derive(Debug, Default)]
struct Inner {
    store: Option<Store>,
    known: RwLock<Known>,
    /// Whether something of it is not on disk: messages ask for that, and it is seldom so.
    is_news: AtomicBool,
}

#[derive(Debug, Default)]
struct Known {
    of: HashMap<String, Record>,
    by_guid: HashMap<Guid, String>,
    /// By the prefix of the computer and the number.
    by_private_id: HashMap<(String, u32), String>,
}

#[derive(Clone, Debug, Default)]
struct Record {
    /// Under which name in which directory it was there last.
    shown_as: Option<String>,
    /// By which senders have known it, the newest first.
    guids: Vec<Guid>,
    private_ids: Vec<u32>,
    is_saved: bool,
}

/// What a directory has of a queue.
#[derive(Clone, Copy, Debug)]
pub(in crate::bridge::routes) struct Shown<'a> {
    /// Its name, and that of the directory.
    pub(in crate::bridge::routes) shown_as: &'a str,
    pub(in crate::bridge::routes) guid: Option<Guid>,
    pub(in crate::bridge::routes) private_id: Option<u32>,
}

/// A record on disk.
#[derive(Debug, Deserialize, Serialize)]
struct Saved {
    version: u8,
    shown_as: Option<String>,
    guids: Vec<String>,
    private_ids: Vec<u32>,
}

/// One of another version is as good as none.
const VERSION: u8 = 1;
/// Numbers of a queue that are kept.
const MOST: usize = 16;

impl Records {
    /// Those of the state.
    pub(in crate::bridge) fn load(store: &Store) -> Result<Self, StoreError> {
        let mut known = Known::default();
        for (queue, value) in store.notes(Subject::Queue)? {
            let (Ok(queue), Some(record)) = (String::from_utf8(queue), Record::read(&value)) else { continue };
            known.by_guid.extend(record.guids.iter().map(|guid| (*guid, queue.clone())));
            known
                .by_private_id
                .extend(record.private_ids.iter().map(|id| ((prefix_of(&queue).to_owned(), *id), queue.clone())));
            known.of.insert(queue, record);
        }
        let (known, is_news) = (RwLock::new(known), AtomicBool::new(false));
        Ok(Self(Arc::new(Inner { store: Some(store.clone()), known, is_news })))
    }

    /// Whether they are those of a state.
    pub(in crate::bridge) fn are_loaded(&self) -> bool {
        self.0.store.is_some()
    }

    /// The queue that a directory has or had as `PUBLIC=guid`.
    pub(in crate::bridge) fn queue_of_guid(&self, guid: Guid) -> Option<String> {
        self.known().by_guid.get(&guid).cloned()
    }

    /// The queue that a directory has or had under this number, on the computer with this prefix.
    pub(in crate::bridge) fn queue_of_private_id(&self, prefix: &str, id: u32) -> Option<String> {
        self.known().by_private_id.get(&(prefix.to_owned(), id)).cloned()
    }

    /// The last identifier that a directory had for a queue.
    pub(in crate::bridge) fn guid_of(&self, queue: &str) -> Option<Guid> {
        self.known().of.get(queue)?.guids.first().copied()
    }

    /// The last number that a directory had for a queue.
    pub(in crate::bridge) fn private_id_of(&self, queue: &str) -> Option<u32> {
        self.known().of.get(queue)?.private_ids.first().copied()
    }

    /// Whether a queue was there under this name.
    pub(super) fn was_shown(&self, queue: &str, shown_as: &str) -> bool {
        self.known().of.get(queue).is_some_and(|record| record.shown_as.as_deref() == Some(shown_as))
    }

    /// Takes what a directory has of a queue now. A number is one queue's: what was another one's is that no more.
    pub(in crate::bridge::routes) fn learn(&self, queue: &str, shown: Shown<'_>) {
        let mut known = self.0.known.write().unwrap_or_else(PoisonError::into_inner);
        let Known { of, by_guid, by_private_id } = &mut *known;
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

    /// Takes a number from the queue that had it: a route has given it to another one.
    pub(super) fn release(&self, prefix: &str, id: u32) {
        let mut known = self.known_mut();
        let Some(queue) = known.by_private_id.remove(&(prefix.to_owned(), id)) else { return };
        if let Some(record) = known.of.get_mut(&queue) {
            record.private_ids.retain(|known| *known != id);
            record.is_saved = false;
            self.0.is_news.store(true, Ordering::Release);
        }
    }

    /// Writes what is not on disk yet, at once; resolves when it is there. What can't be written is tried again the next time.
    pub(in crate::bridge::routes) fn save(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut unsaved = Vec::new();
        if self.0.is_news.swap(false, Ordering::AcqRel) {
            let known = self.known();
            let news = known.of.iter().filter(|(_, record)| !record.is_saved);
            unsaved.extend(news.map(|(queue, record)| (queue.clone(), record.to_bytes())));
        }
        let notes =
            unsaved.iter().map(|(queue, value)| Note::new(Subject::Queue, queue.as_bytes(), Some(value.clone())));
        let store = self.0.store.as_ref().filter(|_| !unsaved.is_empty());
        let written = store.map(|store| store.note(notes.collect()));
        let records = self.clone();
        async move {
            let Some(written) = written else { return };
            // The store says itself what is wrong with it.
            if written.await.is_err() {
                return records.0.is_news.store(true, Ordering::Release);
            }
            let mut known = records.known_mut();
            for (queue, value) in unsaved {
                if let Some(record) = known.of.get_mut(&queue) {
                    record.is_saved |= record.to_bytes() == value;
                }
            }
        }
    }

    fn known(&self) -> RwLockReadGuard<'_, Known> {
        self.0.known.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn known_mut(&self) -> RwLockWriteGuard<'_, Known> {
        self.0.known.write().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Makes a number the newest one of a queue, and takes it from another one that had it.
fn take<N: Copy + Eq, K: Eq + Hash>(
    of: &mut HashMap<String, Record>,
    by_number: &mut HashMap<K, String>,
    queue: &str,
    number: N,
    key: impl Fn(N) -> K,
    numbers: impl Fn(&mut Record) -> &mut Vec<N>,
) {
    if let Some(before) = by_number.insert(key(number), queue.to_owned())
        && let Some(record) = of.get_mut(&before)
    {
        numbers(record).retain(|known| *known != number);
        record.is_saved = false;
    }
    let its_own = numbers(of.entry(queue.to_owned()).or_default());
    its_own.insert(0, number);
    for forgotten in its_own.drain(MOST.min(its_own.len())..) {
        by_number.remove(&key(forgotten));
    }
}

impl Record {
    fn read(value: &[u8]) -> Option<Self> {
        let Saved { version, shown_as, guids, private_ids } = serde_json::from_slice(value).ok()?;
        let guids = guids.iter().filter_map(|guid| guid.parse().ok()).collect();
        (version == VERSION).then_some(Self { shown_as, guids, private_ids, is_saved: true })
    }

    fn to_bytes(&self) -> Vec<u8> {
        let Self { shown_as, guids, private_ids, is_saved: _ } = self.clone();
        let guids = guids.iter().map(ToString::to_string).collect();
        let saved = Saved { version: VERSION, shown_as, guids, private_ids };
        // Text and numbers have a form in JSON.
        serde_json::to_vec(&saved).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(shown_as: &str, guid: Option<Guid>, private_id: Option<u32>) -> Shown<'_> {
        Shown { shown_as, guid, private_id }
    }

    #[test]
    fn former_numbers_stay_those_of_their_queue_until_another_one_gets_them() {
        let [first, second] = ["first", "second"].map(|name| Guid::derived(Guid::NULL, name));
        let records = Records::default();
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
        // There is no end of new ones.
        for id in 100..200 {
            records.learn("orders", shown("a", None, Some(id)));
        }
        assert_eq!(records.queue_of_private_id("", 199).as_deref(), Some("orders"));
        assert_eq!(records.queue_of_private_id("", 100), None);
        assert_eq!(records.known().by_private_id.len(), MOST + 1);
    }

    #[test]
    fn a_record_of_another_version_is_none() {
        let record =
            Record { shown_as: Some("a".to_owned()), guids: vec![Guid::NULL], private_ids: vec![5], is_saved: false };
        let bytes = record.to_bytes();
        let read = Record::read(&bytes).map(|read| (read.guids, read.private_ids, read.is_saved));
        assert_eq!(read, Some((vec![Guid::NULL], vec![5], true)));
        let newer = String::from_utf8_lossy(&bytes).replace("\"version\":1", "\"version\":2");
        assert!(Record::read(newer.as_bytes()).is_none() && Record::read(b"").is_none());
    }
}
