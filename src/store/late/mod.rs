//! Late rows: a queue has a head in memory, and a message that leaves it soon never touches the disk.
//!
//! A message is *safe* when it has a row or its reader has removed it. Only then is its [`Waiter`] told, and only then do
//! history and sequences know it: after a crash its sender's next copy must not count as a duplicate.
//!
//! * `head` — the messages without rows, which readers see beside those with rows.
//! * `pending` — what is on its way and not safe yet; it judges requests together with history and sequences.
//! * `parked` — requests that can't be judged before others are safe.
//! * `reservations` — which messages may have been read without a row, for the marks after a crash.
//!
//! All requests are done in one order, by whoever has the books. While the writer is idle, a caller whose request needs no disk
//! does it on its own thread.

pub(super) mod head;
pub(super) mod parked;
pub(super) mod pending;
pub(super) mod reservations;

use std::sync::PoisonError;
use std::sync::atomic::Ordering;

use self::pending::{RESERVE, Round, Way};
use super::line::Request;
use super::{Enqueued, NewMessage, Position, QueueId, Shared, Store, StoreError, Stream, answer};
use crate::mqqb::wire::MessageId;

/// When a message gets its row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Writing {
    /// Before any reader sees it.
    AtOnce,
    /// With [`Store::write_head`], or when memory runs out, or when something behind it needs the disk.
    Late,
    /// Only when it is moved to another queue, or with [`Store::write_head`]. Quotas don't concern it. It waits for memory.
    Never,
}

/// A message of a sender that keeps it until it is safe.
pub struct Offer {
    /// The message. Its companions are stored with its row or with its removal.
    pub message: NewMessage,
    /// What its sender calls it.
    pub id: MessageId,
    /// When it gets its row.
    pub writing: Writing,
    /// Somebody else may have passed it on before.
    pub may_be_repeated: bool,
    /// Who is told what becomes of it.
    pub waiter: Box<dyn Waiter>,
}

/// Who waits for an [`Offer`]. It is called on any thread, and must be quick.
pub trait Waiter: Send {
    /// The message is in its queue, and may not be safe yet. This must not call the store.
    fn taken(&mut self, position: Position);

    /// With [`Enqueued::Stored`] the message is safe, and so are all before it in its sequence.
    fn settled(self: Box<Self>, outcome: Result<Enqueued, StoreError>);
}

/// The messages of a queue that have no rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeadState {
    /// The queue.
    pub queue: QueueId,
    /// How many there are.
    pub messages: usize,
    /// The running number of the oldest.
    pub oldest: u64,
    /// The running number of the newest.
    pub newest: u64,
}

impl Store {
    /// Puts a message into its queue. As [`Store::submit`] otherwise, and in order with what is submitted.
    pub fn offer(&self, offer: Offer) {
        let shared = &self.writer.shared;
        let is_for_disk = offer.writing == Writing::AtOnce;
        let request = Request::Offer(offer);
        let left = if is_for_disk { Some(request) } else { shared.try_in_memory(request) };
        if let Some(request) = left
            && let Err(request) = shared.line.push_when_there_is_room(request)
        {
            request.fail(StoreError::Closed);
        }
    }

    /// Reserves an equal share of memory for each of this many queues that use [`Writing::Never`].
    pub(crate) fn reserve_memory(&self, queues: usize) {
        self.writer.shared.heads.set_share(RESERVE.div_ceil(queues.max(1) as u64));
        // A parked message may fit now.
        self.writer.shared.line.nudge();
    }

    /// Writes the rows of all messages in a queue's head. After an error they are still there.
    pub fn write_head(&self, queue: QueueId) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        let (done, outcome) = answer();
        self.writer.shared.push(Request::WriteHead { queue, done });
        outcome
    }

    /// Writes what history and sequences have learnt of messages without rows. Every other commit does that, too.
    pub fn checkpoint(&self) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        self.note(Vec::new())
    }

    /// The heads that have messages.
    pub fn heads(&self) -> Vec<HeadState> {
        self.writer.shared.heads.states()
    }

    /// Resolves when a head that [`Store::heads`] did not give last has had a message. For one caller. Cancel safe.
    pub async fn head_filled(&self) {
        self.writer.shared.heads.filled().await;
    }

    /// Whether one of these messages has no row.
    pub fn is_any_in_head(&self, queue: QueueId, positions: &[Position]) -> bool {
        self.writer.shared.queues.by_id(queue).is_some_and(|queue| {
            let head = queue.head();
            positions.iter().any(|position| head.get(*position).is_some())
        })
    }

    /// Nobody listens for a stream any more. Its messages that still wait to be taken are given up: their sender has them.
    pub fn end_stream(&self, stream: &Stream) {
        stream.end();
        self.writer.shared.line.nudge();
    }
}

impl Shared {
    /// Does a request on this thread, if it needs no disk and nothing is before it. Gives it back otherwise.
    pub(super) fn try_in_memory(&self, request: Request) -> Option<Request> {
        let mut idle = self.books.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(books) = idle.as_deref_mut() else { return Some(request) };
        let is_next = self.line.is_idle() && !books.is_behind_parked(&request);
        if !is_next
            || self.is_missing.load(Ordering::Acquire)
            || books.way(self, &request, &Round::default()) != Way::Memory
        {
            return Some(request);
        }
        let may_unpark = matches!(request, Request::Remove { .. }) && !books.parked.is_empty();
        let news = books.in_memory(self, request);
        drop(idle);
        if may_unpark {
            self.line.nudge();
        }
        news.tell();
        None
    }
}
