//! A queue's in-memory head: the messages that have not been written to disk.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use msmq::wire::UserMessage;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{HeadState, Offer, WritePolicy};
use crate::store::depth::Queue;
use crate::store::{Depth, Position, StoredMessage};

/// The messages of one queue that exist only in memory. Only the thread that holds the writer state adds or removes
/// messages.
#[derive(Default)]
pub(in crate::store) struct MemoryHead {
    messages: BTreeMap<Position, Box<Offer>>,
    bytes: u64,
    /// Write policy of the newest message. After a route change it also applies to the older ones.
    writing: Option<WritePolicy>,
    /// Whether this queue is listed in [`MemoryHeads`].
    is_listed: bool,
    /// Whether the readers were woken since one of them last read the head. A burst then wakes them only once.
    has_woken_readers: bool,
}

impl MemoryHead {
    pub(in crate::store) fn depth(&self) -> Depth {
        Depth { messages: self.messages.len() as u64, bytes: self.bytes }
    }

    pub(in crate::store) fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// Returns the write policy, or `None` if the head has never held a message.
    pub(in crate::store) const fn writing(&self) -> Option<WritePolicy> {
        self.writing
    }

    pub(in crate::store) fn get(&self, position: Position) -> Option<&Offer> {
        self.messages.get(&position).map(Box::as_ref)
    }

    /// Iterates over the messages in reading order.
    pub(in crate::store) fn iter(&self) -> impl Iterator<Item = (Position, &Offer)> {
        self.iter_from(Position { inverse_priority: 0, arrival: 0 })
    }

    pub(in crate::store) fn iter_from(&self, first: Position) -> impl Iterator<Item = (Position, &Offer)> {
        self.messages.range(first..).map(|(position, offer)| (*position, offer.as_ref()))
    }

    /// Returns the arrival numbers of the oldest and the newest message.
    pub(in crate::store) fn span(&self) -> Option<(u64, u64)> {
        let of_priority = |inverse_priority| {
            let end = |arrival| Position { inverse_priority, arrival };
            let mut arrivals = self.messages.range(end(0)..=end(u64::MAX)).map(|(position, _)| position.arrival);
            let oldest = arrivals.next()?;
            Some((oldest, arrivals.next_back().unwrap_or(oldest)))
        };
        (0..=crate::store::schema::LOWEST).filter_map(of_priority).reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))
    }

    /// Makes the next message wake the readers. Every reader calls this under the same lock as it reads the head.
    pub(in crate::store) const fn mark_read(&mut self) {
        self.has_woken_readers = false;
    }

    /// `messages` are in reading order, so one walk finds them all.
    pub(super) fn take_decoded(&mut self, messages: &[StoredMessage]) -> Vec<Option<Box<UserMessage>>> {
        let Some(first) = messages.first() else { return Vec::new() };
        let mut offers = self.messages.range_mut(first.position..).peekable();
        let take = |message: &StoredMessage| {
            while offers.next_if(|(position, _)| **position < message.position).is_some() {}
            offers.next_if(|(position, _)| **position == message.position)?.1.waiter.take_decoded()
        };
        messages.iter().map(take).collect()
    }

    pub(super) fn remove(&mut self, position: Position) -> Option<Box<Offer>> {
        let offer = self.messages.remove(&position)?;
        self.bytes -= offer.message.frame.len() as u64;
        Some(offer)
    }
}

impl Offer {
    /// Returns the message in the form that readers receive.
    pub(in crate::store) fn read(&self, position: Position) -> StoredMessage {
        StoredMessage {
            position,
            frame: self.message.frame.clone(),
            received_at: self.message.received_at,
            may_be_repeated: self.may_be_repeated,
            marks: self.message.marks,
            reason: None,
        }
    }
}

impl fmt::Debug for MemoryHead {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.depth().fmt(f)
    }
}

/// List of the queues that may have in-memory messages, so that idle queues need not be scanned.
#[derive(Default)]
pub(in crate::store) struct MemoryHeads {
    queues: Mutex<Vec<Arc<Queue>>>,
    filled: Notify,
    share: AtomicU64,
}

impl MemoryHeads {
    /// Bytes reserved for each head whose messages are never written.
    pub(super) fn share(&self) -> u64 {
        self.share.load(Ordering::Relaxed)
    }

    pub(super) fn set_share(&self, bytes: u64) {
        self.share.store(bytes, Ordering::Relaxed);
    }

    /// Puts a message into a queue's head and wakes its readers.
    pub(super) fn insert(&self, queue: &Arc<Queue>, position: Position, offer: Box<Offer>) {
        queue.count_entered(1);
        let (insertion, mut head) = (queue.lock_insertion(), queue.head());
        head.bytes += offer.message.frame.len() as u64;
        head.writing = Some(offer.writing);
        head.messages.insert(position, offer);
        let has_woken_readers = std::mem::replace(&mut head.has_woken_readers, true);
        let was_listed = std::mem::replace(&mut head.is_listed, true);
        drop((head, insertion));
        if !was_listed {
            self.queues.lock().push(Arc::clone(queue));
            self.filled.notify_one();
        }
        if !has_woken_readers {
            queue.wake();
        }
    }

    pub(in crate::store) fn queues(&self) -> Vec<Arc<Queue>> {
        self.queues.lock().clone()
    }

    /// Returns the state of each non-empty head, and removes empty ones from the list.
    pub(super) fn states(&self) -> Vec<HeadState> {
        let mut states = Vec::new();
        self.queues.lock().retain(|queue| {
            let mut head = queue.head();
            let messages = head.messages.len();
            states.extend(head.span().map(|(oldest, newest)| HeadState { queue: queue.id, messages, oldest, newest }));
            head.is_listed = messages > 0;
            head.is_listed
        });
        states
    }

    pub(super) async fn filled(&self) {
        self.filled.notified().await;
    }
}
