//! Queue depths: the writer's working copy, and the committed values that other threads read.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard, RwLock};
use tokio::sync::watch;

use super::deferred::head::MemoryHead;
use super::recent::{RecentRows, RowChanges};
use super::schema::QueueRow;
use super::{Depth, Position, QueueId, StoredMessage};

/// The writer's message and byte counts for all queues. Ahead of the disk during a batch, and reloaded if the commit
/// fails.
#[derive(Debug, Default)]
pub(super) struct QueueLedger {
    accounts: BTreeMap<u32, QueueCounts>,
    by_name: HashMap<String, QueueId>,
    /// Sub-queues whose parent queue does not exist, by the parent's name.
    orphans: HashMap<String, Vec<QueueId>>,
    /// Queues whose rows must be rewritten. Keeps the cost of a commit independent of the number of queues.
    changed: BTreeSet<u32>,
    /// Messages in all queues.
    messages: u64,
    /// Bytes of the frames in all queues.
    bytes: u64,
    /// Arrival number of the next message, shared by all queues.
    next_arrival: u64,
    /// Highest queue id since the store was opened. Ids are not reused, so a stale id of a dropped queue cannot refer
    /// to another queue.
    highest: u32,
    /// Dropped queues whose rows are still on disk.
    dropped: Vec<QueueId>,
}

/// The writer's counts for one queue.
#[derive(Debug)]
pub(super) struct QueueCounts {
    row: QueueRow,
    /// Sub-queues, which count towards this queue's quota.
    sub_queues: Vec<QueueId>,
    /// What the current batch has changed.
    changes: RowChanges,
    /// How many of its new messages count as [`Queue::entered`].
    entered: u64,
}

