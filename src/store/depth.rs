//! How full the queues are: the writer's own books, and what everybody else sees of them.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

use tokio::sync::watch;

use super::late::head::Head;
use super::schema::QueueRow;
use super::{Depth, QueueId};

/// The writer's books. They run ahead of the disk within a batch; when its commit fails they are read from the disk
/// again.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    accounts: BTreeMap<u32, Account>,
    by_name: HashMap<String, QueueId>,
    /// Sub-queues of queues that are not there, by the name of those.
    orphans: HashMap<String, Vec<QueueId>>,
    /// Queues whose rows on disk are older. A commit costs the same however many others there are.
    changed: BTreeSet<u32>,
    /// Messages in all queues.
    messages: u64,
    /// Bytes of the frames in all queues.
    bytes: u64,
    /// The arrival of the next message, whatever its queue.
    next_arrival: u64,
    /// The highest number that a queue has had since the store was opened: none is given twice, so that whoever still
    /// has the number of a queue that was dropped means no other.
    highest: u32,
    /// Queues that were dropped, and whose rows are on disk.
    dropped: Vec<QueueId>,
}

/// A queue in the books.
#[derive(Debug)]
pub(super) struct Account {
    row: QueueRow,
    /// What is a part of it.
    sub_queues: Vec<QueueId>,
    /// The batch brought messages.
    arrived: bool,
}

impl Ledger {
    pub(super) fn from_rows(rows: impl IntoIterator<Item = (u32, QueueRow)>) -> Self {
        let mut ledger = Self { next_arrival: 1, ..Self::default() };
        for (queue, row) in rows {
            ledger.bytes += row.bytes;
            ledger.messages += row.messages;
            ledger.next_arrival = ledger.next_arrival.max(row.next_arrival);
            ledger.open(QueueId(queue), row);
        }
        ledger
    }

    fn open(&mut self, queue: QueueId, row: QueueRow) {
        let name = fold(&row.name);
        if let Some(whole) = whole_of(&name) {
            match self.by_name.get(whole).and_then(|whole| self.accounts.get_mut(&whole.0)) {
                Some(account) => account.sub_queues.push(queue),
                None => self.orphans.entry(whole.to_owned()).or_default().push(queue),
            }
        }
        let sub_queues = self.orphans.remove(&name).unwrap_or_default();
        self.highest = self.highest.max(queue.0);
        self.by_name.insert(name, queue);
        self.accounts.insert(queue.0, Account { row, sub_queues, arrived: false });
    }

    /// The queue of this name, opened when it is not there. `None` when there are 2³² queues.
    pub(super) fn queue(&mut self, name: &str) -> Option<QueueId> {
        if let Some(queue) = self.by_name.get(&fold(name)) {
            return Some(*queue);
        }
        let queue = QueueId(self.highest.checked_add(1)?);
        self.open(queue, QueueRow { name: name.to_owned(), messages: 0, bytes: 0, next_arrival: 0 });
        self.changed.insert(queue.0);
        Some(queue)
    }

    /// Whether these can be dropped: they are there and empty, and so are their sub-queues, which go with them; and another
    /// one is left, for one has to remember how many messages there have been.
    pub(super) fn can_drop(&self, queues: &[QueueId]) -> bool {
        let goes = |part: &QueueId| queues.contains(part) || !self.accounts.contains_key(&part.0);
        let is_empty = |queue: &QueueId| {
            let account = self.accounts.get(&queue.0);
            account.is_some_and(|account| account.row.messages == 0 && account.sub_queues.iter().all(goes))
        };
        queues.iter().all(is_empty) && self.numbers().any(|queue| !queues.contains(&queue))
    }

    /// Takes queues out of the books that can be dropped.
    pub(super) fn drop_queues(&mut self, queues: &[QueueId]) {
        let next_arrival = self.next_arrival;
        let heir = self.accounts.iter_mut().find(|(number, _)| !queues.contains(&QueueId(**number)));
        if let Some((number, heir)) = heir {
            heir.row.next_arrival = next_arrival;
            self.changed.insert(*number);
        }
        for queue in queues {
            if let Some(account) = self.accounts.remove(&queue.0) {
                self.by_name.remove(&fold(&account.row.name));
                self.dropped.push(*queue);
            }
        }
    }

