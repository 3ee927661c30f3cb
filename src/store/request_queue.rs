//! The writer's request queue. The next batch accumulates here while the current one is synced.

use std::collections::{HashMap, VecDeque};
use std::sync::OnceLock;
use std::thread::{self, ThreadId};
use std::time::Duration;

use msmq::wire::MessageId;
use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::sync::Notify;

use super::deferred::reservations::IdBlock;
use super::{
    DeliveryUpdate, Enqueued, Letter, LetterOutcome, NewDelivery, NewMessage, Note, Offer, Origin, OverflowAction,
    Position, QueueId, Reason, Refusal, RefusalKind, Requeue, Requeued, RetentionQueue, SetAside, StoreError,
    StoredDelivery, Stream, Transfer, Transferred,
};

/// Maximum number of queued messages. Removals are not counted: they are bounded by the messages that readers have
/// returned.
const MOST_MESSAGES: usize = 8192;
/// Maximum frame bytes in the request queue.
const MOST_BYTES: usize = 32 << 20;
/// Limits of one batch: number of requests and frame bytes.
const BATCH_REQUESTS: usize = 4096;
const BATCH_BYTES: usize = 16 << 20;
/// Called with the outcome on the writer's thread.
pub(super) type CompletionCallback<T> = Box<dyn FnOnce(Result<T, StoreError>) + Send>;

/// Like a [`CompletionCallback`], with an outcome for each delivery.
type DeliveriesCallback = Box<dyn FnOnce(Vec<Result<StoredDelivery, StoreError>>) + Send>;

/// Examines a message by its position and the start of its frame. Runs on the writer's thread.
pub(crate) type FrameTest = Box<dyn Fn(Position, &[u8]) -> bool + Send>;

/// A request to the store's writer.
pub(super) enum Request {
    /// A message that goes into an in-memory head, or is converted to a [`Request::Store`].
    Offer(Box<Offer>),
    WriteHead {
        queue: QueueId,
        done: CompletionCallback<()>,
    },
    /// Writes in-memory messages to disk. Created by the writer itself.
    Rows {
        queue: QueueId,
        rows: Vec<DeferredRow>,
        /// Whether `rows` covers the entire head.
        is_whole: bool,
    },
    /// Reserves id blocks, each with the arrival time of one of its messages. Created by the writer itself.
    Reserve {
        blocks: HashMap<IdBlock, u64>,
    },
    Store {
        message: NewMessage,
        may_be_repeated: bool,
        done: CompletionCallback<Enqueued>,
    },
    StoreDeliveries {
        deliveries: Vec<NewDelivery>,
        done: DeliveriesCallback,
    },
    UpdateDeliveries {
        update: DeliveryUpdate,
        done: CompletionCallback<()>,
    },
    Refuse {
        refusal: Refusal,
        kind: RefusalKind,
        letter: Option<Letter>,
        done: CompletionCallback<(Enqueued, LetterOutcome)>,
    },
    /// Stores the acknowledgments and dead letter for a refused message.
    Replace {
        instead: OverflowAction,
        stream: Option<Stream>,
        done: CompletionCallback<Enqueued>,
    },
    Remove {
        queue: QueueId,
        positions: Vec<Position>,
        companions: Vec<NewMessage>,
        /// Queue that receives the removed messages.
        keep: Option<RetentionQueue>,
        /// Receives the number of messages that were not kept.
        done: CompletionCallback<u64>,
    },
    Transfer {
        transfer: Transfer,
        /// Replaces the marks of the messages.
        marks: Option<u8>,
        done: CompletionCallback<Transferred>,
    },
    Requeue {
        from: QueueId,
        items: Vec<Requeue>,
        reason: Reason,
        done: CompletionCallback<Vec<Requeued>>,
    },
    /// Stores a message that was queued before.
    Restore {
        message: NewMessage,
        reason: Option<SetAside>,
        provenance: Origin,
        /// Whether a broker has delivered it, so that the store's quota does not apply.
        is_delivery: bool,
        done: CompletionCallback<Enqueued>,
    },
    /// Removes the messages that pass a test, from whichever of the queues has them.
    RemoveMatching {
        queues: Vec<QueueId>,
        positions: Vec<Position>,
        test: FrameTest,
        done: CompletionCallback<Vec<Position>>,
    },
    /// Moves messages to the same positions in another queue.
    Shift {
        from: QueueId,
        positions: Vec<Position>,
        to: QueueId,
        /// The bits to add to the marks of some of them.
        marks: Vec<(Position, u8)>,
        done: CompletionCallback<Result<(), StoreError>>,
    },
    BeginEpoch {
        now: u32,
        done: CompletionCallback<Vec<(u64, u32)>>,
    },
    TakeOrdinals {
        from: Option<u32>,
        count: u32,
        done: CompletionCallback<u32>,
    },
    OpenQueue {
        name: String,
        done: CompletionCallback<QueueId>,
    },
    DropQueues {
        queues: Vec<QueueId>,
        /// Final check, called only if all other conditions hold.
        unused: Box<dyn Fn() -> bool + Send>,
        done: CompletionCallback<bool>,
    },
    Expire {
        now: u64,
        done: CompletionCallback<usize>,
    },
    /// Removes a duplicate key from the history. Needs no transaction of its own.
    Forget {
        key: MessageId,
    },
    Note {
        notes: Vec<Note>,
        done: CompletionCallback<()>,
    },
}