impl QueueLedger {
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
        if let Some(whole) = parent_queue_of(&name) {
            match self.by_name.get(whole).and_then(|whole| self.accounts.get_mut(&whole.0)) {
                Some(account) => account.sub_queues.push(queue),
                None => self.orphans.entry(whole.to_owned()).or_default().push(queue),
            }
        }
        let sub_queues = self.orphans.remove(&name).unwrap_or_default();
        self.highest = self.highest.max(queue.0);
        self.by_name.insert(name, queue);
        self.accounts.insert(queue.0, QueueCounts { row, sub_queues, changes: RowChanges::default(), entered: 0 });
    }

    /// Returns the queue with this name, creating it if absent. Returns `None` if all 2³² ids are used.
    pub(super) fn queue(&mut self, name: &str) -> Option<QueueId> {
        if let Some(queue) = self.by_name.get(&fold(name)) {
            return Some(*queue);
        }
        let queue = QueueId(self.highest.checked_add(1)?);
        self.open(queue, QueueRow { name: name.to_owned(), messages: 0, bytes: 0, next_arrival: 0 });
        self.changed.insert(queue.0);
        Some(queue)
    }

    /// Returns whether the queues exist, are empty and include all their sub-queues. At least one other queue must
    /// remain, because the arrival counter is stored in the queue rows.
    pub(super) fn can_drop(&self, queues: &[QueueId]) -> bool {
        let goes = |part: &QueueId| queues.contains(part) || !self.accounts.contains_key(&part.0);
        let is_empty = |queue: &QueueId| {
            let account = self.accounts.get(&queue.0);
            account.is_some_and(|account| account.row.messages == 0 && account.sub_queues.iter().all(goes))
        };
        queues.iter().all(is_empty) && self.numbers().any(|queue| !queues.contains(&queue))
    }

    /// Removes queues that passed `can_drop`, and saves the arrival counter in a remaining queue.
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

    /// Returns the queues whose rows must be deleted.
    pub(super) fn dropped(&self) -> &[QueueId] {
        &self.dropped
    }

    pub(super) fn account(&self, queue: QueueId) -> Option<&QueueCounts> {
        self.accounts.get(&queue.0)
    }

    pub(super) fn name(&self, queue: QueueId) -> Option<&str> {
        self.account(queue).map(|account| account.row.name.as_str())
    }

    /// Returns the ids of all queues.
    pub(super) fn numbers(&self) -> impl DoubleEndedIterator<Item = QueueId> + ExactSizeIterator {
        self.accounts.keys().copied().map(QueueId)
    }

    /// Returns the total frame bytes in all queues.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the bytes in those queues for other machines that hold `at_least` so many.
    pub(super) fn outgoing_bytes(&self, at_least: u64) -> u64 {
        let long = self.accounts.values().map(|account| &account.row).filter(|row| row.bytes >= at_least);
        long.filter(|row| row.name.starts_with("outgoing:") || row.name.starts_with("sent:")).map(|row| row.bytes).sum()
    }

    /// Returns the bytes in a queue and its sub-queues. Sub-queues are part of their queue (MS-MQMQ 2.1), so setting a
    /// message aside does not change this total. Journals are not counted.
    pub(super) fn bytes_with_sub_queues(&self, queue: QueueId) -> u64 {
        let Some(account) = self.accounts.get(&queue.0) else { return 0 };
        let parts = account.sub_queues.iter().filter_map(|part| self.accounts.get(&part.0));
        parts.map(|part| part.row.bytes).fold(account.row.bytes, u64::saturating_add)
    }

    /// Returns the bytes that count towards a queue's quota, including those of the queue `counts_too`.
    pub(super) fn bytes_with_another(&self, queue: QueueId, counts_too: Option<QueueId>) -> u64 {
        let others = counts_too.map_or(0, |other| self.bytes_with_sub_queues(other));
        self.bytes_with_sub_queues(queue).saturating_add(others)
    }

    /// Returns the number of messages in all queues.
    pub(super) fn messages(&self) -> u64 {
        self.messages
    }

    /// Returns the next arrival number.
    pub(super) fn next_arrival(&self) -> u64 {
        self.next_arrival
    }

    /// Carries the counters over from before a reload, so that numbers assigned in a failed commit are not reused.
    pub(super) fn carry_counters_from(&mut self, before: &Self) {
        self.next_arrival = self.next_arrival.max(before.next_arrival);
        self.highest = self.highest.max(before.highest);
    }

    /// Allocates an arrival number for a message that is only in memory.
    pub(super) const fn take_arrival(&mut self) -> u64 {
        self.next_arrival += 1;
        self.next_arrival - 1
    }

    /// Counts a new message in a queue and returns its arrival number, or `None` if the queue does not exist.
    pub(super) fn add(&mut self, queue: QueueId, bytes: u64) -> Option<u64> {
        self.accounts.get_mut(&queue.0)?.entered += 1;
        self.add_again(queue, bytes)
    }

    /// Returns whether two queues are a queue and its sub-queue, or sub-queues of one queue.
    pub(super) fn are_related(&self, one: QueueId, other: QueueId) -> bool {
        let parent = |queue| self.name(queue).map(|name| parent_queue_of(name).unwrap_or(name));
        parent(one) == parent(other)
    }

    /// Like [`Self::add`], for a message that has entered before: in memory, or in a related queue.
    pub(super) fn add_again(&mut self, queue: QueueId, bytes: u64) -> Option<u64> {
        let account = self.accounts.get_mut(&queue.0)?;
        let arrival = self.next_arrival;
        self.next_arrival += 1;
        account.row.messages += 1;
        self.messages += 1;
        account.row.bytes += bytes;
        account.row.next_arrival = self.next_arrival;
        self.changed.insert(queue.0);
        account.changes.added += 1;
        self.bytes += bytes;
        Some(arrival)
    }

    /// Keeps a copy of a message that was just added, for [`RecentRows`].
    pub(super) fn add_copy(&mut self, queue: QueueId, copy: StoredMessage) {
        self.accounts.entry(queue.0).and_modify(|account| account.changes.copies.push(copy));
    }

    /// Subtracts a message from a queue's counts. The size of an unreadable row is unknown, so the byte count is reset
    /// when the queue becomes empty.
    pub(super) fn subtract(&mut self, queue: QueueId, position: Position, bytes: u64) {
        let Some(account) = self.accounts.get_mut(&queue.0) else { return };
        account.changes.newest_removed = account.changes.newest_removed.max(Some(position.arrival));
        self.messages -= account.row.messages.min(1);
        account.row.messages = account.row.messages.saturating_sub(1);
        let bytes = if account.row.messages == 0 { account.row.bytes } else { bytes.min(account.row.bytes) };
        account.row.bytes -= bytes;
        self.changed.insert(queue.0);
        self.bytes = self.bytes.saturating_sub(bytes);
    }

    /// Undoes a [`QueueLedger::subtract`] of `bytes`.
    pub(super) fn put_back(&mut self, queue: QueueId, bytes: u64) {
        let Some(account) = self.accounts.get_mut(&queue.0) else { return };
        account.row.messages += 1;
        self.messages += 1;
        account.row.bytes += bytes;
        self.bytes += bytes;
    }

    /// Returns the queue rows that must be written.
    pub(super) fn changed(&self) -> impl Iterator<Item = (u32, &QueueRow)> {
        self.changed.iter().filter_map(|queue| Some((*queue, &self.accounts.get(queue)?.row)))
    }

    /// Publishes the counts after a commit, and wakes the readers of queues that received messages. Returns the queues
    /// that received only messages with copies instead: a delivery can't be sent before its callback has run.
    pub(super) fn publish(&mut self, queues: &Queues) -> Vec<Arc<Queue>> {
        for queue in self.dropped.drain(..) {
            queues.withdraw(queue);
        }
        let mut to_wake = Vec::new();
        for queue in std::mem::take(&mut self.changed) {
            let Some(account) = self.accounts.get_mut(&queue) else { continue };
            let queue = queues.publish(QueueId(queue), &account.row, std::mem::take(&mut account.entered));
            let changes = std::mem::take(&mut account.changes);
            let (added, copies) = (changes.added, changes.copies.len());
            queue.recent().on_commit(changes);
            if added > copies {
                queue.wake();
            } else if added > 0 {
                to_wake.push(queue);
            }
        }
        to_wake
    }

    /// Publishes all counts after they were loaded from disk. Does not wake readers.
    pub(super) fn publish_all(&self, queues: &Queues) {
        for (queue, account) in &self.accounts {
            // These are the messages found at the start, or those of a failed commit that reached the disk.
            let known = queues.by_id(QueueId(*queue)).map_or(0, |queue| queue.rows());
            queues.publish(QueueId(*queue), &account.row, account.row.messages.saturating_sub(known)).recent().end();
        }
    }
}

