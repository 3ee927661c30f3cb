//! The balance of each route: accepted = delivered + waiting + kept + discarded.
//!
//! The store measures what entered a queue and what is still in it. The stages report here what became of each message
//! that left. A message that leaves unreported therefore shows as a balance that does not add up.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use msmq::Moment;
use msmq::net::Clock;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::discard::DiscardReason;
use super::queue_names::{FINAL_PREFIX, PREFIX};
use crate::store::{Position, QueueId, Store};

/// What became of the messages of one route since the bridge started. While messages flow, the figures are read at
/// slightly different moments. At rest, `accepted` is the sum of the others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RouteBalance {
    /// The route name; empty for the messages that matched no route.
    pub route: String,
    /// Messages that the route took over, including refused ones and those that its queues held at the start.
    pub accepted: u64,
    /// Messages that the broker confirmed, or that the destination machine acknowledged.
    pub delivered: u64,
    /// Messages that wait to be delivered.
    pub waiting: u64,
    /// Messages that are set aside, dead letters, or refused and kept.
    pub kept: u64,
    /// Messages that were discarded, each with the event `message_discarded`.
    pub discarded: u64,
}

/// Where messages are counted.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Account {
    /// A route's queue with its sub-queues, or an outgoing queue with the one for its sent messages.
    Queue(QueueId),
    /// The messages of a route that are in no queue of its own. The name is empty for those that matched no route.
    Route(String),
}

#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    /// What must be added to the messages that entered the queue to get those that were accepted.
    correction: i64,
    delivered: u64,
    /// Messages in the queues that all routes share, and in exchanges for refused messages.
    kept: u64,
    discarded: u64,
}

/// The accounts of a running bridge. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Balances {
    store: Store,
    clock: Clock,
    books: Arc<Mutex<Books>>,
}

#[derive(Debug, Default)]
struct Books {
    tallies: HashMap<Account, Tally>,
    /// The route that last used each outgoing queue.
    senders: HashMap<QueueId, String>,
    discards: BTreeMap<(String, DiscardReason), u64>,
    /// How many messages were discarded for a full quota, and when the last one was.
    overflow: Option<(u64, Moment)>,
    /// Whether the accounts have the messages that the shared queues held at the start.
    has_earlier: bool,
    /// How many of those have left before that.
    earlier_released: u64,
}

impl Balances {
    pub(crate) fn new(store: Store, clock: Clock) -> Self {
        Self { store, clock, books: Arc::default() }
    }

    /// Records that a route sends through this outgoing queue.
    pub(crate) fn assign(&self, queue: QueueId, route: &str) {
        self.books.lock().senders.insert(queue, route.to_owned());
    }

    /// Transfers a message that has failed in an outgoing queue, which routes can share, to the account of its own route.
    /// It is then kept or discarded.
    pub(crate) fn failed(&self, queue: QueueId, route: Option<&str>) -> Account {
        let account = Account::Route(route.unwrap_or_default().to_owned());
        self.withdrawn(Account::Queue(queue), 1);
        self.accepted(account.clone());
        account
    }

    /// Returns the account for the name of a queue.
    pub(crate) fn account_of(&self, name: &str) -> Account {
        let queue = match name.strip_prefix(FINAL_PREFIX) {
            Some(destination) => self.store.find(&format!("{PREFIX}{destination}")),
            None => self.store.find(name).filter(|_| !name.starts_with("system$;")),
        };
        queue.map_or(Account::Route(String::new()), Account::Queue)
    }

    /// Counts a message that was accepted without entering a queue of its route. It is then kept or discarded.
    pub(crate) fn accepted(&self, account: Account) {
        self.change(account, |tally| tally.correction += 1);
    }

    pub(crate) fn delivered(&self, account: Account, count: usize) {
        self.change(account, |tally| tally.delivered += count as u64);
    }

    /// Counts messages that went to a shared queue or to an exchange for refused messages.
    pub(crate) fn kept(&self, account: Account, count: usize) {
        self.change(account, |tally| tally.kept += count as u64);
    }

    /// Counts messages that are no longer the route's: the broker still has them, or they were moved to another route.
    pub(crate) fn withdrawn(&self, account: Account, count: usize) {
        self.change(account, |tally| tally.correction = tally.correction.saturating_sub_unsigned(count as u64));
    }

    /// Takes a message that has left a shared queue out of its account.
    pub(crate) fn released(&self, account: Account, position: Position) {
        let books = &mut *self.books.lock();
        if !books.has_earlier && !self.store.is_new(position) {
            books.earlier_released += 1;
            return;
        }
        // Its queue may have been created after it was kept.
        let has_kept = books.tallies.get(&account).is_some_and(|tally| tally.kept > 0);
        let tally = books.tallies.entry(if has_kept { account } else { Account::Route(String::new()) }).or_default();
        if tally.kept > 0 {
            tally.kept -= 1;
            tally.correction -= 1;
        }
    }

