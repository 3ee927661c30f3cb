//! What must not be lost: the durable queues.
//!
//! One database (redb), one writer thread, group commit without a timer: while one commit is being synced the next
//! batch gathers. Only `writer.rs` opens a write transaction; redb's types stay in this room.
//!
//! * `schema` — what is on disk, byte by byte.
//! * `line` — what waits for the writer.
//! * `writer` — the thread: commits, and recovers when a commit fails. `batch` is what it does to the tables.
//! * [`Reader`] — reading in order, beside the writer and without waiting for it.
//! * `late` — the heads of queues in memory, whose rows are written late or never.
//! * `latest` — what came last.
//! * `transfer` — from one queue into another; `registry` — which queues there are.
//! * `condition` — what it holds and may hold, and whether it can write.
//! * `depth` — how full the queues are; `history` — which messages were seen.
//! * `watermark` — how far ids had come at a known time; `recovery` — verify, backup and salvage.
//! * `database` — where the file is, and what goes in its place in tests.
//!
//! What [`Store::submit`] promises: once `done` is told [`Enqueued::Stored`], the message is read until it is removed,
//! byte for byte, whatever happens to the process or the power. When `done` is told an error the message may
//! nevertheless be on disk: an error of the disk leaves that open. The sender, who was not told either, sends again,
//! and the history knows the message if it is there.

mod batch;
mod condition;
mod database;
mod deliveries;
mod depth;
mod fault;
mod foreign;
mod history;
mod late;
mod latest;
mod line;
mod notes;
mod pulse;
mod queue_names;
mod reader;
pub(crate) mod recovery;
mod registry;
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
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::thread::{self, JoinHandle};

use bytes::Bytes;
use tokio::sync::oneshot;

use self::batch::Books;
use self::condition::Record;
use self::database::{Engine, FileNumber, Place};
use self::depth::Queues;
use self::fault::{AFTER_DAMAGE, Fault, guarded};
use self::late::head::Heads;
use self::line::{Closing, Done, Line, Request};
use self::pulse::Beat;
use self::queue_names::QueueNames;
use self::reader::Damage;
use self::watermark::Provenance;
use crate::mqqb::sequence::{IncomingSequence, Turn};
use crate::mqqb::wire::MessageId;

pub use self::condition::{StoreCondition, VolumeSpace};
pub use self::database::Medium;
pub(crate) use self::deliveries::{DeliveryRecord, DeliveryUpdate, RowKey};
pub use self::foreign::ForeignKey;
pub use self::late::{HeadState, Offer, Waiter, Writing};
pub use self::latest::Latest;
pub(crate) use self::notes::notes_in;
pub use self::notes::{Note, Noted, Subject};
pub use self::pulse::Pulse;
pub use self::reader::Reader;
pub use self::registry::queues_in;
pub use self::sequences::{InSequence, ReturnAddress, SequenceKey, SequenceState};
pub use self::stream::Stream;
pub use self::transfer::{IfFull, Instead, Keep, Reason, SetAside, Transfer, TransferItem, Transferred};
pub(crate) use self::watermark::Watermark;

/// The durable queues. Cheap to clone.
///
/// Dropping the last one finishes what was submitted and closes the file; that takes as long as the commit under way.
#[derive(Clone, Debug)]
pub struct Store {
    writer: Arc<WriterThread>,
}

/// Limits of the store.
#[derive(Clone, Copy, Debug)]
pub struct StoreOptions {
    /// Bytes of messages in all queues together, beyond which nothing is taken.
    pub quota: u64,
    /// How long a message's id is remembered to recognise a resent one: 30 minutes by default (MS-MQQB 3.1.2.8).
    pub history_lifetime: std::time::Duration,
    /// At most this many history rows.
    pub history_rows: usize,
}

/// A queue of the store, by the number it has had since it was first opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QueueId(pub(crate) u32);

impl QueueId {
    /// The number.
    pub const fn number(self) -> u32 {
        self.0
    }
}

/// Where a message stands in its queue: higher priority first, then arrival.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// 7 less the priority, so that positions sort in reading order.
    inverse_priority: u8,
    /// Running number over all queues, never used twice.
    arrival: u64,
}