/// Returns the parent queue's name if `name` is a sub-queue.
fn parent_queue_of(name: &str) -> Option<&str> {
    let (whole, suffix) = name.split_once(';')?;
    let is_part = suffix != "journal" && whole != "system$" && !whole.starts_with("outgoing:");
    is_part.then_some(whole)
}

/// Normalizes a queue name for case-insensitive comparison.
fn fold(name: &str) -> String {
    name.to_lowercase()
}

/// The queues as threads other than the writer see them: committed counts and in-memory heads.
#[derive(Debug, Default)]
pub(super) struct Queues(RwLock<QueueIndex>);

#[derive(Debug, Default)]
struct QueueIndex {
    by_name: HashMap<String, QueueId>,
    by_id: BTreeMap<u32, Arc<Queue>>,
    /// By the folded name of their parent queue.
    sub_queues: HashMap<String, Vec<Arc<Queue>>>,
}

/// Shared state of one queue: depth, arrival notifications and in-memory head.
#[derive(Debug)]
pub(super) struct Queue {
    pub(super) id: QueueId,
    pub(super) name: String,
    messages: AtomicU64,
    bytes: AtomicU64,
    entered: AtomicU64,
    /// Notifies readers when messages arrive or the store closes.
    arrivals: watch::Sender<u64>,
    head: Mutex<MemoryHead>,
    insertion: Mutex<()>,
    recent: Mutex<RecentRows>,
    first_row: Mutex<FirstRow>,
}

