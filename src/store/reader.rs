//! Reads a queue in order, concurrently with the writer.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::{Bytes, BytesMut};
use redb::{ReadTransaction, ReadableDatabase, ReadableTable};
use tokio::sync::watch;

use super::deferred::head::MemoryHead;
use super::depth::Queue;
use super::engine_errors::{DatabaseFailure, catch_engine_panic};
use super::recent::Recording;
use super::schema::{self, MessageKey, Provenance, Row};
use super::{Position, QueueId, SequenceKey, SequenceState, Shared, StoreError, StoredMessage, sequences};

/// Reads a queue by priority, then by arrival. Returns each message once until [`Reader::rewind`] is called.
///
/// Each priority has its own cursor, so a higher-priority message that arrives later is returned next.
#[derive(Debug)]
pub struct Reader {
    shared: Arc<Shared>,
    queue: Arc<Queue>,
    arrivals: watch::Receiver<u64>,
    /// Cursor per inverse priority: messages with a lower arrival number have been returned.
    read_below: [u64; schema::LOWEST as usize + 1],
    /// Highest arrival number to return.
    last: u64,
    /// Whether the last read reached the end of the queue.
    drained: bool,
    following: Following,
    frames: Frames,
}

/// How much of each frame on disk is read.
#[derive(Clone, Copy, Debug)]
enum Frames {
    Whole,
    Headers,
    Skipped,
}

/// A message with its route. That takes a second read, which only the queue commands and the start need.
#[derive(Clone, Debug)]
pub(crate) struct RoutedMessage {
    pub(crate) stored: StoredMessage,
    /// The name of the route to MSMQ that stored it; empty for an acknowledgment. `None` for a message from MSMQ, a kept
    /// delivery, and whatever formats 1 to 3 have stored.
    pub(crate) route: Option<String>,
    /// The id that the publisher has given a message for MSMQ.
    pub(crate) foreign_id: Option<String>,
}

/// The fields of [`RoutedMessage`] that say where a message for MSMQ has come from.
#[derive(Clone, Debug, Default)]
pub(crate) struct Origin {
    pub(crate) route: Option<String>,
    pub(crate) foreign_id: Option<String>,
}

impl Origin {
    fn of(Provenance { route, foreign_id }: Provenance<'_>) -> Self {
        Self { route: route.map(str::to_owned), foreign_id: foreign_id.map(str::to_owned) }
    }

    pub(super) fn as_ref(&self) -> Provenance<'_> {
        Provenance { route: self.route.as_deref(), foreign_id: self.foreign_id.as_deref() }
    }
}

/// Whether a reader uses the [copies of the newest rows](super::recent).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Following {
    Never,
    /// Not before a read from the disk has reached the end of the queue.
    Behind,
    CaughtUp(Recording),
}

impl Reader {
    pub(super) fn new(shared: Arc<Shared>, queue: QueueId) -> Self {
        let queue = shared.queues.by_id_or_empty(queue);
        Self {
            arrivals: queue.arrivals(),
            shared,
            queue,
            read_below: Default::default(),
            last: u64::MAX,
            drained: false,
            following: Following::Never,
            frames: Frames::Whole,
        }
    }

    /// Leaves the frames of messages on disk empty, which saves reading and checking them.
    pub(crate) const fn skip_frames(&mut self) {
        self.frames = Frames::Skipped;
    }

    /// Reads only the start of each frame on disk, with at least the fixed headers. No checksum covers that part alone.
    pub(crate) const fn read_only_headers(&mut self) {
        self.frames = Frames::Headers;
    }

    /// Makes [`Reader::read`] take new messages from memory while it keeps up. For one reader of a queue at a time.
    pub(crate) fn following(self) -> Self {
        Self { following: Following::Behind, ..self }
    }

    /// See [`super::Store::snapshot`].
    pub(super) fn for_snapshot(shared: Arc<Shared>, queue: QueueId) -> Result<Self, StoreError> {
        let last = newest(&shared, queue)?;
        Ok(Self { last, ..Self::new(shared, queue) })
    }