impl Position {
    fn new(priority: u8, arrival: u64) -> Self {
        Self { inverse_priority: schema::LOWEST.saturating_sub(priority), arrival }
    }

    /// 0 to 7.
    pub fn priority(self) -> u8 {
        schema::LOWEST.saturating_sub(self.inverse_priority)
    }

    /// The running number.
    pub const fn arrival(self) -> u64 {
        self.arrival
    }

    /// Where the message with this running number stands when its priority is the lowest.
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
    /// Where to.
    pub queue: QueueId,
    /// 0 to 7.
    pub priority: u8,
    /// The packet, exactly as it came.
    pub frame: Bytes,
    /// Seconds since 1970 (UTC).
    pub received_at: u64,
    /// For the history of messages seen; `None` when duplicates are told by other means. Its source need not be that of the
    /// message: whatever tells apart those that may have one number is in it.
    pub duplicate_key: Option<MessageId>,
    /// For a transactional message: it is stored when it is its turn in its sequence, which moves on with it.
    pub sequence: Option<InSequence>,
    /// For a message of a foreign system.
    pub foreign: Option<Foreign>,
    /// Four bits of the caller's own, kept with the message.
    pub marks: u8,
    /// Bytes that the queue may hold; beyond it the message is not taken.
    pub queue_quota: u64,
    /// Another queue, what is in which counts as if it were in this one when the quota is judged.
    pub counts_too: Option<QueueId>,
    /// The messages that it must not overtake.
    pub stream: Option<Stream>,
    /// Messages of our own that are stored with it, in the same transaction, when it is stored and is no duplicate:
    /// acknowledgments. No quota but that of their own queue stands in their way.
    pub companions: Vec<NewMessage>,
    /// When its queue is full the message is refused for good, and this is stored in its place. `None`: it is not taken
    /// now, nor anything of its stream behind it.
    pub if_full: Option<Instead>,
}

impl NewMessage {
    /// A message without duplicate check, sequence, companions or queue quota.
    pub(crate) const fn plain(queue: QueueId, priority: u8, frame: Bytes, received_at: u64) -> Self {
        Self {
            queue,
            priority,
            frame,
            received_at,
            duplicate_key: None,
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

/// A transactional message that is refused: its sequence moves on, and its sender is told.
#[derive(Clone, Debug)]
pub struct Refusal {
    /// Its part in its sequence.
    pub sequence: InSequence,
    /// Seconds since 1970 (UTC).
    pub received_at: u64,
    /// The messages that it must not overtake.
    pub stream: Option<Stream>,
    /// What its sender is told, when it is its turn.
    pub companions: Vec<NewMessage>,
}

/// How a foreign system's message is told from others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Foreign {
    /// Remembered with the message.
    pub key: ForeignKey,
    /// The foreign system says that it may have delivered it before: only then is it a duplicate when its key is known.
    /// Applications use identifiers twice.
    pub may_be_repeated: bool,
}

/// What became of a message that was to be stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Enqueued {
    /// On disk; or, after an [`Offer`], removed by its reader before it had a row.
    Stored(Position),
    /// The same message is on disk, or was until it was forwarded.
    Duplicate,
    /// It is refused for good, and what is to be said of that is on disk. Zero bytes where no quota is to blame.
    Refused {
        /// Bytes in use in its queue.
        used: u64,
        /// The queue's limit.
        quota: u64,
        /// It is a dead letter now.
        kept: bool,
    },
    /// It is not its turn in its sequence, which has come so far without it. Nothing was done.
    OutOfTurn(Turn, IncomingSequence),
}

/// A message as it is read back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredMessage {
    /// Where it stands.
    pub position: Position,
    /// The packet, exactly as it came.
    pub frame: Bytes,
    /// Seconds since 1970 (UTC).
    pub received_at: u64,
    /// It was in the store when the bridge started after a crash, so that it may have been published before
    /// without its removal being recorded.
    pub may_be_repeated: bool,
    /// What [`NewMessage::marks`] was.
    pub marks: u8,
    /// Why it was set aside; `None` in a queue where it waits.
    pub reason: Option<SetAside>,
}

