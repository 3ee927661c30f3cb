//! Durable message queues.
//!
//! The store has one redb database and one writer thread. It uses group commit without a timer: the next batch
//! accumulates while a commit is synced. Only `writer.rs` opens write transactions, and redb's types do not leave this
//! module.
//!
//! * `schema`: the on-disk format.
//! * `request_queue`: requests waiting for the writer.
//! * `writer`: the thread that commits, and recovers from failed commits. `batch` applies requests to the tables.
//! * [`Reader`]: reads a queue in order, without waiting for the writer.
//! * `deferred`: in-memory queue heads, whose messages are written late or never.
//! * `recent`: copies of the newest rows, for a reader that keeps up.
//! * `latest`: the most recent messages of a queue.
//! * `transfer`, `requeue`: moves between queues. `registry`: creates, finds and drops queues.
//! * `health`: usage, free space and write failures. `quota`: the limit that all queues share.
//! * `depth`: message and byte counts. `history`: duplicate detection.
//! * `watermark`: a checkpoint of the id counters. `recovery`: verify, backup and salvage.
//! * `database`: opens the file, or a test backend.
//!
//! Once the callback of [`Store::submit`] receives [`Enqueued::Stored`], the message stays readable and unchanged until
//! it is removed, even after a crash or power loss. After an error the message may still be on disk, because an I/O
//! error leaves the commit's outcome unknown. The unacknowledged sender then retransmits, and the history detects the
//! duplicate.

mod batch;
mod broker_history;
mod database;
mod database_file;
mod deferred;
mod deliveries;
mod depth;
mod engine_errors;
mod gaps;
mod health;
mod history;
mod latest;
mod liveness;
mod notes;
mod queue_names;
mod quota;
mod reader;
mod recent;
pub(crate) mod recovery;
mod registry;
mod request_queue;
mod requests;
mod requeue;
mod schema;
mod sequences;
mod spare;
mod stream;
mod transfer;
pub(crate) mod watermark;
mod writer;

use std::fmt;
use std::future::Future;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::{self, JoinHandle};

use bytes::Bytes;
use msmq::sequence::{IncomingSequence, OrderCheck};
use msmq::wire::MessageId;
use parking_lot::{Mutex, RwLock};
use redb::{ReadTransaction, ReadableDatabase};
use tokio::sync::oneshot;

use self::batch::WriterState;
pub(crate) use self::broker_history::BrokerMessageDigest;
pub use self::database::Medium;
use self::database::{Engine, FileId, StoreLocation};
pub(crate) use self::deferred::HeadState;
use self::deferred::head::MemoryHeads;
pub use self::deferred::{Offer, OfferCallback, WritePolicy};
pub(crate) use self::deliveries::{DeliveryRecord, DeliveryUpdate, NewDelivery, ProtectedRow, RowKey, StoredDelivery};
use self::depth::Queues;
use self::engine_errors::{AFTER_DAMAGE, DatabaseFailure, catch_engine_panic};
use self::health::WriteCounters;
pub(crate) use self::health::{StoreCondition, VolumeSpace};
pub(crate) use self::latest::LatestMessages;
use self::liveness::WriterHeartbeat;
pub use self::liveness::WriterLiveness;
pub use self::notes::{Note, NoteCategory};
pub(crate) use self::notes::{NoteEntry, notes_in};
use self::queue_names::QueueNames;
use self::quota::StoreQuota;
use self::reader::ReadFailure;
pub use self::reader::Reader;
pub(crate) use self::reader::{Origin, RoutedMessage};
pub use self::registry::queues_in;
use self::request_queue::{CloseRequest, CompletionCallback, Request, RequestQueue};
pub(crate) use self::requests::{CorrelationKey, RequestRecord, Requester};
pub(crate) use self::requeue::{Change, Requeue, Requeued};
pub(crate) use self::sequences::SequenceState;
pub use self::sequences::{InSequence, ReturnAddress, SequenceKey};
pub use self::stream::Stream;
pub(crate) use self::transfer::Transferred;
pub use self::transfer::{IfFull, OverflowAction, Reason, RetentionQueue, SetAside, Transfer, TransferItem};
use self::watermark::Provenance;
pub(crate) use self::watermark::Watermark;