    /// Returns the next messages: at most `limit`, and about `bytes` in total (at least one message). The result is
    /// empty if there are none.
    ///
    /// # Errors
    /// * [`StoreError::Unreadable`] if the next message is damaged. It blocks the queue until it is removed or passed
    ///   to [`Reader::skip`]. The cause may be a transient I/O error, so retry first.
    /// * [`StoreError::Disk`] if the queue cannot be read at the moment; retry after a delay.
    /// * [`StoreError::Closed`] if the store is closed.
    pub fn next(&mut self, limit: usize, bytes: usize) -> Result<Vec<StoredMessage>, StoreError> {
        let mut reading = self.begin(limit, bytes);
        let end = reading.read(&self.shared, &self.queue)?;
        self.finish(reading, end)
    }

    /// Like [`Reader::next`], with the route of each message.
    pub(crate) fn next_routed(&mut self, limit: usize, bytes: usize) -> Result<Vec<RoutedMessage>, StoreError> {
        let mut reading = ReadState { routes: Some(BTreeMap::new()), ..self.begin(limit, bytes) };
        let end = reading.read(&self.shared, &self.queue)?;
        let mut routes = reading.routes.take().unwrap_or_default();
        let messages = self.finish(reading, end)?.into_iter();
        let routed = |stored: StoredMessage| {
            let Origin { route, foreign_id } = routes.remove(&stored.position).unwrap_or_default();
            RoutedMessage { stored, route, foreign_id }
        };
        Ok(messages.map(routed).collect())
    }

    /// Like [`Reader::next`], but reads the disk on a blocking thread. Does not suspend if nothing new has arrived or
    /// the queue has no messages on disk.
    ///
    /// Cancel safe: a cancelled read moves no cursor, and the next call repeats its work.
    pub(crate) async fn read(&mut self, limit: usize, bytes: usize) -> Result<Vec<StoredMessage>, StoreError> {
        if self.is_drained() {
            return Ok(Vec::new());
        }
        let mut reading = self.begin(limit, bytes);
        if let Following::CaughtUp(recording) = self.following
            && let Some(end) = reading.read_recent(&self.shared, &self.queue, recording)
        {
            return self.finish(reading, Ok(end));
        }
        let recording = (self.following != Following::Never).then(|| self.queue.recent().begin());
        let (reading, end) = if let Some(end) = reading.read_without_disk(&self.shared, &self.queue) {
            (reading, Ok(end))
        } else {
            let (shared, queue) = (Arc::clone(&self.shared), Arc::clone(&self.queue));
            let task = tokio::task::spawn_blocking(move || reading.read(&shared, &queue).map(|end| (reading, end)));
            task.await.map_err(|error| self.shared.place.failed(&error))??
        };
        if let (Some(recording), Ok(ReadEnd::Queue)) = (recording, &end) {
            self.following = Following::CaughtUp(recording);
        }
        self.finish(reading, end)
    }

    /// Whether the last read reached the end of the queue.
    pub(crate) const fn is_at_end(&self) -> bool {
        self.drained
    }

    /// Whether the last read reached the end of the queue and nothing has arrived since.
    pub(crate) fn is_drained(&self) -> bool {
        self.drained && matches!(self.arrivals.has_changed(), Ok(false)) && !self.shared.closed.load(Ordering::Acquire)
    }

    fn begin(&mut self, limit: usize, bytes: usize) -> ReadState {
        self.drained = false;
        // Clear the notification before taking the snapshot, so that later commits still trigger it.
        self.arrivals.borrow_and_update();
        ReadState {
            head: VecDeque::new(),
            repeated_below: self.shared.repeated_below,
            read_below: self.read_below,
            last: self.last,
            frames: self.frames,
            messages: Vec::new(),
            routes: None,
            limit: limit.max(1),
            bytes: bytes.max(1),
        }
    }