/// How full a queue is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Depth {
    /// Messages.
    pub messages: u64,
    /// Their bytes.
    pub bytes: u64,
}

/// Errors of the store.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The store's quota.
    #[error("the store is full: {used} of {quota} bytes are in use")]
    Full {
        /// Bytes in use.
        used: u64,
        /// The limit.
        quota: u64,
    },
    /// The queue's quota.
    #[error("the queue is full: {used} of {quota} bytes are in use")]
    QueueFull {
        /// Bytes in use.
        used: u64,
        /// The limit.
        quota: u64,
    },
    /// The heads are full of messages that are never written, and as many wait behind them.
    #[error("the memory for messages that the broker has not confirmed is full")]
    NoMemory,
    /// A message before it, of its stream, could not be stored.
    #[error("a message before it could not be stored")]
    Interrupted,
    /// The volume is nearly full: what is left is kept for removals.
    #[error("the volume of the store is nearly full: {free} bytes are free, and {reserve} are kept for removals")]
    VolumeFull {
        /// Bytes that are free.
        free: u64,
        /// Bytes that are kept.
        reserve: u64,
    },
    /// Another process has the state directory.
    #[error(
        "{place} is in use by another process{}; one bridge at a time can have a state directory",
        .pid.map_or_else(String::new, |pid| format!(", pid {pid}"))
    )]
    InUse {
        /// The file.
        place: String,
        /// Who has it, when that is known.
        pid: Option<u32>,
    },
    /// A message is damaged. It can be removed, and [`Reader::skip`] goes past it.
    #[error("the message at {position} can't be read: {reason}")]
    Unreadable {
        /// Where it stands.
        position: Position,
        /// In words.
        reason: String,
    },
    /// The number is not of a queue of this store.
    #[error("the store has no queue of number {}", .0.0)]
    NoSuchQueue(QueueId),
    /// The disk, or what is on it.
    #[error("the store failed: {0}")]
    Disk(String),
    /// The file is no longer where it was opened.
    #[error(
        "{0} has been deleted, moved or replaced while it was open: nothing more is acknowledged, and what was goes on \
         being forwarded from the open file. Move the file back to its place; if that can't be done, restart once \
         nothing waits any more"
    )]
    Missing(String),
    /// The writer has stopped.
    #[error("the store is closed")]
    Closed,
}

impl Store {
    /// Opens the store in the file `path`, making it when absent. Its directory must be there.
    ///
    /// # Errors
    /// When the file can't be made, read or locked, or is of a later version.
    pub fn open(path: &Path, options: StoreOptions) -> Result<Self, StoreError> {
        Self::open_place(Place::at(path), options)
    }

    /// Opens a store that is kept on something other than a file: memory, or a disk that fails on purpose. Nothing
    /// locks it.
    pub fn open_on(medium: Arc<dyn Medium>, options: StoreOptions) -> Result<Self, StoreError> {
        Self::open_place(Place::Medium(medium), options)
    }

    fn open_place(place: Place, options: StoreOptions) -> Result<Self, StoreError> {
        let (engine, is_new) = guarded(|| Ok(place.open())).map_err(|fault| place.failed(&fault.why))??;
        let (books, provenance) = writer::prepare(&engine, &place, &options)?;
        if is_new {
            place.settle()?;
        }
        place.note_owner();
        let mut names = QueueNames::default();
        names.update(&place, &books.ledger);
        writer::fill_spare(&place);
        let shared = Arc::new(Shared {
            opened: place.file(),
            is_missing: AtomicBool::new(false),
            place,
            line: Line::default(),
            books: Mutex::new(None),
            heads: Heads::default(),
            engine: RwLock::new(Some(engine)),
            queues: Queues::default(),
            repeated_below: books.repeated_below,
            provenance,
            suspect: AtomicBool::new(false),
            is_damaged: AtomicBool::new(false),
            closed: AtomicBool::new(false),
            record: Record::new(options.quota),
            beat: Beat::default(),
        });
        books.ledger.publish_all(&shared.queues);
        let writer = Arc::clone(&shared);
        let thread = thread::Builder::new()
            .name("store".to_owned())
            .spawn(move || writer::serve(&writer, options, Box::new(books), names));
        let thread = thread.map_err(|error| shared.place.failed(&error))?;
        Ok(Self { writer: Arc::new(WriterThread { shared, handle: Mutex::new(Some(thread)) }) })
    }