/// An in-memory message that is to be written at its existing position.
pub(super) struct DeferredRow {
    pub(super) position: Position,
    pub(super) message: NewMessage,
    pub(super) may_be_repeated: bool,
}

impl Request {
    fn messages(&self) -> usize {
        match self {
            Self::Offer(_) | Self::Store { .. } | Self::Restore { .. } => 1,
            Self::StoreDeliveries { deliveries, .. } => deliveries.len(),
            _ => 0,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Offer(offer) => offer.message.frame.len(),
            Self::StoreDeliveries { deliveries, .. } => deliveries.iter().map(|it| it.message.frame.len()).sum(),
            Self::Store { message, .. } | Self::Restore { message, .. } => message.frame.len(),
            Self::Refuse { letter, .. } | Self::Replace { instead: OverflowAction { dead_letter: letter, .. }, .. } => {
                letter.as_ref().map_or(0, |letter| letter.0.frame.len())
            }
            _ => 0,
        }
    }
}

/// A request to close the store.
pub(super) struct CloseRequest {
    pub(super) clean: bool,
    pub(super) done: CompletionCallback<()>,
}

/// What the writer does next.
pub(super) enum WriterWork {
    /// Requests to apply in order. May be empty if the writer was only woken.
    Batch(Vec<Request>),
    /// The queue is closed and empty.
    Close(Option<CloseRequest>),
}

#[derive(Default)]
pub(super) struct RequestQueue {
    waiting: Mutex<RequestQueueState>,
    /// Signals the writer that there is work.
    work: Condvar,
    /// Signals free capacity to blocked threads; `capacity_for_tasks` does the same for async tasks.
    room: Condvar,
    capacity_for_tasks: Notify,
    writer: OnceLock<ThreadId>,
}

#[derive(Default)]
struct RequestQueueState {
    requests: VecDeque<Request>,
    messages: usize,
    bytes: usize,
    nudged: bool,
    closed: bool,
    closing: Option<CloseRequest>,
}

impl RequestQueueState {
    fn has_room(&self) -> bool {
        self.closed || (self.messages < MOST_MESSAGES && self.bytes < MOST_BYTES)
    }

    fn pop(&mut self) -> Option<Request> {
        let request = self.requests.pop_front()?;
        self.messages -= request.messages();
        self.bytes -= request.bytes();
        Some(request)
    }
}

impl RequestQueue {
    /// Registers the calling thread as the writer. It never waits for capacity, since only it can free any.
    pub(super) fn serve_on_this_thread(&self) {
        let _ = self.writer.set(thread::current().id());
    }

    pub(super) fn is_writer_thread(&self) -> bool {
        self.writer.get() == Some(&thread::current().id())
    }

    /// Enqueues a message, blocking until there is capacity. Returns the request if the store is closed.
    #[expect(clippy::result_large_err, reason = "the error returns the request to the caller")]
    pub(super) fn push_blocking(&self, request: Request) -> Result<(), Request> {
        let mut waiting = self.waiting.lock();
        if !self.is_writer_thread() {
            while !waiting.has_room() {
                self.room.wait(&mut waiting);
            }
        }
        self.push_locked(waiting, request)
    }