    fn finish(
        &mut self,
        reading: ReadState,
        end: Result<ReadEnd, DatabaseFailure>,
    ) -> Result<Vec<StoredMessage>, StoreError> {
        let ReadState { read_below, messages, .. } = reading;
        self.read_below = read_below;
        match end {
            Ok(ReadEnd::Queue) => self.drained = true,
            Ok(ReadEnd::Limit) => {}
            Ok(ReadEnd::Damaged(position, damage)) => {
                if let ReadFailure::Engine(fault) = &damage {
                    self.shared.request_reopening(fault);
                }
                // Return the preceding messages first; the next read reports the damaged one.
                if messages.is_empty() {
                    return Err(self.shared.unreadable(position, damage));
                }
            }
            Err(fault) => {
                self.shared.request_reopening(&fault);
                if messages.is_empty() {
                    return Err(self.shared.failed(&fault));
                }
            }
        }
        Ok(messages)
    }

    /// Waits until a new message may be available or the store is closed. Cancel safe.
    pub async fn wait(&mut self) {
        if self.drained && !self.shared.closed.load(Ordering::Acquire) {
            // Cannot fail: `self.queue` keeps the channel's sender alive.
            let _ = self.arrivals.changed().await;
            self.drained = false;
        }
    }

    /// Restarts at the beginning of the queue, so that messages not yet removed are returned again.
    pub fn rewind(&mut self) {
        self.read_below = Default::default();
        self.drained = false;
        if self.following != Following::Never {
            self.following = Following::Behind;
        }
    }

    /// Skips the damaged message at `position`, as reported by [`Reader::next`]. It stays in the store and is reported
    /// again after [`Reader::rewind`].
    pub fn skip(&mut self, position: Position) {
        if let Some(below) = self.read_below.get_mut(usize::from(position.inverse_priority)) {
            *below = (*below).max(position.arrival.saturating_add(1));
        }
    }
}

/// Why reading ended.
enum ReadEnd {
    Queue,
    Limit,
    Damaged(Position, ReadFailure),
}

/// Why a message can't be read.
pub(super) enum ReadFailure {
    /// The message's row or one of its slices is invalid.
    Row(&'static str),
    /// The database failed while reading a slice.
    Engine(DatabaseFailure),
}

impl<E: Into<redb::Error>> From<E> for ReadFailure {
    fn from(error: E) -> Self {
        Self::Engine(DatabaseFailure::from(error))
    }
}

/// State of a single read from a queue.
struct ReadState {
    /// Copy of the in-memory messages, so that the head is not locked while the disk is read.
    head: VecDeque<StoredMessage>,
    repeated_below: u64,
    read_below: [u64; schema::LOWEST as usize + 1],
    last: u64,
    frames: Frames,
    messages: Vec<StoredMessage>,
    /// The routes of the messages, if the caller wants them.
    routes: Option<BTreeMap<Position, Origin>>,
    limit: usize,
    bytes: usize,
}

impl ReadState {
    /// Fails if the store is not open. After a [`DatabaseFailure`], the messages read so far are valid.
    fn read(&mut self, shared: &Shared, queue: &Queue) -> Result<Result<ReadEnd, DatabaseFailure>, StoreError> {
        let engine = shared.engine.read();
        let Some(engine) = engine.as_ref() else { return Err(shared.not_open()) };
        let (insertion, mut head) = (queue.lock_insertion(), queue.head());
        self.copy_head(&mut head);
        if head.writing().is_some() && queue.rows() == 0 {
            return Ok(Ok(self.read_head(None)));
        }
        drop(head);
        let transaction = catch_engine_panic(|| Ok(engine.get()?.begin_read()?));
        drop(insertion);
        Ok(transaction.and_then(|transaction| catch_engine_panic(move || self.read_rows(&transaction, queue.id))))
    }

    /// Reads from memory only. Returns `None` if the queue has messages on disk or the store is not open.
    fn read_without_disk(&mut self, shared: &Shared, queue: &Queue) -> Option<ReadEnd> {
        let engine = shared.engine.try_read()?;
        let mut head = queue.head();
        (engine.is_some() && queue.rows() == 0).then(|| {
            self.copy_head(&mut head);
            self.read_head(None)
        })
    }