    /// Stores a message; `done` is called on the writer's thread once it is on disk or has failed. Must be quick, and
    /// may submit.
    ///
    /// Waits for room when very much waits to be written: some 8000 messages, or 32 MiB. A task had better wait for
    /// [`Store::ready`] first. When the store is closed `done` is called at once.
    pub fn submit(&self, message: NewMessage, done: impl FnOnce(Result<Enqueued, StoreError>) + Send + 'static) {
        let request = Request::Store { message, may_be_repeated: false, done: Box::new(done) };
        if let Err(request) = self.writer.shared.line.push_when_there_is_room(request) {
            request.fail(StoreError::Closed);
        }
    }

    /// Stores a small message that lets others go on, even in the room that is kept for removals: an order acknowledgment.
    pub(crate) fn submit_with_reserve(
        &self,
        message: NewMessage,
        done: impl FnOnce(Result<(), StoreError>) + Send + 'static,
    ) {
        /// Bytes in its queue beyond which it gets none of that room: its machine takes nothing.
        const BACKLOG: u64 = 1 << 20;
        let queue = message.queue;
        if self.depth(queue).bytes > BACKLOG {
            return self.submit(message, |outcome| done(outcome.map(drop)));
        }
        let done: Done<u64> = Box::new(|outcome| done(outcome.map(drop)));
        self.writer.shared.push(Request::Remove {
            queue,
            positions: Vec::new(),
            companions: vec![message],
            keep: None,
            done,
        });
    }

    /// Passes a transactional message over that is refused; `done` is told [`Enqueued::Refused`] or
    /// [`Enqueued::OutOfTurn`]. As [`Store::submit`] otherwise, and in order with what is submitted.
    pub fn refuse(&self, refusal: Refusal, done: impl FnOnce(Result<Enqueued, StoreError>) + Send + 'static) {
        self.writer.shared.push(Request::Refuse { refusal, has_queue: true, done: Box::new(done) });
    }

    /// The same for a message whose queue is unknown. Its turn is not judged. It still waits until those before it in its
    /// sequence are safe: their route may just have been removed.
    pub fn refuse_without_queue(
        &self,
        refusal: Refusal,
        done: impl FnOnce(Result<Enqueued, StoreError>) + Send + 'static,
    ) {
        self.writer.shared.push(Request::Refuse { refusal, has_queue: false, done: Box::new(done) });
    }

    /// Stores what takes the place of a message that is refused; `done` is told [`Enqueued::Refused`]. As [`Store::submit`]
    /// otherwise, and in order with what is submitted: behind a message of its stream that could not be stored nothing is.
    pub fn replace(
        &self,
        instead: Instead,
        stream: Option<Stream>,
        done: impl FnOnce(Result<Enqueued, StoreError>) + Send + 'static,
    ) {
        self.writer.shared.push(Request::Replace { instead, stream, done: Box::new(done) });
    }

    /// How far each sequence of transactional messages has come, as it is on disk.
    pub fn sequences(&self) -> Result<Vec<(SequenceKey, SequenceState)>, StoreError> {
        reader::sequences(&self.writer.shared)
    }

    /// Resolves when [`Store::submit`] would not wait for room.
    pub fn ready(&self) -> impl Future<Output = ()> + Send + use<> {
        let shared = self.writer.shared.clone();
        async move { shared.line.room().await }
    }