    /// The rows to be taken away.
    pub(super) fn dropped(&self) -> &[QueueId] {
        &self.dropped
    }

    pub(super) fn account(&self, queue: QueueId) -> Option<&Account> {
        self.accounts.get(&queue.0)
    }

    pub(super) fn name(&self, queue: QueueId) -> Option<&str> {
        self.account(queue).map(|account| account.row.name.as_str())
    }

    /// All queues.
    pub(super) fn numbers(&self) -> impl DoubleEndedIterator<Item = QueueId> + ExactSizeIterator {
        self.accounts.keys().copied().map(QueueId)
    }

    /// Bytes of the frames in all queues.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Bytes in a queue; in one with sub-queues, in those too. They are parts of it (MS-MQMQ 2.1), so that setting a
    /// message aside in one makes the queue no fuller. A journal is none.
    pub(super) fn bytes_with_sub_queues(&self, queue: QueueId) -> u64 {
        let Some(account) = self.accounts.get(&queue.0) else { return 0 };
        let parts = account.sub_queues.iter().filter_map(|part| self.accounts.get(&part.0));
        parts.map(|part| part.row.bytes).fold(account.row.bytes, u64::saturating_add)
    }

    /// Bytes that count towards the quota of a queue to which those of another one, if any, are added.
    pub(super) fn bytes_with_another(&self, queue: QueueId, counts_too: Option<QueueId>) -> u64 {
        let others = counts_too.map_or(0, |other| self.bytes_with_sub_queues(other));
        self.bytes_with_sub_queues(queue).saturating_add(others)
    }

    /// Messages in all queues.
    pub(super) fn messages(&self) -> u64 {
        self.messages
    }

    /// One more than the last arrival given.
    pub(super) fn next_arrival(&self) -> u64 {
        self.next_arrival
    }

    /// Numbers given before a failed commit are not given again.
    pub(super) fn go_on_from(&mut self, before: &Self) {
        self.next_arrival = self.next_arrival.max(before.next_arrival);
        self.highest = self.highest.max(before.highest);
    }

    /// The arrival of a message that has no row yet.
    pub(super) const fn take_arrival(&mut self) -> u64 {
        self.next_arrival += 1;
        self.next_arrival - 1
    }

    /// Books a message into a queue and gives its arrival; `None` for a queue that is not there.
    pub(super) fn add(&mut self, queue: QueueId, bytes: u64) -> Option<u64> {
        let account = self.accounts.get_mut(&queue.0)?;
        let arrival = self.next_arrival;
        self.next_arrival += 1;
        account.row.messages += 1;
        self.messages += 1;
        account.row.bytes += bytes;
        account.row.next_arrival = self.next_arrival;
        self.changed.insert(queue.0);
        account.arrived = true;
        self.bytes += bytes;
        Some(arrival)
    }

    /// Books a message out of a queue. Of an unreadable row the bytes are not known: an empty queue has none, so that
    /// the books are right again at the latest then.
    pub(super) fn subtract(&mut self, queue: QueueId, bytes: u64) {
        let Some(account) = self.accounts.get_mut(&queue.0) else { return };
        self.messages -= account.row.messages.min(1);
        account.row.messages = account.row.messages.saturating_sub(1);
        let bytes = if account.row.messages == 0 { account.row.bytes } else { bytes.min(account.row.bytes) };
        account.row.bytes -= bytes;
        self.changed.insert(queue.0);
        self.bytes = self.bytes.saturating_sub(bytes);
    }

    /// Undoes a [`Ledger::subtract`] of so many bytes.
    pub(super) fn put_back(&mut self, queue: QueueId, bytes: u64) {
        let Some(account) = self.accounts.get_mut(&queue.0) else { return };
        account.row.messages += 1;
        self.messages += 1;
        account.row.bytes += bytes;
        self.bytes += bytes;
    }