/// Handle to the durable queues. Cheap to clone.
///
/// Dropping the last handle blocks until submitted requests are committed, then closes the file.
#[derive(Clone, Debug)]
pub struct Store {
    writer: Arc<WriterThread>,
}

/// Limits of the store.
#[derive(Clone, Copy, Debug)]
pub struct StoreOptions {
    /// Maximum total bytes of messages in all queues.
    pub quota: u64,
    /// How long a message's id is remembered to recognise a resent one: 30 minutes by default (MS-MQQB 3.1.2.8).
    pub history_lifetime: std::time::Duration,
    /// Maximum number of rows in the duplicate history.
    pub history_rows: usize,
}

/// Numeric id of a queue, assigned when the queue is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QueueId(pub(crate) u32);

impl QueueId {
    /// Stands for a queue that does not exist.
    pub(crate) const ABSENT: Self = Self(u32::MAX);

    /// Returns the id as an integer.
    pub const fn number(self) -> u32 {
        self.0
    }
}

/// Position of a message in its queue: ordered by descending priority, then by arrival.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// 7 minus the priority, so that positions sort in reading order.
    inverse_priority: u8,
    /// Arrival number: a counter shared by all queues and never reused.
    arrival: u64,
}

impl Position {
    pub(crate) fn new(priority: u8, arrival: u64) -> Self {
        Self { inverse_priority: schema::LOWEST.saturating_sub(priority), arrival }
    }

    /// Returns the message priority, 0 to 7.
    pub fn priority(self) -> u8 {
        schema::LOWEST.saturating_sub(self.inverse_priority)
    }

    /// Returns the arrival number.
    pub const fn arrival(self) -> u64 {
        self.arrival
    }

    /// Returns the position for this arrival number at the lowest priority.
    pub const fn of_lowest_priority(arrival: u64) -> Self {
        Self { inverse_priority: schema::LOWEST, arrival }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "priority {}, arrival {}", self.priority(), self.arrival)
    }
}

/// A message to be stored.
#[derive(Clone, Debug)]
pub struct NewMessage {
    /// Destination queue.
    pub queue: QueueId,
    /// Message priority, 0 to 7.
    pub priority: u8,
    /// The MSMQ packet, exactly as received.
    pub frame: Bytes,
    /// Time of receipt, in Unix seconds.
    pub received_at: u64,
    /// Key for the duplicate history; `None` if duplicates are detected by other means. Its source need not be the
    /// message's: it includes everything that distinguishes messages with the same ordinal.
    pub duplicate_key: Option<MessageId>,
    /// The time that a duplicate must have too, or 0. A sender that was restored or reinstalled uses its ordinals
    /// again for other messages, whereas a repeat keeps its sent time.
    pub sent_time: u32,
    /// Sequence position; `None` unless transactional. The message is stored only if it is next in order, and then
    /// advances the sequence.
    pub sequence: Option<InSequence>,
    /// Duplicate-detection key for a message from a broker.
    pub foreign: Option<BrokerMessageKey>,
    /// Four caller-defined flag bits, stored with the message.
    pub marks: u8,
    /// The queue's quota in bytes. The message is not stored if it would exceed it.
    pub queue_quota: u64,
    /// Another queue whose bytes also count towards `queue_quota`.
    pub counts_too: Option<QueueId>,
    /// Stream whose earlier messages this one must not overtake.
    pub stream: Option<Stream>,
    /// Acknowledgments to store in the same transaction, provided that this message is stored and is not a duplicate.
    /// Only their own queue's quota applies to them.
    pub companions: Vec<NewMessage>,
    /// If set, a full queue refuses the message permanently and this is stored instead. If `None`, the message and the
    /// rest of its stream fail and can be retried.
    pub if_full: Option<OverflowAction>,
}

