//! One batch of requests, applied to the tables within the writer's transaction.
//!
//! Requests are taken in order, so that quotas and duplicates are judged as if each had its own transaction. Rows
//! that come are collected and put in at the end, sorted: the engine then packs its pages and touches each once.

mod deliveries;
mod relocation;

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use redb::{ReadableTable, Table, WriteTransaction};

use super::depth::Ledger;
use super::fault::Fault;
use super::foreign::ForeignHistory;
use super::history::History;
use super::late::parked::Parked;
use super::late::pending::Pending;
use super::late::reservations::Reservations;
use super::line::{LateRow, Request};
use super::schema::{self, Head, MessageKey, Row, cut};
use super::sequences::Sequences;
use super::{
    DeliveryRecord, DeliveryUpdate, Enqueued, Foreign, Instead, NewMessage, Note, Position, QueueId, Refusal, RowKey,
    SetAside, Shared, StoreError, Stream, Transferred,
};
use crate::mqqb::sequence::Turn;

/// Whether quotas are kept.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Room {
    WithinQuotas,
    AsMuchAsThereIs,
}

/// What a message has behind it that is stored.
#[derive(Clone, Copy, Default)]
struct Past<'a> {
    may_be_repeated: bool,
    reason: Option<&'a SetAside>,
}

/// Positions further apart are sought one by one; nearer ones are found by walking over what is between.
const NEAR: u64 = 32;

/// What the writer knows beside the database, and what it needs for every batch.
#[derive(Debug)]
pub(super) struct Books {
    pub(super) ledger: Ledger,
    pub(super) history: History,
    pub(super) foreign: ForeignHistory,
    pub(super) sequences: Sequences,
    /// Rows in the table `notes`, for the estimate of free space.
    pub(super) notes: u64,
    /// Bytes that all queues together may hold.
    pub(super) quota: u64,
    /// What the volume has left, as far as that can be known.
    pub(super) volume: Option<Volume>,
    /// Messages that arrived before may have been published before.
    pub(super) repeated_below: u64,
    /// The next of the numbers that are given out, and whether that has changed in this batch.
    pub(super) ordinals: Ordinals,
    /// When its lives began.
    pub(super) lives: Lives,
    pub(super) reservations: Reservations,
    pub(super) pending: Pending,
    pub(super) parked: Parked,
    /// A transaction has failed, and they were not read from the disk since.
    pub(super) is_stale: bool,
}

/// Space on the volume of the store. Removals need some too: what is reserved is not given to messages.
#[derive(Clone, Copy, Debug)]
pub(super) struct Volume {
    pub(super) free: u64,
    pub(super) reserve: u64,
}

/// Numbers for messages of our own.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Ordinals {
    pub(super) next: u32,
    pub(super) changed: bool,
}

/// The lives of the store, by their first arrivals: when each began, in seconds since 1970 (UTC). And whether that is not
/// on disk yet.
#[derive(Clone, Debug, Default)]
pub(super) struct Lives {
    pub(super) begun: BTreeMap<u64, u32>,
    pub(super) changed: bool,
}

impl Lives {
    /// Begins one with the arrival that is next, and forgets those that nothing is left of: `oldest` is the first arrival
    /// that is there.
    fn begin(&mut self, next: u64, oldest: u64, now: u32) -> Vec<(u64, u32)> {
        let last = self.begun.last_key_value().map_or(0, |(_, begun)| *begun);
        // Also when nothing came since the last one: that is not known of a store that was restored from a copy.
        self.begun.insert(next, now.max(last.saturating_add(1)));
        if let Some((first, _)) = self.begun.range(..=oldest.min(next)).next_back() {
            self.begun = self.begun.split_off(&first.clone());
        }
        self.changed = true;
        self.begun.iter().map(|(first, begun)| (*first, *begun)).collect()
    }
}