    /// The rows to be written.
    pub(super) fn changed(&self) -> impl Iterator<Item = (u32, &QueueRow)> {
        self.changed.iter().filter_map(|queue| Some((*queue, &self.accounts.get(queue)?.row)))
    }

    /// The batch is on disk: shows it to everybody else and wakes the readers of queues that got messages.
    pub(super) fn publish(&mut self, queues: &Queues) {
        for queue in self.dropped.drain(..) {
            queues.withdraw(queue);
        }
        for queue in std::mem::take(&mut self.changed) {
            if let Some(account) = self.accounts.get_mut(&queue) {
                queues.publish(QueueId(queue), &account.row, account.arrived);
                account.arrived = false;
            }
        }
    }

    /// The books were read from disk: shows all of them. Wakes nobody.
    pub(super) fn publish_all(&self, queues: &Queues) {
        for (queue, account) in &self.accounts {
            queues.publish(QueueId(*queue), &account.row, false);
        }
    }
}

/// The queue that a sub-queue of this name is a part of.
fn whole_of(name: &str) -> Option<&str> {
    let (whole, suffix) = name.split_once(';')?;
    let is_part = suffix != "journal" && whole != "system$" && !whole.starts_with("outgoing:");
    is_part.then_some(whole)
}

/// Names of queues are compared without regard to case.
fn fold(name: &str) -> String {
    name.to_lowercase()
}

/// The queues as everybody but the writer sees them: what is on disk, and the heads.
#[derive(Debug, Default)]
pub(super) struct Queues(RwLock<Directory>);

#[derive(Debug, Default)]
struct Directory {
    by_name: HashMap<String, QueueId>,
    by_id: BTreeMap<u32, Arc<Queue>>,
}

/// A queue as its readers see it.
#[derive(Debug)]
pub(super) struct Queue {
    pub(super) id: QueueId,
    pub(super) name: String,
    messages: AtomicU64,
    bytes: AtomicU64,
    /// Bytes that it may be filled to by what is moved into it.
    limit: AtomicU64,
    /// Changes when messages have come, and when the store has closed.
    arrivals: watch::Sender<u64>,
    head: Mutex<Head>,
}

impl Queue {
    fn new(id: QueueId, name: String) -> Self {
        let limit = AtomicU64::new(u64::MAX);
        let (messages, bytes) = Default::default();
        Self { id, name, messages, bytes, limit, arrivals: watch::Sender::new(0), head: Mutex::default() }
    }

    pub(super) fn limit(&self) -> u64 {
        self.limit.load(Ordering::Relaxed)
    }

    pub(super) fn set_limit(&self, bytes: u64) {
        self.limit.store(bytes, Ordering::Relaxed);
    }

    pub(super) fn depth(&self) -> Depth {
        let head = self.head();
        let Depth { messages, bytes } = head.depth();
        Depth { messages: messages + self.rows(), bytes: bytes + self.bytes.load(Ordering::Relaxed) }
    }

    /// Messages on disk.
    pub(super) fn rows(&self) -> u64 {
        self.messages.load(Ordering::Relaxed)
    }

    /// A message leaves it after its row can be read. So whoever holds it while he reads the disk misses none.
    pub(super) fn head(&self) -> MutexGuard<'_, Head> {
        self.head.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn arrivals(&self) -> watch::Receiver<u64> {
        self.arrivals.subscribe()
    }

    pub(super) fn wake(&self) {
        self.arrivals.send_modify(|count| *count += 1);
    }
}

impl Queues {
    pub(super) fn by_name(&self, name: &str) -> Option<QueueId> {
        self.read(|directory| directory.by_name.get(&fold(name)).copied())
    }

    pub(super) fn by_id(&self, id: QueueId) -> Option<Arc<Queue>> {
        self.read(|directory| directory.by_id.get(&id.0).cloned())
    }

    /// The queue, or an empty one that nobody fills: a [`QueueId`] comes from a store, if not always from this.
    pub(super) fn by_id_or_empty(&self, id: QueueId) -> Arc<Queue> {
        self.by_id(id).unwrap_or_else(|| Arc::new(Queue::new(id, String::new())))
    }