impl NewMessage {
    /// Returns the id under which the duplicate history records the message.
    fn history_id(&self) -> Option<MessageId> {
        self.duplicate_key.map(|key| history::with_sent_time(key, self.sent_time))
    }

    /// A message without duplicate check, sequence, companions or queue quota.
    pub(crate) const fn plain(queue: QueueId, priority: u8, frame: Bytes, received_at: u64) -> Self {
        Self {
            queue,
            priority,
            frame,
            received_at,
            duplicate_key: None,
            sent_time: 0,
            sequence: None,
            foreign: None,
            marks: 0,
            queue_quota: u64::MAX,
            counts_too: None,
            stream: None,
            companions: Vec::new(),
            if_full: None,
        }
    }
}

/// A refused transactional message. It advances its sequence, and its sender receives acknowledgments.
#[derive(Clone, Debug)]
pub struct Refusal {
    /// The message's position in its sequence.
    pub sequence: InSequence,
    /// Seconds since 1970 (UTC).
    pub received_at: u64,
    /// Stream whose earlier messages this refusal must not overtake.
    pub stream: Option<Stream>,
    /// Acknowledgments for the sender, stored if the message is next in its sequence.
    pub companions: Vec<NewMessage>,
}

/// What a [`Refusal`] does to its sequence.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RefusalKind {
    /// The sequence advances.
    InSequence,
    /// No sequence state is kept for unknown queues, because a peer can invent any number of names.
    WithoutQueue,
    /// The sender keeps the message, so later ones must wait for it.
    LeftWithSender,
}

/// The copy of a refused message that is to be kept, with the reason.
pub(crate) type Letter = Box<(NewMessage, SetAside)>;

/// What became of the copy of a refused message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LetterOutcome {
    Stored,
    /// The message was stored before.
    Duplicate,
    /// No copy was offered, or its queue is full.
    NotStored,
}

/// Duplicate-detection data for a message from a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BrokerMessageKey {
    /// Digest that identifies the message; recorded when it is stored.
    pub key: BrokerMessageDigest,
    /// The broker's redelivered flag. A known key counts as a duplicate only if this is set, because applications reuse
    /// message ids.
    pub may_be_repeated: bool,
}

/// Outcome of submitting a message to the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Enqueued {
    /// The message is on disk or, for an [`Offer`], was removed by its reader before it was written.
    Stored(Position),
    /// The same message is already stored, or was stored and forwarded.
    Duplicate,
    /// The message was refused permanently, and its acknowledgments are on disk. `used` and `quota` are 0 unless a
    /// quota was the cause.
    Refused {
        /// Bytes in use in the destination queue.
        used: u64,
        /// The queue's limit.
        quota: u64,
        /// Whether the message was stored as a dead letter.
        kept: bool,
    },
    /// The message is not next in its sequence, so nothing was stored. Includes the sequence's current state.
    OutOfTurn(OrderCheck, IncomingSequence),
}

/// A message read from the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredMessage {
    /// Position in its queue.
    pub position: Position,
    /// The packet, exactly as it came.
    pub frame: Bytes,
    /// Time of receipt, in Unix seconds.
    pub received_at: u64,
    /// Whether the message may already have been published, for example because a crash prevented its removal from
    /// being recorded.
    pub may_be_repeated: bool,
    /// The flags from [`NewMessage::marks`].
    pub marks: u8,
    /// Why the message was set aside; `None` if it is waiting for delivery.
    pub reason: Option<SetAside>,
}

/// Number and total size of the messages in a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Depth {
    /// Number of messages.
    pub messages: u64,
    /// Total bytes of their frames.
    pub bytes: u64,
}

impl Depth {
    const fn plus(self, other: Self) -> Self {
        Self { messages: self.messages + other.messages, bytes: self.bytes + other.bytes }
    }
}