    /// Reads the copies of the newest rows. Returns `None` unless they are all that is unread.
    fn read_recent(&mut self, shared: &Shared, queue: &Queue, recording: Recording) -> Option<ReadEnd> {
        if shared.closed.load(Ordering::Acquire) || !queue.head().is_empty() {
            return None;
        }
        let mut recent = queue.recent();
        if !recent.is_complete(recording) {
            return None;
        }
        while !self.is_full()
            && let Some(message) = recent.pop()
        {
            // The read from the disk may have had it too.
            if message.position >= self.next_of(message.position.inverse_priority) {
                self.give(message);
            }
        }
        Some(if recent.is_empty() { ReadEnd::Queue } else { ReadEnd::Limit })
    }

    /// Copies one message more than the limit, to distinguish a full batch from the end of the queue.
    fn copy_head(&mut self, head: &mut MemoryHead) {
        head.mark_read();
        let last = self.last;
        let unread = (0..=schema::LOWEST).flat_map(|inverse_priority| {
            head.iter_from(self.next_of(inverse_priority))
                .take_while(move |(at, _)| at.inverse_priority == inverse_priority && at.arrival <= last)
        });
        self.head = unread.take(self.limit.saturating_add(1)).map(|(position, offer)| offer.read(position)).collect();
        self.messages.reserve(self.head.len());
    }

    fn read_rows(&mut self, transaction: &ReadTransaction, queue: QueueId) -> Result<ReadEnd, DatabaseFailure> {
        let table = transaction.open_table(schema::MESSAGES)?;
        let mut from = self.next_of(0);
        let last = schema::message_key(queue, Position { inverse_priority: u8::MAX, arrival: u64::MAX });
        'seek: loop {
            for entry in table.range(&schema::message_key(queue, from)..=&last)? {
                if self.is_full() {
                    return Ok(ReadEnd::Limit);
                }
                let (key, value) = entry?;
                let position = schema::position_of(key.value());
                let next = self.next_of(position.inverse_priority);
                if position < next {
                    // Seek past the messages of this priority that were returned but not yet removed. In an intact file
                    // this happens once per priority.
                    if next <= from {
                        return Err(DatabaseFailure::damage("messages are out of order"));
                    }
                    from = next;
                    continue 'seek;
                }
                if position.arrival > self.last {
                    // All further messages of this priority are also too new.
                    from = Position { inverse_priority: position.inverse_priority.saturating_add(1), arrival: 0 };
                    continue 'seek;
                }
                self.read_head(Some(position));
                if self.is_full() {
                    return Ok(ReadEnd::Limit);
                }
                let read = Row::decode(key.value(), value.value()).map_err(ReadFailure::Row).and_then(|row| {
                    if let Some(routes) = &mut self.routes {
                        routes.insert(position, Origin::of(row.provenance));
                    }
                    let frame = match self.frames {
                        Frames::Whole => read_frame(transaction, &row)?,
                        Frames::Headers => read_start(transaction, &row)?,
                        Frames::Skipped => Bytes::new(),
                    };
                    with_frame(&row, position, self.repeated_below, frame)
                });
                match read {
                    Ok(message) => self.give(message),
                    Err(damage) => return Ok(ReadEnd::Damaged(position, damage)),
                }
            }
            return Ok(self.read_head(None));
        }
    }

    /// Adds the in-memory messages that precede position `row` to the result, or all of them if `row` is `None`.
    fn read_head(&mut self, row: Option<Position>) -> ReadEnd {
        while let Some(message) = self.head.pop_front_if(|message| row.is_none_or(|row| message.position < row)) {
            if self.is_full() {
                return ReadEnd::Limit;
            }
            // Skip a message that was just written and has already been read from disk.
            if message.position >= self.next_of(message.position.inverse_priority) {
                self.give(message);
            }
        }
        ReadEnd::Queue
    }

    fn give(&mut self, message: StoredMessage) {
        if let Some(below) = self.read_below.get_mut(usize::from(message.position.inverse_priority)) {
            *below = message.position.arrival.saturating_add(1);
        }
        self.bytes = self.bytes.saturating_sub(message.frame.len());
        self.messages.push(message);
    }

    const fn is_full(&self) -> bool {
        self.messages.len() >= self.limit || self.bytes == 0
    }