    pub(super) fn names(&self) -> Vec<(String, QueueId)> {
        let mut names: Vec<_> =
            self.read(|directory| directory.by_id.values().map(|queue| (queue.name.clone(), queue.id)).collect());
        names.sort_unstable();
        names
    }

    /// All queues together.
    pub(super) fn depth(&self) -> Depth {
        self.read(|directory| {
            directory.by_id.values().map(|queue| queue.depth()).fold(Depth::default(), |sum, depth| Depth {
                messages: sum.messages + depth.messages,
                bytes: sum.bytes + depth.bytes,
            })
        })
    }

    /// Wakes every reader: the store was opened again, or has closed.
    pub(super) fn wake_all(&self) {
        self.read(|directory| directory.by_id.values().for_each(|queue| queue.wake()));
    }

    fn withdraw(&self, id: QueueId) {
        let mut directory = self.0.write().unwrap_or_else(PoisonError::into_inner);
        let Directory { by_name, by_id } = &mut *directory;
        if let Some(queue) = by_id.remove(&id.0) {
            by_name.remove(&fold(&queue.name));
        }
    }

    fn publish(&self, id: QueueId, row: &QueueRow, arrived: bool) {
        let queue = self.by_id(id).unwrap_or_else(|| {
            let queue = Arc::new(Queue::new(id, row.name.clone()));
            let mut directory = self.0.write().unwrap_or_else(PoisonError::into_inner);
            directory.by_name.insert(fold(&row.name), id);
            directory.by_id.insert(id.0, queue.clone());
            queue
        });
        queue.messages.store(row.messages, Ordering::Relaxed);
        queue.bytes.store(row.bytes, Ordering::Relaxed);
        if arrived {
            queue.wake();
        }
    }

    fn read<T>(&self, look: impl FnOnce(&Directory) -> T) -> T {
        look(&self.0.read().unwrap_or_else(PoisonError::into_inner))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn names_are_one_queue_whatever_their_case() {
        let mut ledger = Ledger::from_rows([]);
        let orders = ledger.queue("private$\\Aufträge").unwrap();
        assert_eq!(ledger.queue("PRIVATE$\\AUFTRÄGE"), Some(orders));
        assert_ne!(ledger.queue("private$\\other"), Some(orders));
    }

    #[test]
    fn sub_queues_count_with_their_queue_whichever_came_first_and_journals_do_not() {
        let mut ledger = Ledger::from_rows([]);
        let names = ["private$\\a;x", "private$\\A", "private$\\a;Y", "private$\\a;journal", "private$\\b;x"];
        let queues = names.map(|name| ledger.queue(name).unwrap());
        for (queue, bytes) in queues.into_iter().zip([1, 10, 100, 1000, 10_000]) {
            ledger.add(queue, bytes);
        }
        assert_eq!(queues.map(|queue| ledger.bytes_with_sub_queues(queue)), [1, 111, 100, 1000, 10_000]);
        assert_eq!(["system$;deadletter", "outgoing:direct=os:h\\q;x"].map(whole_of), [None, None]);
    }

    #[test]
    fn an_empty_queue_has_no_bytes_whatever_the_books_say() {
        let mut ledger = Ledger::from_rows([]);
        let queue = ledger.queue("q").unwrap();
        ledger.add(queue, 100);
        ledger.add(queue, 100);
        ledger.subtract(queue, 0);
        assert_eq!(ledger.bytes(), 200);
        ledger.subtract(queue, 100);
        assert_eq!((ledger.bytes(), ledger.account(queue).unwrap().row.bytes), (0, 0));
        ledger.subtract(queue, 100);
        assert_eq!(ledger.bytes(), 0);
    }

    #[test]
    fn arrivals_go_on_after_the_highest_of_all_queues() {
        let row = |next_arrival: u64| QueueRow { name: next_arrival.to_string(), messages: 0, bytes: 0, next_arrival };
        let ledger = Ledger::from_rows([(1, row(17)), (2, row(40)), (3, row(0))]);
        assert_eq!(ledger.next_arrival(), 40);
    }
}