/// Errors of the store.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The store's quota would be exceeded.
    #[error("the store is full: {used} of {quota} bytes are in use")]
    Full {
        /// Bytes in use.
        used: u64,
        /// The store's quota in bytes.
        quota: u64,
    },
    /// The queue's quota would be exceeded.
    #[error("the queue is full: {used} of {quota} bytes are in use, and the message does not fit into the rest")]
    QueueFull {
        /// Bytes in use.
        used: u64,
        /// The queue's quota in bytes.
        quota: u64,
    },
    /// The memory for messages that are never written to disk is exhausted, and so is that for requests waiting behind
    /// them.
    #[error("the memory for messages that the broker has not confirmed is full")]
    NoMemory,
    /// An earlier message of the same stream could not be stored.
    #[error("an earlier message of the same session could not be stored")]
    Interrupted,
    /// The volume is nearly full; the remaining space is reserved for removals.
    #[error("the volume of the store is nearly full: {free} bytes are free, and {reserve} are kept for removals")]
    VolumeFull {
        /// Free bytes on the volume.
        free: u64,
        /// Bytes reserved for removals.
        reserve: u64,
    },
    /// Another process has locked the store file.
    #[error(
        "{place} is in use by another process{}; this bridge is already running, or another one has the same state directory",
        .pid.map_or_else(String::new, |pid| format!(", pid {pid}"))
    )]
    InUse {
        /// Path of the store file.
        place: String,
        /// Id of the process that holds the lock, if known.
        pid: Option<u32>,
    },
    /// A message is damaged. Remove it, or skip it with [`Reader::skip`].
    #[error("the message at {position} can't be read: {reason}")]
    Unreadable {
        /// Position of the damaged message.
        position: Position,
        /// Description of the damage.
        reason: String,
    },
    /// No queue in this store has the given id.
    #[error("the store has no queue with id {}", .0.0)]
    NoSuchQueue(QueueId),
    /// An I/O error or a damaged file.
    #[error("the store failed: {0}")]
    Disk(String),
    /// The store file is no longer at the path where it was opened.
    #[error(
        "{0} has been deleted, moved or replaced while it was open: new messages are not acknowledged, but \
         stored ones are still forwarded from the open file. Move the file back; if that is not possible, \
         restart once the queues are empty"
    )]
    Missing(String),
    /// The writer has stopped.
    #[error("the store is closed")]
    Closed,
}

impl Store {
    /// Opens the store file at `path`, creating it if absent. The parent directory must exist.
    ///
    /// # Errors
    /// Fails if the file cannot be created, read or locked, or has a newer format.
    pub fn open(path: &Path, options: StoreOptions) -> Result<Self, StoreError> {
        Self::open_place(StoreLocation::at(path), options)
    }

    /// Opens a store on a custom backend, such as memory or a disk with fault injection. Takes no lock.
    pub fn open_on(medium: Arc<dyn Medium>, options: StoreOptions) -> Result<Self, StoreError> {
        Self::open_place(StoreLocation::Medium(medium), options)
    }

    fn open_place(place: StoreLocation, options: StoreOptions) -> Result<Self, StoreError> {
        let (engine, is_new) = catch_engine_panic(|| Ok(place.open())).map_err(|fault| place.failed(&fault.why))??;
        let (writer_state, provenance) = writer::prepare(&engine, &place, &options)?;
        if is_new {
            place.settle()?;
        }
        place.note_owner();
        let mut names = QueueNames::default();
        names.update(&place, &writer_state.ledger);
        writer::fill_spare(&place);
        let shared = Arc::new(Shared {
            opened: place.file(),
            is_missing: AtomicBool::new(false),
            place,
            line: RequestQueue::default(),
            writer_state: Mutex::new(None),
            heads: MemoryHeads::default(),
            engine: RwLock::new(Some(engine)),
            queues: Queues::default(),
            quota: Arc::clone(&writer_state.quota),
            repeated_below: writer_state.repeated_below,
            first_arrival: writer_state.ledger.next_arrival(),
            follows_crash: writer_state.follows_crash,
            provenance,
            suspect: AtomicBool::new(false),
            is_damaged: AtomicBool::new(false),
            closed: AtomicBool::new(false),
            record: WriteCounters::default(),
            beat: WriterHeartbeat::default(),
            reads: AtomicU64::new(0),
            overdue_read: Mutex::new(None),
        });
        writer_state.quota.on_commit(&writer_state.ledger);
        writer_state.ledger.publish_all(&shared.queues);
        let writer = Arc::clone(&shared);
        let thread = thread::Builder::new()
            .name("store".to_owned())
            .spawn(move || writer::serve(&writer, options, Box::new(writer_state), names));
        let thread = thread.map_err(|error| shared.place.failed(&error))?;
        Ok(Self { writer: Arc::new(WriterThread { shared, handle: Mutex::new(Some(thread)) }) })
    }