    /// Returns the first unread position of a priority.
    fn next_of(&self, inverse_priority: u8) -> Position {
        let arrival = self.read_below.get(usize::from(inverse_priority)).copied().unwrap_or(0);
        Position { inverse_priority, arrival }
    }
}

/// Returns the highest arrival number in a queue, or 0 if it is empty.
fn newest(shared: &Shared, queue: QueueId) -> Result<u64, StoreError> {
    let in_head = shared.queues.by_id_or_empty(queue).head().span().map_or(0, |(_, newest)| newest);
    shared.read(|transaction| {
        let table = transaction.open_table(schema::MESSAGES)?;
        let mut newest = in_head;
        for inverse_priority in 0..=schema::LOWEST {
            let end = |arrival| schema::message_key(queue, Position { inverse_priority, arrival });
            if let Some(entry) = table.range(&end(0)..=&end(u64::MAX))?.next_back() {
                newest = newest.max(schema::position_of(entry?.0.value()).arrival);
            }
        }
        Ok(newest)
    })
}

pub(super) fn read_message(
    transaction: &ReadTransaction,
    repeated_below: u64,
    key: &MessageKey,
    value: &[u8],
) -> Result<StoredMessage, ReadFailure> {
    let row = Row::decode(key, value).map_err(ReadFailure::Row)?;
    with_frame(&row, schema::position_of(key), repeated_below, read_frame(transaction, &row)?)
}

fn read_start(transaction: &ReadTransaction, row: &Row<'_>) -> Result<Bytes, ReadFailure> {
    if row.head.slices == 0 {
        return Ok(Bytes::copy_from_slice(row.inline));
    }
    let slices = transaction.open_table(schema::SLICES)?;
    let first = slices.get(&schema::slice_key(row.head.body, 0))?;
    Ok(Bytes::copy_from_slice(first.ok_or(ReadFailure::Row("a slice of the frame is missing"))?.value()))
}

/// Reassembles a frame from its row and slices, and verifies its length and checksum.
fn read_frame(transaction: &ReadTransaction, row: &Row<'_>) -> Result<Bytes, ReadFailure> {
    let frame = if row.head.slices == 0 {
        Bytes::copy_from_slice(row.inline)
    } else {
        let slices = transaction.open_table(schema::SLICES)?;
        let mut frame = BytesMut::with_capacity(row.head.length as usize);
        for number in 0..row.head.slices {
            let slice = slices.get(&schema::slice_key(row.head.body, number))?;
            let slice = slice.ok_or(ReadFailure::Row("a slice of the frame is missing"))?;
            frame.extend_from_slice(slice.value());
        }
        frame.extend_from_slice(row.inline);
        frame.freeze()
    };
    if frame.len() != row.head.length as usize {
        return Err(ReadFailure::Row("the frame length does not match the row header"));
    }
    if crc32fast::hash(&frame) != row.head.checksum {
        return Err(ReadFailure::Row("the checksum of the frame is wrong"));
    }
    Ok(frame)
}

fn with_frame(
    row: &Row<'_>,
    position: Position,
    repeated_below: u64,
    frame: Bytes,
) -> Result<StoredMessage, ReadFailure> {
    Ok(StoredMessage {
        position,
        frame,
        received_at: row.head.received_at,
        may_be_repeated: row.head.may_be_repeated || position.arrival < repeated_below,
        marks: row.head.marks,
        reason: row.reason().map_err(ReadFailure::Row)?,
    })
}

/// Returns the message at `position`, if any.
pub(super) fn message(
    shared: &Shared,
    queue: QueueId,
    position: Position,
) -> Result<Option<StoredMessage>, StoreError> {
    if let Some(offer) = shared.queues.by_id_or_empty(queue).head().get(position) {
        return Ok(Some(offer.read(position)));
    }
    let key = schema::message_key(queue, position);
    let read = shared.read(|transaction| {
        let table = transaction.open_table(schema::MESSAGES)?;
        let Some(value) = table.get(&key)? else { return Ok(None) };
        Ok(Some(read_message(transaction, shared.repeated_below, &key, value.value())))
    })?;
    read.transpose().map_err(|damage| {
        if let ReadFailure::Engine(fault) = &damage {
            shared.request_reopening(fault);
        }
        shared.unreadable(position, damage)
    })
}

