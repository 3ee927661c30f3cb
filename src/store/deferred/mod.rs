//! Deferred writes: each queue has an in-memory *head*, and a message that leaves it quickly never touches the disk.
//!
//! A message is *safe* once it is on disk or its reader has removed it. Only then is its [`OfferCallback`] notified and the
//! message recorded in the history and sequences: after a crash, the sender's retransmission must not count as a
//! duplicate.
//!
//! * `head`: in-memory messages, which readers see merged with those on disk.
//! * `pending`: messages that are not safe yet; checks requests together with the history and sequences.
//! * `parked`: requests that must wait until other messages are safe.
//! * `reservations`: id ranges that may have been read from memory, used to mark redeliveries after a crash.
//!
//! Requests run in a single order, on the thread that holds the writer state. While the writer is idle, a request that
//! needs no disk runs on the caller's thread.

pub(super) mod head;
pub(super) mod parked;
pub(super) mod pending;
pub(super) mod reservations;

use std::sync::atomic::Ordering;

use msmq::wire::{MessageId, UserMessage};

use self::pending::{BatchScopes, ExecutionPath, RESERVE};
use super::request_queue::Request;
use super::{Enqueued, NewMessage, Position, QueueId, Shared, Store, StoreError, StoredMessage, Stream, answer};

/// Policy for when a message is written to disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WritePolicy {
    /// Before any reader sees the message.
    AtOnce,
    /// On [`Store::write_head`], when memory runs out, or when a later request needs the disk.
    Late,
    /// Only when the message is moved to another queue, or on [`Store::write_head`]. Quotas do not apply; if memory is
    /// short, the message waits.
    Never,
}

/// An incoming message that its sender retains until it is on disk or forwarded, so that the write can be deferred.
pub struct Offer {
    /// The message. Its companions are stored when it is written or removed.
    pub message: NewMessage,
    /// The id assigned by the sender.
    pub id: MessageId,
    /// When the message is written to disk.
    pub writing: WritePolicy,
    /// Whether the message may already have been forwarded elsewhere.
    pub may_be_repeated: bool,
    /// Receives the outcome.
    pub waiter: Box<dyn OfferCallback>,
}

/// Callbacks for the outcome of an [`Offer`]. They may run on any thread and must not block.
pub trait OfferCallback: Send {
    /// Called when the message is queued, possibly only in memory. Must not call the store.
    fn taken(&mut self, position: Position);

    /// Called with the final outcome. [`Enqueued::Stored`] means that the message and all earlier ones in its sequence
    /// are on disk or forwarded.
    fn settled(self: Box<Self>, outcome: Result<Enqueued, StoreError>);

    /// Gives up the decoded form of the message, so that a reader need not decode the frame again. Called only after
    /// [`OfferCallback::taken`]. Must not call the store.
    fn take_decoded(&mut self) -> Option<Box<UserMessage>> {
        None
    }
}

/// Summary of a queue's in-memory messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeadState {
    /// Id of the queue.
    pub queue: QueueId,
    /// Number of messages in memory.
    pub messages: usize,
    /// Arrival number of the oldest message.
    pub oldest: u64,
    /// Arrival number of the newest message.
    pub newest: u64,
}

impl Store {
    /// Enqueues a message under its write policy. Otherwise like [`Store::submit`], and ordered with submitted
    /// messages.
    pub fn offer(&self, offer: Offer) {
        let shared = &self.writer.shared;
        let is_for_disk = offer.writing == WritePolicy::AtOnce;
        let request = Request::Offer(Box::new(offer));
        let left = if is_for_disk { Some(request) } else { shared.try_in_memory(request) };
        if let Some(request) = left
            && let Err(request) = shared.line.push_blocking(request)
        {
            request.fail(StoreError::Closed);
        }
    }

    /// Removes a duplicate key that has a source of its own from the history. The next commit records that.
    pub(crate) fn forget(&self, key: MessageId) {
        let shared = &self.writer.shared;
        if let Some(request) = shared.try_in_memory(Request::Forget { key }) {
            shared.push(request);
        }
    }

    /// Reserves an equal share of memory for each of this many queues that use [`WritePolicy::Never`].
    pub(crate) fn reserve_memory(&self, queues: usize) {
        self.writer.shared.heads.set_share(RESERVE.div_ceil(queues.max(1) as u64));
        // A parked message may fit now.
        self.writer.shared.line.nudge();
    }

    /// Writes all of a queue's in-memory messages to disk. On error they stay in memory.
    pub fn write_head(&self, queue: QueueId) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        let (done, outcome) = answer();
        self.writer.shared.push(Request::WriteHead { queue, done });
        outcome
    }

    /// Commits the history and sequence updates of messages that were never written. Every other commit does this too.
    pub fn checkpoint(&self) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        self.note(Vec::new())
    }

    /// Returns the state of each queue that has in-memory messages.
    pub fn heads(&self) -> Vec<HeadState> {
        self.writer.shared.heads.states()
    }

    /// Returns the size of a queue's in-memory messages.
    pub(crate) fn head_bytes(&self, queue: QueueId) -> u64 {
        self.writer.shared.queues.by_id_or_empty(queue).head().depth().bytes
    }

    /// Resolves when a queue missing from the last [`Store::heads`] result receives an in-memory message. Supports a
    /// single caller. Cancel safe.
    pub async fn head_filled(&self) {
        self.writer.shared.heads.filled().await;
    }

    /// Returns whether any of these messages exists only in memory.
    pub fn is_any_in_head(&self, queue: QueueId, positions: &[Position]) -> bool {
        self.writer.shared.queues.by_id(queue).is_some_and(|queue| {
            let head = queue.head();
            positions.iter().any(|position| head.get(*position).is_some())
        })
    }

    /// Takes the decoded form of each of these messages that is still in memory with it. See [`OfferCallback::take_decoded`].
    pub(crate) fn take_decoded(&self, queue: QueueId, messages: &[StoredMessage]) -> Vec<Option<Box<UserMessage>>> {
        self.writer.shared.queues.by_id_or_empty(queue).head().take_decoded(messages)
    }

    /// Ends a stream whose session has closed. Its parked messages are abandoned; the sender still has them.
    pub fn end_stream(&self, stream: &Stream) {
        stream.end();
        self.writer.shared.line.nudge();
    }
}

impl Shared {
    /// Runs a request on the calling thread if it needs no disk and no other request is ahead of it. Otherwise returns
    /// the request.
    pub(super) fn try_in_memory(&self, request: Request) -> Option<Request> {
        let mut idle = self.writer_state.lock();
        let Some(writer_state) = idle.as_deref_mut() else { return Some(request) };
        let is_next = self.line.is_idle() && !writer_state.is_behind_parked(&request);
        if !is_next
            || self.is_missing.load(Ordering::Acquire)
            || writer_state.way(self, &request, &BatchScopes::default()) != ExecutionPath::Memory
        {
            return Some(request);
        }
        let may_unpark = matches!(request, Request::Remove { .. }) && !writer_state.parked.is_empty();
        let news = writer_state.in_memory(self, request);
        drop(idle);
        if may_unpark {
            self.line.nudge();
        }
        news.tell();
        None
    }
}

#[cfg(test)]
mod tests;