impl Volume {
    /// Pages, copies of the tree and what else goes with messages take as much again as their bytes.
    pub(super) const fn has_room(self, bytes: u64) -> Result<(), StoreError> {
        let Self { free, reserve } = self;
        if free.saturating_sub(2 * bytes) < reserve { Err(StoreError::VolumeFull { free, reserve }) } else { Ok(()) }
    }

    /// The file does not shrink: what was removed from it is room for what comes. How much that is the engine does not
    /// say cheaply; this is what is surely there.
    pub(super) fn with_free_pages(self, allocated: u64, content: &Content) -> Self {
        /// Tables, the engine's own books, and the pages that a transaction changes before the old ones are free.
        const FIXED: u64 = 2 << 20;
        /// A message's row with what is lost at the ends of pages; its frame takes 1.6 times its bytes at the most.
        const EACH: u64 = 128;
        /// A row of a history.
        const ROW: u64 = 96;
        let used = (content.bytes / 5)
            .saturating_mul(8)
            .saturating_add(content.messages.saturating_mul(EACH))
            .saturating_add(content.history_rows.saturating_mul(ROW))
            .saturating_add(FIXED);
        Self { free: self.free.saturating_add(allocated.saturating_sub(used)), ..self }
    }
}

/// What the file holds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Content {
    pub(super) bytes: u64,
    pub(super) messages: u64,
    pub(super) history_rows: u64,
}

impl Books {
    /// What the file holds.
    pub(super) fn content(&self) -> Content {
        let history_rows = (self.history.rows() + self.foreign.rows() + self.sequences.rows()) as u64 + self.notes;
        Content { bytes: self.ledger.bytes(), messages: self.ledger.messages(), history_rows }
    }

    /// See [`Reservations::release`].
    pub(super) fn release_blocks(&mut self, shared: &Shared, now: Option<u64>) {
        self.reservations.release(now, &self.pending.blocks(shared));
    }

    pub(super) fn changed(&self) -> bool {
        self.ordinals.changed
            || self.lives.changed
            || !self.reservations.changed().is_empty()
            || self.foreign.is_changed()
            || self.sequences.is_changed()
            || self.ledger.changed().next().is_some()
            || !self.ledger.dropped().is_empty()
            || self.history.changed().next().is_some()
    }

    /// 0 is left out, and no run of numbers goes over the end.
    fn take_ordinals(&mut self, from: Option<u32>, count: u32) -> u32 {
        let first = from.unwrap_or(self.ordinals.next).max(1);
        let (first, next) = match first.checked_add(count) {
            Some(next) => (first, next),
            None => (1, count.saturating_add(1)),
        };
        self.ordinals = Ordinals { next, changed: self.ordinals.changed || count > 0 };
        first
    }
}

/// What became of a request.
#[derive(Debug)]
pub(super) enum Outcome {
    Store(Result<Enqueued, StoreError>),
    Removed(u64),
    Transferred(Transferred),
    OpenQueue(Result<QueueId, StoreError>),
    Dropped(bool),
    Expire(usize),
    TakeOrdinals(u32),
    Shifted(Result<(), StoreError>),
    Lives(Vec<(u64, u32)>),
    Done,
}

impl Request {
    /// Tells whoever asked.
    pub(super) fn settle(self, outcome: Outcome) {
        match (self, outcome) {
            (
                Self::Store { done, .. }
                | Self::StoreDelivery { done, .. }
                | Self::Refuse { done, .. }
                | Self::Replace { done, .. }
                | Self::Restore { done, .. },
                Outcome::Store(result),
            ) => done(result),
            (Self::Remove { done, .. }, Outcome::Removed(not_kept)) => done(Ok(not_kept)),
            (Self::Transfer { done, .. }, Outcome::Transferred(transferred)) => done(Ok(transferred)),
            (Self::OpenQueue { done, .. }, Outcome::OpenQueue(result)) => done(result),
            (Self::DropQueues { done, .. }, Outcome::Dropped(dropped)) => done(Ok(dropped)),
            (Self::Expire { done, .. }, Outcome::Expire(rows)) => done(Ok(rows)),
            (Self::TakeOrdinals { done, .. }, Outcome::TakeOrdinals(first)) => done(Ok(first)),
            (Self::Shift { done, .. }, Outcome::Shifted(result)) => done(Ok(result)),
            (Self::BeginLife { done, .. }, Outcome::Lives(lives)) => done(Ok(lives)),
            (
                Self::Note { done, .. } | Self::UpdateDeliveries { done, .. } | Self::WriteHead { done, .. },
                Outcome::Done,
            ) => done(Ok(())),
            (Self::Rows { .. } | Self::Reserve { .. }, _) => {}
            (request, outcome) => request.fail(StoreError::Disk(format!("{outcome:?} is no answer to the request"))),
        }
    }