    /// Returns a number that changes when a message from before the start leaves a shared queue.
    pub(crate) fn earlier_released(&self) -> u64 {
        self.books.lock().earlier_released
    }

    /// Enters the messages that the shared queues held at the start. Returns `false`, and enters none, if
    /// [`Self::earlier_released`] has changed since the count began.
    pub(crate) fn enter_earlier(&self, counts: HashMap<Account, u32>, released: u64) -> bool {
        let mut books = self.books.lock();
        if books.earlier_released != released {
            return false;
        }
        for (account, count) in counts {
            let tally = books.tallies.entry(account).or_default();
            tally.correction += i64::from(count);
            tally.kept += u64::from(count);
        }
        books.has_earlier = true;
        true
    }

    pub(super) fn discarded(&self, account: Account, route: &str, reason: DiscardReason) {
        let mut books = self.books.lock();
        books.tallies.entry(account).or_default().discarded += 1;
        *books.discards.entry((route.to_owned(), reason)).or_default() += 1;
        if reason == DiscardReason::QuotaFull {
            books.overflow = Some((books.overflow.map_or(0, |(count, _)| count) + 1, self.clock.now()));
        }
    }

    /// Returns how many messages were discarded for a full quota, and how long ago the last one was.
    pub(crate) fn overflow(&self) -> Option<(u64, Duration)> {
        self.books.lock().overflow.map(|(count, at)| (count, self.clock.now().saturating_since(at)))
    }

    /// Records that the quota has room again.
    pub(crate) fn end_overflow(&self) {
        self.books.lock().overflow = None;
    }

    /// Returns the number of discarded messages by route and reason.
    pub(crate) fn discards(&self) -> BTreeMap<(String, DiscardReason), u64> {
        self.books.lock().discards.clone()
    }

    /// Returns how many messages entered an outgoing queue or a route's queue. Pass it to [`Self::close`].
    pub(crate) fn entered(&self, queue: QueueId) -> u64 {
        self.store.entered(queue) + self.sent_queue(queue).map_or(0, |sent| self.store.entered(sent))
    }

    /// Transfers the account of a dropped outgoing queue to its route.
    pub(crate) fn close(&self, queue: QueueId, entered: u64) {
        let mut books = self.books.lock();
        let closed = books.tallies.remove(&Account::Queue(queue)).unwrap_or_default();
        if let Some(route) = books.senders.remove(&queue) {
            let tally = books.tallies.entry(Account::Route(route)).or_default();
            tally.correction += closed.correction.saturating_add_unsigned(entered);
            tally.delivered += closed.delivered;
        }
    }

    /// Returns the outgoing queues that each route has used.
    pub(crate) fn queues_by_sender(&self) -> HashMap<String, Vec<QueueId>> {
        let mut queues = HashMap::<_, Vec<_>>::new();
        for (queue, route) in &self.books.lock().senders {
            queues.entry(route.clone()).or_default().push(*queue);
        }
        queues
    }

    /// Returns the balance of a route that uses these queues.
    pub(crate) fn of(&self, route: &str, queues: &[QueueId]) -> RouteBalance {
        let mut balance = RouteBalance { route: route.to_owned(), ..RouteBalance::default() };
        let mut correction = 0;
        for account in queues.iter().copied().map(Account::Queue).chain([Account::Route(route.to_owned())]) {
            let tally = self.books.lock().tallies.get(&account).copied().unwrap_or_default();
            correction += tally.correction;
            balance.delivered += tally.delivered;
            balance.kept += tally.kept;
            balance.discarded += tally.discarded;
        }
        for &queue in queues {
            // These have reached their queue on Windows, and only wait for a program to read them.
            balance.delivered += self.sent_queue(queue).map_or(0, |sent| self.store.depth(sent).messages);
            balance.waiting += self.store.depth(queue).messages;
            balance.kept += self.store.sub_queue_depth(queue).messages;
            balance.accepted += self.entered(queue);
        }
        balance.accepted = balance.accepted.saturating_add_signed(correction);
        balance
    }

    fn sent_queue(&self, queue: QueueId) -> Option<QueueId> {
        let name = self.store.queue_name(queue)?;
        self.store.find(&format!("{FINAL_PREFIX}{}", name.strip_prefix(PREFIX)?))
    }

    fn change(&self, account: Account, change: impl FnOnce(&mut Tally)) {
        change(self.books.lock().tallies.entry(account).or_default());
    }
}