    /// Stores a message. `done` runs on the writer thread once the message is on disk or has failed; it must not block,
    /// but may submit further messages.
    ///
    /// Blocks while the backlog exceeds 8,192 messages or 32 MiB, so async callers should await [`Store::ready`] first.
    /// If the store is closed, `done` is called immediately.
    pub fn submit(&self, message: NewMessage, done: impl FnOnce(Result<Enqueued, StoreError>) + Send + 'static) {
        let request = Request::Store { message, may_be_repeated: false, done: Box::new(done) };
        if let Err(request) = self.writer.shared.line.push_blocking(request) {
            request.fail(StoreError::Closed);
        }
    }

    /// Stores an order acknowledgment, which unblocks its sender and may therefore use the space reserved for removals.
    pub(crate) fn submit_with_reserve(
        &self,
        message: NewMessage,
        done: impl FnOnce(Result<(), StoreError>) + Send + 'static,
    ) {
        /// Queue size in bytes above which the reserve is not used, because the destination is evidently not receiving.
        const BACKLOG: u64 = 1 << 20;
        let queue = message.queue;
        if self.depth(queue).bytes > BACKLOG {
            return self.submit(message, |outcome| done(outcome.map(drop)));
        }
        let done: CompletionCallback<u64> = Box::new(|outcome| done(outcome.map(drop)));
        self.writer.shared.push(Request::Remove {
            queue,
            positions: Vec::new(),
            companions: vec![message],
            keep: None,
            done,
        });
    }

    /// Advances the sequence past a refused transactional message. `done` receives [`Enqueued::Refused`] or
    /// [`Enqueued::OutOfTurn`]. Otherwise like [`Store::submit`], and ordered with submitted messages.
    pub fn refuse(&self, refusal: Refusal, done: impl FnOnce(Result<Enqueued, StoreError>) + Send + 'static) {
        self.refuse_keeping(refusal, RefusalKind::InSequence, None, |outcome| {
            done(outcome.map(|(outcome, _)| outcome));
        });
    }

    /// Like `refuse`, for a message to an unknown queue. Its sequence order is not checked. It still waits until
    /// earlier messages of its sequence are safe, because their route may just have been removed.
    pub fn refuse_without_queue(
        &self,
        refusal: Refusal,
        done: impl FnOnce(Result<Enqueued, StoreError>) + Send + 'static,
    ) {
        self.refuse_keeping(refusal, RefusalKind::WithoutQueue, None, |outcome| {
            done(outcome.map(|(outcome, _)| outcome));
        });
    }

    /// Like `refuse`, for any kind of refusal. Stores `letter` in the same transaction, unless the sender will send the
    /// message again or has sent it before.
    pub(crate) fn refuse_keeping(
        &self,
        refusal: Refusal,
        kind: RefusalKind,
        letter: Option<Letter>,
        done: impl FnOnce(Result<(Enqueued, LetterOutcome), StoreError>) + Send + 'static,
    ) {
        self.writer.shared.push(Request::Refuse { refusal, kind, letter, done: Box::new(done) });
    }