pub(super) fn origin(shared: &Shared, queue: QueueId, position: Position) -> Result<Origin, StoreError> {
    let key = schema::message_key(queue, position);
    shared.read(|transaction| {
        let table = transaction.open_table(schema::MESSAGES)?;
        let value = table.get(&key)?;
        let row = value.as_ref().and_then(|value| Row::decode(&key, value.value()).ok());
        let Provenance { route, foreign_id } = row.map_or_default(|row| row.provenance);
        Ok(Origin::of(Provenance { route: route.filter(|route| !route.is_empty()), foreign_id }))
    })
}

/// Returns when the first message in the queue was received.
pub(super) fn oldest(shared: &Shared, queue: QueueId) -> Result<Option<u64>, StoreError> {
    let state = shared.queues.by_id_or_empty(queue);
    let version = state.first_row().version;
    let without_row = state.head().iter().next().map(|(at, offer)| (at, offer.message.received_at));
    let end = |inverse_priority, arrival| schema::message_key(queue, Position { inverse_priority, arrival });
    let head = shared.read(|transaction| {
        let table = transaction.open_table(schema::MESSAGES)?;
        let Some(entry) = table.range(&end(0, 0)..=&end(u8::MAX, u64::MAX))?.next() else {
            return Ok(None);
        };
        let (key, value) = entry?;
        let received_at = Row::decode(key.value(), value.value()).map(|row| row.head.received_at);
        Ok(Some((schema::position_of(key.value()), received_at)))
    })?;
    match head {
        None => Ok(without_row.map(|(_, received_at)| received_at)),
        Some((row, Ok(received_at))) => {
            let mut first_row = state.first_row();
            // A commit since the start of the read may have removed the row.
            if first_row.version == version {
                first_row.received_at = Some(received_at);
            }
            Ok(Some(without_row.filter(|(at, _)| *at < row).map_or(received_at, |(_, first)| first)))
        }
        Some((position, Err(why))) => Err(shared.unreadable(position, ReadFailure::Row(why))),
    }
}

/// Returns the committed state of every incoming transactional sequence.
pub(super) fn sequences(shared: &Shared) -> Result<Vec<(SequenceKey, SequenceState)>, StoreError> {
    shared.read(|transaction| {
        let table = transaction.open_table(schema::SEQUENCES)?;
        let mut rows = Vec::new();
        for entry in table.iter()? {
            let (key, row) = entry?;
            rows.push(sequences::decode(key.value(), row.value()));
        }
        Ok(rows)
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::FutureExt;

    use super::*;
    use crate::store::{NewMessage, Store, StoreOptions};

    fn message(queue: QueueId) -> NewMessage {
        NewMessage::plain(queue, 3, Bytes::from_static(b"frame"), 0)
    }

    #[tokio::test]
    async fn read_suspends_only_for_the_disk_and_is_cancel_safe() {
        let directory = tempfile::tempdir().unwrap();
        let options = StoreOptions { quota: 1 << 20, history_lifetime: Duration::from_mins(1), history_rows: 10 };
        let store = Store::open(&directory.path().join("store"), options).unwrap();
        let queue = store.queue("orders").unwrap();
        let mut reader = store.reader(queue);
        assert_eq!(reader.read(10, 1000).now_or_never(), Some(Ok(Vec::new())), "no rows");
        store.restore(message(queue), None).await.unwrap();
        {
            let _stalled_disk = store.writer.shared.engine.write();
            assert_eq!(reader.read(10, 1000).now_or_never(), None);
        }
        assert_eq!(reader.read(10, 1000).await.unwrap().len(), 1);
        assert_eq!(reader.read(10, 1000).now_or_never(), Some(Ok(Vec::new())), "nothing new");
        store.restore(message(queue), None).await.unwrap();
        reader.wait().await;
        assert_eq!(reader.read(10, 1000).await.unwrap().len(), 1, "waiting does not hide an arrival");
        store.close(true).await.unwrap();
        assert_eq!(reader.read(10, 1000).await, Err(StoreError::Closed));
    }
}