    /// Tells whoever asked that nothing was done, or that it is not known to be on disk.
    pub(super) fn fail(self, error: StoreError) {
        match self {
            Self::Offer(offer) => {
                if let Some(stream) = &offer.message.stream {
                    stream.break_off();
                }
                offer.waiter.settled(Err(error));
            }
            // The writer knows.
            Self::Rows { .. } | Self::Reserve { .. } => {}
            Self::Store { message, done, .. }
            | Self::StoreDelivery { message, done, .. }
            | Self::Restore { message, done, .. } => {
                if let Some(stream) = &message.stream {
                    stream.break_off();
                }
                done(Err(error));
            }
            Self::Refuse { refusal, done, .. } => {
                if let Some(stream) = &refusal.stream {
                    stream.break_off();
                }
                done(Err(error));
            }
            Self::Replace { stream, done, .. } => {
                if let Some(stream) = &stream {
                    stream.break_off();
                }
                done(Err(error));
            }
            Self::Remove { done, .. } => done(Err(error)),
            Self::Transfer { done, .. } => done(Err(error)),
            Self::OpenQueue { done, .. } => done(Err(error)),
            Self::DropQueues { done, .. } => done(Err(error)),
            Self::Expire { done, .. } => done(Err(error)),
            Self::TakeOrdinals { done, .. } => done(Err(error)),
            Self::Shift { done, .. } => done(Err(error)),
            Self::BeginLife { done, .. } => done(Err(error)),
            Self::Note { done, .. } | Self::UpdateDeliveries { done, .. } | Self::WriteHead { done, .. } => {
                done(Err(error));
            }
        }
    }
}