    /// Stores the acknowledgments and dead letter for a refused message; `done` receives [`Enqueued::Refused`].
    /// Otherwise like [`Store::submit`]: it is ordered with submitted messages, and fails if an earlier message of its
    /// stream failed.
    pub fn replace(
        &self,
        instead: OverflowAction,
        stream: Option<Stream>,
        done: impl FnOnce(Result<Enqueued, StoreError>) + Send + 'static,
    ) {
        self.writer.shared.push(Request::Replace { instead, stream, done: Box::new(done) });
    }

    /// Returns the committed state of every incoming transactional sequence.
    pub fn sequences(&self) -> Result<Vec<(SequenceKey, SequenceState)>, StoreError> {
        reader::sequences(&self.writer.shared)
    }

    /// Resolves when [`Store::submit`] would not block.
    pub fn ready(&self) -> impl Future<Output = ()> + Send + use<> {
        let shared = self.writer.shared.clone();
        async move { shared.line.room().await }
    }

    /// Removes messages, and resolves once the removal is durable. Missing messages are ignored.
    ///
    /// The removal takes place even if the future is dropped.
    pub fn remove(
        &self,
        queue: QueueId,
        positions: Vec<Position>,
    ) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        self.remove_with(queue, positions, Vec::new())
    }

    /// Removes messages and stores their acknowledgments (`companions`) in the same transaction. The store's quota does
    /// not apply to the acknowledgments.
    pub fn remove_with(
        &self,
        queue: QueueId,
        positions: Vec<Position>,
        companions: Vec<NewMessage>,
    ) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        let removal = self.remove_keeping(queue, positions, companions, None);
        async move { removal.await.map(drop) }
    }

    /// Allocates `count` consecutive message ordinals and resolves to the first. They are not reused, even after a
    /// crash. The counter wraps at 2^32 and skips 0.
    pub fn take_ordinals(&self, count: u32) -> impl Future<Output = Result<u32, StoreError>> + Send + use<> {
        self.take_ordinals_from(None, count)
    }

    /// Like `take_ordinals`, but first sets the counter to `from`. The caller is responsible for any ordinals that this
    /// reuses.
    pub(crate) fn take_ordinals_from(
        &self,
        from: Option<u32>,
        count: u32,
    ) -> impl Future<Output = Result<u32, StoreError>> + Send + use<> {
        let (done, outcome) = answer();
        self.writer.shared.push(Request::TakeOrdinals { from, count, done });
        outcome
    }

    /// Removes history entries last seen more than [`StoreOptions::history_lifetime`] before `now` (Unix seconds), and
    /// resolves to the number of rows removed. Call it about once a minute: the store has no clock.
    pub fn expire_history(&self, now: u64) -> impl Future<Output = Result<usize, StoreError>> + Send + use<> {
        let (done, outcome) = answer();
        self.writer.shared.push(Request::Expire { now, done });
        outcome
    }

    /// Returns a reader positioned at the start of the queue.
    pub fn reader(&self, queue: QueueId) -> Reader {
        Reader::new(self.writer.shared.clone(), queue)
    }

    /// Returns a reader for the queue's current messages; it never returns later arrivals.
    pub fn snapshot(&self, queue: QueueId) -> Result<Reader, StoreError> {
        Reader::for_snapshot(self.writer.shared.clone(), queue)
    }

    /// Returns a queue's most recent messages: at most `limit`, and about `bytes` in total (at least one message).
    pub fn latest(&self, queue: QueueId, limit: usize, bytes: usize) -> Result<LatestMessages, StoreError> {
        latest::read(&self.writer.shared, queue, limit, bytes)
    }

    pub(crate) fn queue_name(&self, queue: QueueId) -> Option<String> {
        self.writer.shared.queues.by_id(queue).map(|queue| queue.name.clone())
    }

    /// Returns the depth of a queue.
    pub fn depth(&self, queue: QueueId) -> Depth {
        self.writer.shared.queues.by_id(queue).map_or_default(|queue| queue.depth())
    }

    /// Returns the total depth of a queue's sub-queues.
    pub(crate) fn sub_queue_depth(&self, queue: QueueId) -> Depth {
        let sub_queues = self.writer.shared.queues.sub_queues(queue);
        sub_queues.iter().map(|queue| queue.depth()).fold(Depth::default(), Depth::plus)
    }

    /// Returns how many messages a queue and its sub-queues held when the store was opened or have received since. Moves
    /// among them do not count, nor does [`Store::shift`].
    pub(crate) fn entered(&self, queue: QueueId) -> u64 {
        let queues = &self.writer.shared.queues;
        queues.by_id(queue).iter().chain(&queues.sub_queues(queue)).map(|queue| queue.entered()).sum()
    }

    /// Returns whether a message has entered its queue since the store was opened.
    pub(crate) fn is_new(&self, position: Position) -> bool {
        position.arrival >= self.writer.shared.first_arrival
    }

    /// Returns the total depth of all queues.
    pub fn total_depth(&self) -> Depth {
        self.writer.shared.queues.depth()
    }

    /// Returns when the first message in the queue was received, in Unix seconds.
    pub fn oldest(&self, queue: QueueId) -> Result<Option<u64>, StoreError> {
        reader::oldest(&self.writer.shared, queue)
    }

    /// Checks that the store file is still at its path; messages written to a deleted file would be lost. The check
    /// also runs for incoming messages, so call this about every ten seconds to cover idle periods. Logs each change
    /// once.
    ///
    /// # Errors
    /// Returns [`StoreError::Missing`] while the file is missing.
    pub fn look_for_file(&self) -> Result<(), StoreError> {
        self.writer.shared.look_for_file()
    }

    /// Returns whether damage was detected since the store was opened.
    pub(crate) fn is_damaged(&self) -> bool {
        self.writer.shared.is_damaged.load(Ordering::Relaxed)
    }

    /// Completes submitted requests and closes the store. Set `clean` if nothing is in flight to a broker, so that the
    /// next start need not mark messages as possible redeliveries.
    ///
    /// New requests are refused immediately, even if the future is not awaited. When it resolves, the file is unlocked.
    /// Only the first call takes effect.
    pub fn close(&self, clean: bool) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        let (done, outcome) = answer();
        if let Err(Some(closing)) = self.writer.shared.line.close(Some(CloseRequest { clean, done })) {
            (closing.done)(Err(StoreError::Closed));
        }
        outcome
    }

    /// Returns whether a bridge has used the store before and did not close it.
    pub(crate) fn follows_crash(&self) -> bool {
        self.writer.shared.follows_crash
    }
}