/// When a queue's first row was received, so that reports read it only after a change.
#[derive(Debug, Default)]
pub(super) struct FirstRow {
    /// Counts the commits that have changed the queue.
    pub(super) version: u64,
    /// `None` until it is read.
    pub(super) received_at: Option<u64>,
}

impl Queue {
    fn new(id: QueueId, name: String) -> Self {
        let (messages, bytes, entered, head, insertion, recent, first_row) = Default::default();
        let arrivals = watch::Sender::new(0);
        Self { id, name, messages, bytes, entered, arrivals, head, insertion, recent, first_row }
    }

    pub(super) fn depth(&self) -> Depth {
        let head = self.head();
        let Depth { messages, bytes } = head.depth();
        Depth { messages: messages + self.rows(), bytes: bytes + self.bytes.load(Ordering::Relaxed) }
    }

    /// See [`Store::entered`](super::Store::entered).
    pub(super) fn entered(&self) -> u64 {
        self.entered.load(Ordering::Relaxed)
    }

    pub(super) fn count_entered(&self, messages: u64) {
        self.entered.fetch_add(messages, Ordering::Relaxed);
    }

    /// Returns the number of messages on disk.
    pub(super) fn rows(&self) -> u64 {
        self.messages.load(Ordering::Relaxed)
    }