/// Applies the requests; `None` when they change nothing, so that there is nothing to commit.
///
/// `rows` is scratch space.
pub(super) fn apply(
    transaction: &WriteTransaction,
    shared: &Shared,
    books: &mut Books,
    rows: &mut Vec<u8>,
    requests: &[Request],
) -> Result<(Vec<Outcome>, bool), Fault> {
    rows.clear();
    let mut batch = Batch {
        messages: transaction.open_table(schema::MESSAGES)?,
        books,
        rows,
        new_rows: Vec::with_capacity(requests.len()),
        new_slices: Vec::new(),
        dropped_slices: Vec::new(),
        notes: Vec::new(),
        new_deliveries: Vec::new(),
        delivery_updates: Vec::new(),
    };
    let mut outcomes = Vec::with_capacity(requests.len());
    for request in requests {
        outcomes.push(match request {
            Request::Store { message, may_be_repeated, .. } => {
                Outcome::Store(batch.store_in_stream(message, *may_be_repeated))
            }
            Request::StoreDelivery { message, record, is_retry, .. } => {
                Outcome::Store(batch.store_delivery(transaction, message, record, *is_retry)?)
            }
            Request::UpdateDeliveries { update, .. } => batch.update_deliveries(update).map(|()| Outcome::Done)?,
            // The writer has seen to both before the transaction.
            Request::Offer(_) | Request::WriteHead { .. } => Outcome::Done,
            Request::Rows { rows, is_whole, .. } => {
                rows.iter().try_for_each(|row| batch.write_late(row, *is_whole))?;
                Outcome::Done
            }
            Request::Reserve { blocks } => {
                if batch.books.reservations.is_crowded() {
                    batch.books.release_blocks(shared, None);
                }
                for (block, now) in blocks {
                    batch.books.reservations.reserve(*block, *now);
                }
                Outcome::Done
            }
            Request::Refuse { refusal, has_queue: false, .. } => Outcome::Store(batch.answer_in_stream(refusal)),
            Request::Refuse { refusal, .. } => Outcome::Store(batch.refuse_in_stream(refusal)),
            Request::Replace { instead, stream, .. } => {
                Outcome::Store(in_stream(stream.as_ref(), || batch.replace_within_quotas(instead)))
            }
            Request::Restore { message, reason, .. } => Outcome::Store(batch.restore(message, reason.as_ref())),
            Request::Remove { queue, positions, companions, keep, .. } => {
                let not_kept = match keep {
                    None => batch.remove(*queue, positions).map(|()| 0)?,
                    Some(keep) => batch.remove_keeping(*queue, positions, *keep)?,
                };
                batch.accompany(companions, Room::AsMuchAsThereIs);
                Outcome::Removed(not_kept)
            }
            Request::Transfer { transfer, .. } => Outcome::Transferred(batch.transfer(transfer)?),
            Request::Shift { from, position, to, .. } => Outcome::Shifted(batch.shift(*from, *position, *to)?),
            Request::BeginLife { now, .. } => Outcome::Lives(batch.begin_life(*now)?),
            Request::TakeOrdinals { from, count, .. } => {
                Outcome::TakeOrdinals(batch.books.take_ordinals(*from, *count))
            }
            Request::OpenQueue { name, .. } => Outcome::OpenQueue(batch.open_queue(name)),
            Request::DropQueues { queues, unused, .. } => {
                let ledger = &mut batch.books.ledger;
                let dropped = ledger.can_drop(queues) && unused();
                if dropped {
                    ledger.drop_queues(queues);
                }
                Outcome::Dropped(dropped)
            }
            Request::Note { notes, .. } => {
                batch.notes.extend(notes);
                Outcome::Done
            }
            Request::Expire { now, .. } => {
                batch.books.release_blocks(shared, Some(*now));
                Outcome::Expire(batch.books.history.expire(*now))
            }
        });
    }
    let changed = batch.books.changed() || !batch.notes.is_empty() || !batch.delivery_updates.is_empty();
    if changed {
        batch.write(transaction)?;
    }
    Ok((outcomes, changed))
}

/// Does what is to be done with a message of a stream, unless one before it failed; and breaks the stream off when this one
/// does.
fn in_stream(
    stream: Option<&Stream>,
    act: impl FnOnce() -> Result<Enqueued, StoreError>,
) -> Result<Enqueued, StoreError> {
    let Some(stream) = stream else { return act() };
    if stream.is_broken() {
        return Err(StoreError::Interrupted);
    }
    act().inspect_err(|_| stream.break_off())
}