/// Returns a completion callback and a future that resolves to its result.
fn answer<T: Send + 'static>() -> (CompletionCallback<T>, impl Future<Output = Result<T, StoreError>> + Send + use<T>) {
    let (told, outcome) = oneshot::channel();
    let done: CompletionCallback<T> = Box::new(move |result| drop(told.send(result)));
    (done, async move { outcome.await.unwrap_or(Err(StoreError::Closed)) })
}

/// State shared by the store handles, the readers and the writer thread.
struct Shared {
    place: StoreLocation,
    /// Identity of the opened file; `None` if the store is not backed by a file.
    opened: Option<FileId>,
    /// Set while the file is missing, so that this is logged only once.
    is_missing: AtomicBool,
    line: RequestQueue,
    /// The writer state, available here while the writer is idle and the state is not stale.
    writer_state: Mutex<Option<Box<WriterState>>>,
    heads: MemoryHeads,
    /// The database; `None` while it is being reopened and after closing. Only the writer changes this.
    engine: RwLock<Option<Engine>>,
    queues: Queues,
    quota: Arc<StoreQuota>,
    /// Messages with a lower arrival number may already have been published.
    repeated_below: u64,
    /// The first arrival number since the store was opened.
    first_arrival: u64,
    follows_crash: bool,
    provenance: Provenance,
    /// Set by a reader after a database error; makes the writer reopen the database.
    suspect: AtomicBool,
    /// Whether damage was detected since the store was opened.
    is_damaged: AtomicBool,
    closed: AtomicBool,
    record: WriteCounters,
    beat: WriterHeartbeat,
    /// Counts the read transactions.
    reads: AtomicU64,
    /// The last thread of [`Store::read_for_report`] that did not finish in time.
    overdue_read: Mutex<Option<JoinHandle<()>>>,
}