    /// Enqueues a request without waiting for capacity. Returns the request if the store is closed.
    #[expect(clippy::result_large_err, reason = "the error returns the request to the caller")]
    pub(super) fn push(&self, request: Request) -> Result<(), Request> {
        self.push_locked(self.waiting.lock(), request)
    }

    #[expect(clippy::result_large_err, reason = "the error returns the request to the caller")]
    fn push_locked(&self, mut waiting: MutexGuard<'_, RequestQueueState>, request: Request) -> Result<(), Request> {
        if waiting.closed {
            return Err(request);
        }
        waiting.messages += request.messages();
        waiting.bytes += request.bytes();
        let wakes = waiting.requests.is_empty();
        waiting.requests.push_back(request);
        drop(waiting);
        if wakes {
            self.work.notify_one();
        }
        Ok(())
    }

    /// Resolves when there is capacity or the store is closed.
    pub(super) async fn room(&self) {
        loop {
            let mut notified = std::pin::pin!(self.capacity_for_tasks.notified());
            notified.as_mut().enable();
            if self.waiting.lock().has_room() {
                return;
            }
            notified.await;
        }
    }

    /// Stops accepting requests; queued ones are still processed. Only the first call takes effect.
    pub(super) fn close(&self, closing: Option<CloseRequest>) -> Result<(), Option<CloseRequest>> {
        let mut waiting = self.waiting.lock();
        if waiting.closed {
            return Err(closing);
        }
        waiting.closed = true;
        waiting.closing = closing;
        drop(waiting);
        self.work.notify_one();
        self.room.notify_all();
        self.capacity_for_tasks.notify_waiters();
        Ok(())
    }

    /// Wakes the writer without a request, so that it rechecks the database and parked requests.
    pub(super) fn nudge(&self) {
        self.waiting.lock().nudged = true;
        self.work.notify_one();
    }

    /// Returns whether the queue is open and empty.
    pub(super) fn is_idle(&self) -> bool {
        let waiting = self.waiting.lock();
        waiting.requests.is_empty() && !waiting.closed
    }

    /// Waits for work.
    pub(super) fn wait(&self) {
        let mut waiting = self.waiting.lock();
        while waiting.requests.is_empty() && !waiting.closed && !waiting.nudged {
            self.work.wait(&mut waiting);
        }
    }

    /// Dequeues the next batch, up to the limits of one transaction.
    pub(super) fn take(&self) -> WriterWork {
        let mut waiting = self.waiting.lock();
        let was_nudged = std::mem::take(&mut waiting.nudged);
        let batch = Self::take_locked(&mut waiting);
        if batch.is_empty() && waiting.closed && !was_nudged {
            return WriterWork::Close(waiting.closing.take());
        }
        drop(waiting);
        self.notify_capacity();
        WriterWork::Batch(batch)
    }

    /// Dequeues a batch without blocking, and returns whether the store is closing.
    pub(super) fn drain(&self) -> (Vec<Request>, bool) {
        let mut waiting = self.waiting.lock();
        let batch = Self::take_locked(&mut waiting);
        let closed = waiting.closed;
        drop(waiting);
        self.notify_capacity();
        (batch, closed)
    }

    /// Sleeps for `how_long`, or until the store is closed.
    pub(super) fn pause(&self, how_long: Duration) {
        self.work.wait_while_for(&mut self.waiting.lock(), |waiting| !waiting.closed, how_long);
    }

    fn take_locked(waiting: &mut RequestQueueState) -> Vec<Request> {
        let mut batch = Vec::with_capacity(waiting.requests.len().min(BATCH_REQUESTS));
        let mut bytes = 0;
        while batch.len() < BATCH_REQUESTS && bytes < BATCH_BYTES {
            let Some(request) = waiting.pop() else { break };
            bytes += request.bytes();
            batch.push(request);
        }
        batch
    }

    fn notify_capacity(&self) {
        self.room.notify_all();
        self.capacity_for_tasks.notify_waiters();
    }
}