    /// Removes messages; resolves when that is on disk. Those that are gone already are no error.
    ///
    /// They are removed even when the future is dropped.
    pub fn remove(
        &self,
        queue: QueueId,
        positions: Vec<Position>,
    ) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        self.remove_with(queue, positions, Vec::new())
    }

    /// Removes messages and stores `companions` in the same transaction: what is said of their removal. No quota
    /// stands in the way of those.
    pub fn remove_with(
        &self,
        queue: QueueId,
        positions: Vec<Position>,
        companions: Vec<NewMessage>,
    ) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        let removal = self.remove_keeping(queue, positions, companions, None);
        async move { removal.await.map(drop) }
    }

    /// Takes `count` numbers that were never taken before and never will be again, whatever happens to the process;
    /// resolves to the first. They count modulo 2^32 and leave out 0.
    pub fn take_ordinals(&self, count: u32) -> impl Future<Output = Result<u32, StoreError>> + Send + use<> {
        self.take_ordinals_from(None, count)
    }

    /// The same, and first moves the counter to `from`. The caller answers for numbers that this gives out again.
    pub(crate) fn take_ordinals_from(
        &self,
        from: Option<u32>,
        count: u32,
    ) -> impl Future<Output = Result<u32, StoreError>> + Send + use<> {
        let (done, outcome) = answer();
        self.writer.shared.push(Request::TakeOrdinals { from, count, done });
        outcome
    }

    /// Forgets messages last seen more than [`StoreOptions::history_lifetime`] before `now`, in seconds since 1970
    /// (UTC); resolves to the number of rows that went. To be called every minute or so: the store has no clock.
    pub fn expire_history(&self, now: u64) -> impl Future<Output = Result<usize, StoreError>> + Send + use<> {
        let (done, outcome) = answer();
        self.writer.shared.push(Request::Expire { now, done });
        outcome
    }

    /// A reader that begins at the head of the queue.
    pub fn reader(&self, queue: QueueId) -> Reader {
        Reader::new(self.writer.shared.clone(), queue)
    }

    /// A reader of what is in the queue now: it never gives what comes later.
    pub fn snapshot(&self, queue: QueueId) -> Result<Reader, StoreError> {
        Reader::of_what_is_there(self.writer.shared.clone(), queue)
    }

    /// The messages that came into a queue last, at most `limit` and about `bytes` of them (at least one).
    pub fn latest(&self, queue: QueueId, limit: usize, bytes: usize) -> Result<Latest, StoreError> {
        latest::read(&self.writer.shared, queue, limit, bytes)
    }

    pub(crate) fn queue_name(&self, queue: QueueId) -> Option<String> {
        self.writer.shared.queues.by_id(queue).map(|queue| queue.name.clone())
    }

    /// How full a queue is.
    pub fn depth(&self, queue: QueueId) -> Depth {
        self.writer.shared.queues.by_id(queue).map(|queue| queue.depth()).unwrap_or_default()
    }

    /// How full all queues together are.
    pub fn total_depth(&self) -> Depth {
        self.writer.shared.queues.depth()
    }

    /// When the message at the head of the queue came, seconds since 1970 (UTC).
    pub fn oldest(&self, queue: QueueId) -> Result<Option<u64>, StoreError> {
        reader::oldest(&self.writer.shared, queue)
    }

    /// Whether the file is still where it was opened: what is put into one that nobody will find again would be lost.
    /// Found out anyway with each message that comes; to be called every ten seconds or so for when none does. The log
    /// says it once.
    ///
    /// # Errors
    /// [`StoreError::Missing`], as long as it is not there.
    pub fn look_for_file(&self) -> Result<(), StoreError> {
        self.writer.shared.look_for_file()
    }

    /// Whether damage was met since the store was opened.
    pub(crate) fn is_damaged(&self) -> bool {
        self.writer.shared.is_damaged.load(Ordering::Relaxed)
    }

    /// Finishes what was submitted and closes. `clean` says that nothing is in flight to a foreign system, so that
    /// the next start knows that no message was published before.
    ///
    /// Nothing more is taken from the call on, whether the future is awaited or not; when it resolves the file is
    /// free. Only the first call counts.
    pub fn close(&self, clean: bool) -> impl Future<Output = Result<(), StoreError>> + Send + use<> {
        let (done, outcome) = answer();
        if let Err(Some(closing)) = self.writer.shared.line.close(Some(Closing { clean, done })) {
            (closing.done)(Err(StoreError::Closed));
        }
        outcome
    }
}