impl Shared {
    fn push(&self, request: Request) {
        if let Err(request) = self.line.push(request) {
            request.fail(StoreError::Closed);
        }
    }

    /// Runs `read` in a read transaction.
    fn read<T>(&self, read: impl FnOnce(&ReadTransaction) -> Result<T, DatabaseFailure>) -> Result<T, StoreError> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        liveness::wait_for_disk(|| {
            let engine = self.engine.read();
            let Some(engine) = engine.as_ref() else { return Err(self.not_open()) };
            catch_engine_panic(|| read(&engine.get()?.begin_read()?)).map_err(|fault| {
                self.request_reopening(&fault);
                self.failed(&fault)
            })
        })
    }

    /// Makes the writer reopen the database after a failed read.
    fn request_reopening(&self, cause: &DatabaseFailure) {
        // Record damage first, so that reads during the reopening report it.
        self.note_damage(cause);
        self.suspect.store(true, Ordering::Release);
        self.line.nudge();
    }

    fn look_for_file(&self) -> Result<(), StoreError> {
        let is_missing = self.opened.is_some_and(|opened| self.place.has_lost(opened));
        let was_missing = self.is_missing.swap(is_missing, Ordering::AcqRel);
        if is_missing {
            let error = StoreError::Missing(self.place.to_string());
            if !was_missing {
                tracing::error!(event = "store_missing", reason = %error,
                    "the store file is missing, so new messages stay with their senders -> move the file back; if it \
                     is gone, do not stop the bridge until mqbridge queue list shows no messages");
            }
            return Err(error);
        }
        if was_missing {
            tracing::info!(event = "store_found", place = %self.place, "the store file is back at its path");
        }
        Ok(())
    }

    /// Returns the error to report while the database is not open.
    fn not_open(&self) -> StoreError {
        if self.closed.load(Ordering::Acquire) {
            StoreError::Closed
        } else if self.is_damaged.load(Ordering::Relaxed) {
            self.failed(&DatabaseFailure::damage("the database is being reopened after an error"))
        } else {
            self.place.failed(&"the database is being reopened after an error")
        }
    }

    fn failed(&self, fault: &DatabaseFailure) -> StoreError {
        self.note_damage(fault);
        self.place.failed(&fault.why)
    }

    fn unreadable(&self, position: Position, damage: ReadFailure) -> StoreError {
        let fault = match damage {
            ReadFailure::Row(why) => DatabaseFailure::new(format!("{why}. {AFTER_DAMAGE}")),
            ReadFailure::Engine(fault) => fault,
        };
        self.note_damage(&fault);
        StoreError::Unreadable { position, reason: format!("{}: {}", self.place, fault.why) }
    }

    fn note_damage(&self, fault: &DatabaseFailure) {
        if fault.is_damage() && !self.is_damaged.swap(true, Ordering::Relaxed) {
            tracing::error!(event = "store_damaged", file = %self.place, reason = %fault.why,
                "the store is damaged -> stop the bridge, check the disk, and run mqbridge store verify, then \
                 mqbridge store salvage");
        }
    }
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").field("place", &self.place).finish_non_exhaustive()
    }
}

/// Stops and joins the writer thread when the last store handle is dropped.
#[derive(Debug)]
struct WriterThread {
    shared: Arc<Shared>,
    handle: Mutex<Option<JoinHandle<()>>>,
}

impl Drop for WriterThread {
    fn drop(&mut self) {
        // An error means that the store is already closing.
        let _ = self.shared.line.close(None);
        let handle = self.handle.lock().take();
        // A callback on the writer thread may drop the last handle, and a thread cannot join itself.
        if let Some(handle) = handle.filter(|_| !self.shared.line.is_writer_thread()) {
            let _ = handle.join();
        }
    }
}