    /// Locks the in-memory head. Never hold it during a disk operation: reports of a hung disk need it.
    pub(super) fn head(&self) -> MutexGuard<'_, MemoryHead> {
        self.head.lock()
    }

    /// Keeps other threads from inserting into the head. A message leaves the head only after its row is readable, so
    /// a caller that holds this lock while it copies the head and then starts a disk read misses no message.
    pub(super) fn lock_insertion(&self) -> MutexGuard<'_, ()> {
        self.insertion.lock()
    }

    pub(super) fn recent(&self) -> MutexGuard<'_, RecentRows> {
        self.recent.lock()
    }

    pub(super) fn first_row(&self) -> MutexGuard<'_, FirstRow> {
        self.first_row.lock()
    }

    /// Returns when the first message was received, if that is known without the disk.
    pub(super) fn known_oldest(&self) -> Option<u64> {
        let has_only_rows = self.head().is_empty();
        self.first_row().received_at.filter(|_| has_only_rows)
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

    /// Returns the queue, or a detached empty one if the id is unknown: a [`QueueId`] may come from another store.
    pub(super) fn by_id_or_empty(&self, id: QueueId) -> Arc<Queue> {
        self.by_id(id).unwrap_or_else(|| Arc::new(Queue::new(id, String::new())))
    }

    pub(super) fn sub_queues(&self, id: QueueId) -> Vec<Arc<Queue>> {
        self.read(|directory| {
            let parent = directory.by_id.get(&id.0).filter(|_| !directory.sub_queues.is_empty());
            parent.and_then(|parent| directory.sub_queues.get(&fold(&parent.name))).cloned().unwrap_or_default()
        })
    }

    pub(super) fn names(&self) -> Vec<(String, QueueId)> {
        let mut names: Vec<_> =
            self.read(|directory| directory.by_id.values().map(|queue| (queue.name.clone(), queue.id)).collect());
        names.sort_unstable();
        names
    }

    pub(super) fn occupied(&self) -> Vec<(String, QueueId)> {
        let mut names: Vec<_> = self.read(|directory| {
            let occupied = directory.by_id.values().filter(|queue| queue.depth().messages > 0);
            occupied.map(|queue| (queue.name.clone(), queue.id)).collect()
        });
        names.sort_unstable();
        names
    }

    /// Returns the total depth of all queues.
    pub(super) fn depth(&self) -> Depth {
        self.read(|directory| directory.by_id.values().map(|queue| queue.depth()).fold(Depth::default(), Depth::plus))
    }

    /// Wakes all readers after the store was reopened or closed.
    pub(super) fn wake_all(&self) {
        self.read(|directory| directory.by_id.values().for_each(|queue| queue.wake()));
    }

    fn withdraw(&self, id: QueueId) {
        let mut directory = self.0.write();
        let QueueIndex { by_name, by_id, sub_queues } = &mut *directory;
        if let Some(queue) = by_id.remove(&id.0) {
            let name = fold(&queue.name);
            by_name.remove(&name);
            if let Some(siblings) = parent_queue_of(&name).and_then(|parent| sub_queues.get_mut(parent)) {
                siblings.retain(|sibling| sibling.id != id);
            }
        }
    }

    fn publish(&self, id: QueueId, row: &QueueRow, entered: u64) -> Arc<Queue> {
        let queue = self.by_id(id).unwrap_or_else(|| {
            let queue = Arc::new(Queue::new(id, row.name.clone()));
            let mut directory = self.0.write();
            let name = fold(&row.name);
            if let Some(parent) = parent_queue_of(&name) {
                directory.sub_queues.entry(parent.to_owned()).or_default().push(queue.clone());
            }
            directory.by_name.insert(name, id);
            directory.by_id.insert(id.0, queue.clone());
            queue
        });
        let mut first_row = queue.first_row();
        *first_row = FirstRow { version: first_row.version + 1, received_at: None };
        drop(first_row);
        queue.count_entered(entered);
        queue.messages.store(row.messages, Ordering::Relaxed);
        queue.bytes.store(row.bytes, Ordering::Relaxed);
        queue
    }

    fn read<T>(&self, look: impl FnOnce(&QueueIndex) -> T) -> T {
        look(&self.0.read())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queue_names_are_case_insensitive() {
        let mut ledger = QueueLedger::from_rows([]);
        let orders = ledger.queue("private$\\Aufträge").unwrap();
        assert_eq!(ledger.queue("PRIVATE$\\AUFTRÄGE"), Some(orders));
        assert_ne!(ledger.queue("private$\\other"), Some(orders));
    }

    #[test]
    fn sub_queues_count_towards_their_parent_and_journals_do_not() {
        let mut ledger = QueueLedger::from_rows([]);
        let names = ["private$\\a;x", "private$\\A", "private$\\a;Y", "private$\\a;journal", "private$\\b;x"];
        let queues = names.map(|name| ledger.queue(name).unwrap());
        for (queue, bytes) in queues.into_iter().zip([1, 10, 100, 1000, 10_000]) {
            ledger.add(queue, bytes);
        }
        assert_eq!(queues.map(|queue| ledger.bytes_with_sub_queues(queue)), [1, 111, 100, 1000, 10_000]);
        assert_eq!(["system$;deadletter", "outgoing:direct=os:h\\q;x"].map(parent_queue_of), [None, None]);
    }

    #[test]
    fn an_empty_queue_resets_its_byte_count() {
        let mut ledger = QueueLedger::from_rows([]);
        let queue = ledger.queue("q").unwrap();
        ledger.add(queue, 100);
        ledger.add(queue, 100);
        ledger.subtract(queue, Position::new(0, 0), 0);
        assert_eq!(ledger.bytes(), 200);
        ledger.subtract(queue, Position::new(0, 0), 100);
        assert_eq!((ledger.bytes(), ledger.account(queue).unwrap().row.bytes), (0, 0));
        ledger.subtract(queue, Position::new(0, 0), 100);
        assert_eq!(ledger.bytes(), 0);
    }

    #[test]
    fn arrival_numbers_continue_after_the_highest_of_all_queues() {
        let row = |next_arrival: u64| QueueRow { name: next_arrival.to_string(), messages: 0, bytes: 0, next_arrival };
        let ledger = QueueLedger::from_rows([(1, row(17)), (2, row(40)), (3, row(0))]);
        assert_eq!(ledger.next_arrival(), 40);
    }
}