/// What a request tells, and the future of it.
fn answer<T: Send + 'static>() -> (Done<T>, impl Future<Output = Result<T, StoreError>> + Send + use<T>) {
    let (told, outcome) = oneshot::channel();
    let done: Done<T> = Box::new(move |result| drop(told.send(result)));
    (done, async move { outcome.await.unwrap_or(Err(StoreError::Closed)) })
}

/// What the handles, the readers and the writer's thread have in common.
struct Shared {
    place: Place,
    /// The file that was opened; `None` where there is none.
    opened: Option<FileNumber>,
    /// That file is not in its place, and the log has said so.
    is_missing: AtomicBool,
    line: Line,
    /// Here while the writer is idle and they agree with the disk.
    books: Mutex<Option<Box<Books>>>,
    heads: Heads,
    /// Absent while it is being opened anew, and after closing. The writer alone changes that.
    engine: RwLock<Option<Engine>>,
    queues: Queues,
    /// Messages that arrived before may have been published before.
    repeated_below: u64,
    provenance: Provenance,
    /// A reader has met an error of the engine: the writer opens the database anew.
    suspect: AtomicBool,
    /// Damage was met since the store was opened.
    is_damaged: AtomicBool,
    closed: AtomicBool,
    record: Record,
    beat: Beat,
}

impl Shared {
    fn push(&self, request: Request) {
        if let Err(request) = self.line.push(request) {
            request.fail(StoreError::Closed);
        }
    }

    fn suspect(&self) {
        self.suspect.store(true, Ordering::Release);
        self.line.nudge();
    }

    fn look_for_file(&self) -> Result<(), StoreError> {
        let is_missing = self.opened.is_some_and(|opened| self.place.has_lost(opened));
        let was_missing = self.is_missing.swap(is_missing, Ordering::AcqRel);
        if is_missing {
            let error = StoreError::Missing(self.place.to_string());
            if !was_missing {
                tracing::error!(event = "store_missing", reason = %error, "the store's file is gone; senders keep what they have");
            }
            return Err(error);
        }
        if was_missing {
            tracing::info!(event = "store_found", place = %self.place, "the store's file is in its place again");
        }
        Ok(())
    }

    /// Why there is no database.
    fn not_open(&self) -> StoreError {
        if self.closed.load(Ordering::Acquire) {
            StoreError::Closed
        } else if self.is_damaged.load(Ordering::Relaxed) {
            self.failed(&Fault::damage("it is being opened again after an error"))
        } else {
            self.place.failed(&"it is being opened again after an error")
        }
    }

    fn failed(&self, fault: &Fault) -> StoreError {
        self.note_damage(fault);
        self.place.failed(&fault.why)
    }

    fn unreadable(&self, position: Position, damage: Damage) -> StoreError {
        let fault = match damage {
            Damage::Row(why) => Fault::new(format!("{why}. {AFTER_DAMAGE}")),
            Damage::Engine(fault) => fault,
        };
        self.note_damage(&fault);
        StoreError::Unreadable { position, reason: format!("{}: {}", self.place, fault.why) }
    }

    fn note_damage(&self, fault: &Fault) {
        if fault.is_damage() && !self.is_damaged.swap(true, Ordering::Relaxed) {
            tracing::error!(event = "store_damaged", file = %self.place, reason = %fault.why, "the store is damaged");
        }
    }
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").field("place", &self.place).finish_non_exhaustive()
    }
}

/// Ends the writer's thread with the last handle.
#[derive(Debug)]
struct WriterThread {
    shared: Arc<Shared>,
    handle: Mutex<Option<JoinHandle<()>>>,
}

impl Drop for WriterThread {
    fn drop(&mut self) {
        // Closed already: then it is ending anyway.
        let _ = self.shared.line.close(None);
        let handle = self.handle.lock().unwrap_or_else(PoisonError::into_inner).take();
        // What is called back may hold the last handle; a thread can't wait for itself.
        if let Some(handle) = handle.filter(|_| !self.shared.line.on_the_writers_thread()) {
            let _ = handle.join();
        }
    }
}