struct Batch<'t, 'r> {
    messages: Table<'t, &'static MessageKey, &'static [u8]>,
    books: &'r mut Books,
    rows: &'r mut Vec<u8>,
    /// Rows to be put in: their place in `rows`.
    new_rows: Vec<(MessageKey, Range<usize>)>,
    /// Slices to be put in: body, frame, where to cut it.
    new_slices: Vec<(u64, &'r Bytes, Vec<Range<usize>>)>,
    /// Slices of messages that were removed: body and number.
    dropped_slices: Vec<(u64, u16)>,
    /// Later ones of a key replace earlier ones.
    notes: Vec<&'r Note>,
    new_deliveries: Vec<(&'r DeliveryRecord, RowKey)>,
    delivery_updates: Vec<&'r DeliveryUpdate>,
}

impl<'r> Batch<'_, 'r> {
    /// Stores what goes with a message or with its removal. An acknowledgment that can't be stored is no reason to
    /// refuse what it acknowledges: it is missing, and that is logged.
    fn accompany(&mut self, companions: &'r [NewMessage], room: Room) {
        for companion in companions {
            if let Err(error) = self.store(companion, room) {
                tracing::warn!(event = "companion_not_stored", reason = %error, "an acknowledgment could not be stored and is lost");
            }
        }
    }

    /// Nothing of a stream is stored behind a gap.
    fn store_in_stream(&mut self, message: &'r NewMessage, may_be_repeated: bool) -> Result<Enqueued, StoreError> {
        let past = Past { may_be_repeated, reason: None };
        in_stream(message.stream.as_ref(), || match self.store_row(message, Room::WithinQuotas, past) {
            Err(error @ StoreError::QueueFull { used, quota }) => {
                let Some(instead) = &message.if_full else { return Err(error) };
                if let Some(sequence) = &message.sequence {
                    self.books.sequences.advance(sequence, message.received_at);
                }
                Ok(Enqueued::Refused { used, quota, kept: self.replace(instead, Room::AsMuchAsThereIs) })
            }
            result => result,
        })
    }

    /// A message that is refused has had its turn all the same.
    fn refuse_in_stream(&mut self, refusal: &'r Refusal) -> Result<Enqueued, StoreError> {
        in_stream(refusal.stream.as_ref(), || {
            let (turn, last) = self.books.sequences.turn(&refusal.sequence, refusal.stream.as_ref());
            if turn != Turn::Now {
                return Ok(Enqueued::OutOfTurn(turn, last));
            }
            // Nothing goes with a refusal that would make room for what is said of it: without room its sender keeps the
            // message, as it does one that would be stored.
            for companion in &refusal.companions {
                self.has_room(companion)?;
            }
            // What anybody may have refused in another's name must not end the sequence that the other one is in.
            if self.books.sequences.is_from_elsewhere(&refusal.sequence) {
                return Ok(Enqueued::OutOfTurn(Turn::NotYet, last));
            }
            self.books.sequences.advance(&refusal.sequence, refusal.received_at);
            self.accompany(&refusal.companions, Room::AsMuchAsThereIs);
            Ok(Enqueued::Refused { used: 0, quota: 0, kept: false })
        })
    }

    /// Stores the answers to a message without a queue, if there is room for the last: its final acknowledgment.
    fn answer_in_stream(&mut self, refusal: &'r Refusal) -> Result<Enqueued, StoreError> {
        in_stream(refusal.stream.as_ref(), || {
            refusal.companions.last().map_or(Ok(()), |last| self.has_room(last))?;
            self.accompany(&refusal.companions, Room::AsMuchAsThereIs);
            Ok(Enqueued::Refused { used: 0, quota: 0, kept: false })
        })
    }

    /// Stores what takes the place of a message that is refused as soon as it comes. Anybody can have as many refused as he
    /// likes: what the quotas leave no room for is given up. On a full volume the sender keeps it.
    fn replace_within_quotas(&mut self, instead: &'r Instead) -> Result<Enqueued, StoreError> {
        let letter = instead.dead_letter.as_deref().map(|(letter, _)| letter);
        // Its sender was not told the first time, and tells it again.
        let recall = |(id, now)| self.books.history.recall(id, now);
        if letter.and_then(|letter| Some((letter.duplicate_key?, letter.received_at))).is_some_and(recall) {
            return Ok(Enqueued::Duplicate);
        }
        for message in instead.answers.iter().chain(letter) {
            if let Err(error @ StoreError::VolumeFull { .. }) = self.has_room(message) {
                return Err(error);
            }
        }
        Ok(Enqueued::Refused { used: 0, quota: 0, kept: self.replace(instead, Room::WithinQuotas) })
    }

    /// Whether a message would be within its queue's quota and that of the store.
    fn has_room(&self, message: &NewMessage) -> Result<(), StoreError> {
        let in_store = self.books.bytes_in_quota();
        let Books { ledger, quota, volume, .. } = &*self.books;
        let bytes = message.frame.len() as u64;
        let used = ledger.bytes_with_another(message.queue, message.counts_too);
        if used.saturating_add(bytes) > message.queue_quota {
            return Err(StoreError::QueueFull { used, quota: message.queue_quota });
        }
        if in_store.saturating_add(bytes) > *quota {
            return Err(StoreError::Full { used: in_store, quota: *quota });
        }
        volume.map_or(Ok(()), |volume| volume.has_room(bytes))
    }

    fn store(&mut self, message: &'r NewMessage, room: Room) -> Result<Enqueued, StoreError> {
        self.store_row(message, room, Past::default())
    }

    fn store_row(&mut self, message: &'r NewMessage, room: Room, past: Past<'_>) -> Result<Enqueued, StoreError> {
        let in_store = self.books.bytes_in_quota();
        let Books { ledger, history, foreign, sequences, quota, volume, .. } = &mut *self.books;
        if ledger.account(message.queue).is_none() {
            return Err(StoreError::NoSuchQueue(message.queue));
        }
        if let Some(sequence) = &message.sequence
            && let (turn, last) = sequences.turn(sequence, message.stream.as_ref())
            && turn != Turn::Now
        {
            return Ok(Enqueued::OutOfTurn(turn, last));
        }
        if let Some(id) = message.duplicate_key
            && history.recall(id, message.received_at)
        {
            return Ok(Enqueued::Duplicate);
        }
        if let Some(Foreign { key, may_be_repeated: true }) = &message.foreign
            && foreign.knows(key)
        {
            return Ok(Enqueued::Duplicate);
        }
        let length = u32::try_from(message.frame.len())
            .map_err(|_| StoreError::Disk(format!("a frame of {} bytes is too long", message.frame.len())))?;
        let bytes = u64::from(length);
        let limited = room == Room::WithinQuotas;
        if let Some(volume) = volume {
            // What accompanies a removal is smaller than what goes with it: the reserve is for both.
            if limited {
                volume.has_room(bytes)?;
            }
            volume.free = volume.free.saturating_sub(2 * bytes);
        }
        if limited && in_store.saturating_add(bytes) > *quota {
            return Err(StoreError::Full { used: in_store, quota: *quota });
        }
        // What accompanies a message keeps to the quota of its own queue, and may fill the store beyond its own.
        let used = ledger.bytes_with_another(message.queue, message.counts_too);
        if used.saturating_add(bytes) > message.queue_quota {
            return Err(StoreError::QueueFull { used, quota: message.queue_quota });
        }
        let arrival = ledger.add(message.queue, bytes).ok_or(StoreError::NoSuchQueue(message.queue))?;
        if let Some(id) = message.duplicate_key {
            history.remember(id, message.received_at);
        }
        if let Some(Foreign { key, .. }) = message.foreign {
            foreign.remember(key);
        }
        if let Some(sequence) = &message.sequence {
            sequences.advance(sequence, message.received_at);
        }
        let position = Position::new(message.priority, arrival);
        self.put_message(message, position, arrival, past);
        self.accompany(&message.companions, Room::AsMuchAsThereIs);
        Ok(Enqueued::Stored(position))
    }

    /// Writes the row of a message of a head. It was judged when it came. Its sequence moves on only when the `whole` head is
    /// written: else there may be messages before it that are not safe.
    fn write_late(&mut self, row: &'r LateRow, is_whole: bool) -> Result<(), Fault> {
        let LateRow { position, message, may_be_repeated } = row;
        let body = self.books.ledger.add(message.queue, message.frame.len() as u64);
        let body = body.ok_or_else(|| Fault::new("a queue with messages is gone"))?;
        if let Some(key) = message.duplicate_key {
            self.books.history.learn(key, message.received_at);
        }
        if let Some(sequence) = message.sequence.as_ref().filter(|_| is_whole) {
            self.books.sequences.advance(sequence, message.received_at);
        }
        self.put_message(message, *position, body, Past { may_be_repeated: *may_be_repeated, reason: None });
        // Later rows may be there already: it can't wait for those that are put in at the end.
        if let Some((key, place)) = self.new_rows.pop() {
            self.messages.insert(&key, self.rows.get(place).unwrap_or_default())?;
        }
        self.accompany(&message.companions, Room::AsMuchAsThereIs);
        Ok(())
    }

    /// Its slices are kept under `body`, which is higher than all before.
    fn put_message(&mut self, message: &'r NewMessage, position: Position, body: u64, past: Past<'_>) {
        let slices = cut::slices(message.frame.len());
        let head = Head {
            may_be_repeated: past.may_be_repeated,
            marks: message.marks,
            slices: slices.len() as u16,
            length: message.frame.len() as u32,
            received_at: message.received_at,
            body,
            checksum: crc32fast::hash(&message.frame),
        };
        let inline = message.frame.get(slices.last().map_or(0, |last| last.end)..).unwrap_or_default();
        self.put(schema::message_key(message.queue, position), head, past.reason, inline);
        if !slices.is_empty() {
            self.new_slices.push((body, &message.frame, slices));
        }
    }

    fn put(&mut self, key: MessageKey, head: Head, reason: Option<&SetAside>, inline: &[u8]) {
        let start = self.rows.len();
        schema::encode_row(self.rows, &key, head, reason, inline);
        self.new_rows.push((key, start..self.rows.len()));
    }

    fn remove(&mut self, queue: QueueId, positions: &[Position]) -> Result<(), Fault> {
        let mut positions = positions.to_vec();
        positions.sort_unstable();
        positions.dedup();
        let mut removed = Vec::with_capacity(positions.len());
        let near =
            |a: &Position, b: &Position| a.inverse_priority == b.inverse_priority && b.arrival - a.arrival <= NEAR;
        for run in positions.chunk_by(near) {
            let (Some(first), Some(last)) = (run.first(), run.last()) else { continue };
            let (first, last) = (schema::message_key(queue, *first), schema::message_key(queue, *last));
            let mut wanted = run;
            self.messages.retain_in::<&MessageKey, _>(&first..=&last, |key, value| {
                let position = schema::position_of(key);
                while let [gone, rest @ ..] = wanted
                    && *gone < position
                {
                    wanted = rest;
                }
                if wanted.first() != Some(&position) {
                    return true;
                }
                // The length of a row that can't be read is not known. Its slices are left behind.
                removed.push(Row::decode(key, value).ok().map(|row| row.head));
                false
            })?;
        }
        for head in removed {
            self.books.ledger.subtract(queue, head.map_or(0, |head| u64::from(head.length)));
            if let Some(head) = head.filter(|head| head.slices > 0) {
                self.dropped_slices.push((head.body, head.slices));
            }
        }
        Ok(())
    }

    fn begin_life(&mut self, now: u32) -> Result<Vec<(u64, u32)>, Fault> {
        let end = |queue, arrival| schema::message_key(queue, Position::of_lowest_priority(arrival));
        let mut oldest = u64::MAX;
        for queue in self.books.ledger.numbers() {
            if let Some(entry) = self.messages.range::<&MessageKey>(&end(queue, 0)..=&end(queue, u64::MAX))?.next() {
                let (key, _) = entry?;
                oldest = oldest.min(schema::position_of(key.value()).arrival);
            }
        }
        Ok(self.books.lives.begin(self.books.ledger.next_arrival(), oldest, now))
    }

    fn open_queue(&mut self, name: &str) -> Result<QueueId, StoreError> {
        self.books.ledger.queue(name).ok_or_else(|| StoreError::Disk("there are too many queues".to_owned()))
    }

    /// Puts in what was collected, and the changed books.
    fn write(mut self, transaction: &WriteTransaction) -> Result<(), Fault> {
        self.new_rows.sort_unstable_by_key(|(key, _)| *key);
        // Of one queue and priority the new rows follow each other, and all that are there.
        let same_queue_and_priority =
            |a: &(MessageKey, Range<usize>), b: &(MessageKey, Range<usize>)| a.0[..5] == b.0[..5];
        for run in self.new_rows.chunk_by(same_queue_and_priority) {
            let Some((first, _)) = run.first() else { continue };
            let mut cursor = self.messages.upper_bound_mut(std::ops::Bound::Included(first))?;
            for (key, place) in run {
                let row = self.rows.get(place.clone()).unwrap_or_default();
                cursor.insert_before(key, row)?;
            }
            cursor.close()?;
        }
        if !self.new_slices.is_empty() || !self.dropped_slices.is_empty() {
            let mut slices = transaction.open_table(schema::SLICES)?;
            for (body, count) in &self.dropped_slices {
                let (first, end) = (schema::slice_key(*body, 0), schema::slice_key(*body, *count));
                slices.retain_in::<&schema::SliceKey, _>(&first..&end, |_, _| false)?;
            }
            let mut cursor = slices.upper_bound_mut(std::ops::Bound::<&schema::SliceKey>::Unbounded)?;
            for (body, frame, cuts) in &self.new_slices {
                for (number, cut) in (0..).zip(cuts) {
                    let slice = frame.get(cut.clone()).unwrap_or_default();
                    cursor.insert_before(&schema::slice_key(*body, number), slice)?;
                }
            }
            cursor.close()?;
        }
        if self.books.ordinals.changed {
            let next = u64::from(self.books.ordinals.next);
            transaction.open_table(schema::META)?.insert(schema::META_NEXT_ORDINAL, next)?;
        }
        if self.books.lives.changed {
            let mut table = transaction.open_table(schema::LIVES)?;
            table.retain(|_, _| false)?;
            for (first, begun) in &self.books.lives.begun {
                table.insert(first, begun)?;
            }
        }
        if self.books.foreign.is_changed() {
            let mut table = transaction.open_table(schema::FOREIGN)?;
            if let Some(below) = self.books.foreign.dropped_below() {
                table.retain_in(..below, |_, _| false)?;
            }
            for (number, key) in self.books.foreign.added() {
                table.insert(number, key)?;
            }
        }
        if self.books.sequences.is_changed() {
            let mut table = transaction.open_table(schema::SEQUENCES)?;
            for (key, row) in self.books.sequences.changed() {
                match row {
                    Some(row) => table.insert(&key, &row)?,
                    None => table.remove(&key)?,
                };
            }
        }
        self.write_deliveries(transaction)?;
        let reservations = self.books.reservations.changed();
        if !self.notes.is_empty() || !reservations.is_empty() {
            let mut table = transaction.open_table(schema::NOTES)?;
            for Note { key, value } in self.notes.iter().copied().chain(reservations) {
                match value {
                    Some(value) => table.insert(key.as_slice(), value.as_slice())?,
                    None => table.remove(key.as_slice())?,
                };
            }
        }
        let mut queues = transaction.open_table(schema::QUEUES)?;
        for (queue, row) in self.books.ledger.changed() {
            queues.insert(queue, row.encode().as_slice())?;
        }
        for queue in self.books.ledger.dropped() {
            queues.remove(queue.0)?;
        }
        let mut changed_runs = self.books.history.changed().peekable();
        if changed_runs.peek().is_some() {
            let mut history = transaction.open_table(schema::HISTORY)?;
            for (key, row) in changed_runs {
                match row {
                    Some(row) => history.insert(&key, &row)?,
                    None => history.remove(&key)?,
                };
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_removed_from_the_file_is_room_again() {
        const MIB: u64 = 1 << 20;
        let volume = Volume { free: 3 * MIB, reserve: 2 * MIB };
        let free = |bytes, messages| {
            let content = Content { bytes, messages, history_rows: 1000 };
            volume.with_free_pages(44 * MIB, &content).free / MIB
        };
        assert_eq!(free(40 * MIB, 400), 3, "a full file has no room");
        assert_eq!(free(20 * MIB, 200), 12);
        assert_eq!(free(0, 0), 44, "an emptied one has nearly all of it");
        assert_eq!(free(u64::MAX, u64::MAX), 3);
    }
}
