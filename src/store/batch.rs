//! Applies one batch of requests to the tables, inside the writer's transaction.
//!
//! Requests are applied in order, so quota and duplicate checks behave as if each had its own transaction. New rows are
//! collected and inserted at the end in key order, so that redb packs its pages and touches each only once.

mod deliveries;
mod refusals;
mod relocation;
mod removal;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use msmq::sequence::OrderCheck;
use redb::{ReadableTable, Table, WriteTransaction};

use super::broker_history::BrokerHistory;
use super::deferred::parked::ParkedRequests;
use super::deferred::pending::PendingMessages;
use super::deferred::reservations::IdReservations;
use super::depth::QueueLedger;
use super::engine_errors::DatabaseFailure;
use super::history::DuplicateHistory;
use super::quota::StoreQuota;
use super::request_queue::{DeferredRow, Request};
use super::schema::{self, MessageKey, Provenance, RowHeader, cut};
use super::sequences::Sequences;
use super::{
    BrokerMessageKey, DeliveryRecord, DeliveryUpdate, Enqueued, LetterOutcome, NewMessage, Note, Position, QueueId,
    Requeued, RowKey, SetAside, Shared, StoreError, StoredDelivery, StoredMessage, Stream, Transferred,
};

/// Whether the store's quota and the volume's reserve apply when a message is stored.
#[derive(Clone, Copy, PartialEq, Eq)]
enum QuotaMode {
    WithinQuotas,
    /// Like `WithinQuotas`, but never in the reserve for short queues, of which a peer can create many.
    OutsideReserve,
    /// For what a broker has delivered. The volume's reserve applies, but not the store's quota.
    BeyondStoreQuota,
    /// Like `BeyondStoreQuota`, and its queue's quota is only a high-water mark.
    HighWater,
    Unlimited,
}

/// Redelivery flag, set-aside reason and provenance that are written with a message.
#[derive(Clone, Copy, Default)]
struct MessageHistory<'a> {
    may_be_repeated: bool,
    reason: Option<&'a SetAside>,
    provenance: Provenance<'a>,
}

/// The writer's in-memory state: cached tables, limits and uncommitted changes.
#[derive(Debug)]
pub(super) struct WriterState {
    pub(super) ledger: QueueLedger,
    pub(super) history: DuplicateHistory,
    pub(super) foreign: BrokerHistory,
    pub(super) sequences: Sequences,
    /// Rows in the table `notes`, for the estimate of free space.
    pub(super) notes: u64,
    pub(super) quota: Arc<StoreQuota>,
    /// Free space on the volume; `None` if unknown.
    pub(super) volume: Option<FreeSpace>,
    /// Messages with a lower arrival number may already have been published.
    pub(super) repeated_below: u64,
    pub(super) follows_crash: bool,
    /// Counter for the ids of messages that the bridge creates.
    pub(super) ordinals: OrdinalCounter,
    /// Start times of the store's epochs.
    pub(super) lives: Epochs,
    pub(super) reservations: IdReservations,
    pub(super) pending: PendingMessages,
    pub(super) parked: ParkedRequests,
    /// Set after a failed transaction, until this state is reloaded from disk.
    pub(super) is_stale: bool,
}

/// Free space on the store's volume. `reserve` is kept for removals, which also need space.
#[derive(Clone, Copy, Debug)]
pub(super) struct FreeSpace {
    pub(super) free: u64,
    pub(super) reserve: u64,
}

/// Counter for the ids of messages that the bridge creates, with a dirty flag.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct OrdinalCounter {
    pub(super) next: u32,
    pub(super) changed: bool,
}

/// The store's epochs: maps each epoch's first arrival number to its start time in Unix seconds. `changed` is the dirty
/// flag.
#[derive(Clone, Debug, Default)]
pub(super) struct Epochs {
    pub(super) begun: BTreeMap<u64, u32>,
    pub(super) changed: bool,
}

impl Epochs {
    /// Starts an epoch at arrival number `next` and drops the epochs that have no messages left. `oldest` is the lowest
    /// arrival number still stored.
    fn begin(&mut self, next: u64, oldest: u64, now: u32) -> Vec<(u64, u32)> {
        let last = self.begun.last_key_value().map_or(0, |(_, begun)| *begun);
        // Start a new epoch even if the last one looks empty: a store restored from a backup cannot know that it was.
        self.begun.insert(next, now.max(last.saturating_add(1)));
        if let Some((first, _)) = self.begun.range(..=oldest.min(next)).next_back() {
            self.begun = self.begun.split_off(&first.clone());
        }
        self.changed = true;
        self.begun.iter().map(|(first, begun)| (*first, *begun)).collect()
    }
}

impl FreeSpace {
    /// Checks that `bytes` fit without using the reserve. They count twice, to allow for page and B-tree overhead.
    pub(super) const fn has_room(self, bytes: u64) -> Result<(), StoreError> {
        let Self { free, reserve } = self;
        if free.saturating_sub(2 * bytes) < reserve { Err(StoreError::VolumeFull { free, reserve }) } else { Ok(()) }
    }

    /// Adds the file's free pages to the free space: the file never shrinks, but redb reuses its pages. redb has no
    /// cheap way to count them, so this is a lower bound.
    pub(super) fn with_free_pages(self, allocated: u64, content: &StoredTotals) -> Self {
        /// Fixed overhead: tables, redb's metadata, and the pages that a transaction copies before it frees the old
        /// ones.
        const FIXED: u64 = 2 << 20;
        /// Overhead of a message's row, including padding. The frame itself takes at most 1.6 times its size.
        const EACH: u64 = 128;
        /// Size of one history row.
        const ROW: u64 = 96;
        let used = (content.bytes / 5)
            .saturating_mul(8)
            .saturating_add(content.messages.saturating_mul(EACH))
            .saturating_add(content.history_rows.saturating_mul(ROW))
            .saturating_add(FIXED);
        Self { free: self.free.saturating_add(allocated.saturating_sub(used)), ..self }
    }
}

/// Totals used to estimate how much of the file is in use.
#[derive(Clone, Copy, Debug)]
pub(super) struct StoredTotals {
    pub(super) bytes: u64,
    pub(super) messages: u64,
    pub(super) history_rows: u64,
}

impl WriterState {
    /// Returns the totals for the free-space estimate.
    pub(super) fn content(&self) -> StoredTotals {
        let history_rows = (self.history.rows() + self.foreign.rows() + self.sequences.rows()) as u64 + self.notes;
        StoredTotals { bytes: self.ledger.bytes(), messages: self.ledger.messages(), history_rows }
    }

    /// See [`IdReservations::release`].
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

    /// Allocates `count` consecutive message ordinals and returns the first. Skips 0, and restarts at 1 if the range
    /// would overflow.
    fn take_ordinals(&mut self, from: Option<u32>, count: u32) -> u32 {
        let first = from.unwrap_or(self.ordinals.next).max(1);
        let (first, next) = match first.checked_add(count) {
            Some(next) => (first, next),
            None => (1, count.saturating_add(1)),
        };
        self.ordinals = OrdinalCounter { next, changed: self.ordinals.changed || count > 0 };
        first
    }
}

/// Result of one request in a batch.
#[derive(Debug)]
pub(super) enum RequestOutcome {
    Store(Result<Enqueued, StoreError>),
    Refused(Result<(Enqueued, LetterOutcome), StoreError>),
    Deliveries(Vec<Result<StoredDelivery, StoreError>>),
    Removed(u64),
    Matched(Vec<Position>),
    Requeued(Vec<Requeued>),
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
    /// Passes the outcome to the request's callback.
    pub(super) fn settle(self, outcome: RequestOutcome) {
        match (self, outcome) {
            (
                Self::Store { done, .. } | Self::Replace { done, .. } | Self::Restore { done, .. },
                RequestOutcome::Store(result),
            ) => done(result),
            (Self::StoreDeliveries { done, .. }, RequestOutcome::Deliveries(results)) => done(results),
            (Self::Refuse { done, .. }, RequestOutcome::Refused(result)) => done(result),
            (Self::Requeue { done, .. }, RequestOutcome::Requeued(results)) => done(Ok(results)),
            (Self::Remove { done, .. }, RequestOutcome::Removed(not_kept)) => done(Ok(not_kept)),
            (Self::RemoveMatching { done, .. }, RequestOutcome::Matched(removed)) => done(Ok(removed)),
            (Self::Transfer { done, .. }, RequestOutcome::Transferred(transferred)) => done(Ok(transferred)),
            (Self::OpenQueue { done, .. }, RequestOutcome::OpenQueue(result)) => done(result),
            (Self::DropQueues { done, .. }, RequestOutcome::Dropped(dropped)) => done(Ok(dropped)),
            (Self::Expire { done, .. }, RequestOutcome::Expire(rows)) => done(Ok(rows)),
            (Self::TakeOrdinals { done, .. }, RequestOutcome::TakeOrdinals(first)) => done(Ok(first)),
            (Self::Shift { done, .. }, RequestOutcome::Shifted(result)) => done(Ok(result)),
            (Self::BeginEpoch { done, .. }, RequestOutcome::Lives(lives)) => done(Ok(lives)),
            (
                Self::Note { done, .. } | Self::UpdateDeliveries { done, .. } | Self::WriteHead { done, .. },
                RequestOutcome::Done,
            ) => done(Ok(())),
            (Self::Rows { .. } | Self::Reserve { .. } | Self::Forget { .. }, _) => {}
            (request, outcome) => request
                .fail(StoreError::Disk(format!("internal error: unexpected outcome {outcome:?} for a store request"))),
        }
    }

    /// Passes an error to the request's callback: the request was not applied, or is not known to be on disk.
    pub(super) fn fail(self, error: StoreError) {
        match self {
            Self::Offer(offer) => {
                if let Some(stream) = &offer.message.stream {
                    stream.break_off();
                }
                offer.waiter.settled(Err(error));
            }
            // These requests have no callback.
            Self::Rows { .. } | Self::Reserve { .. } | Self::Forget { .. } => {}
            Self::Store { message, done, .. } | Self::Restore { message, done, .. } => {
                if let Some(stream) = &message.stream {
                    stream.break_off();
                }
                done(Err(error));
            }
            Self::StoreDeliveries { deliveries, done } => {
                deliveries.iter().filter_map(|delivery| delivery.message.stream.as_ref()).for_each(Stream::break_off);
                done(vec![Err(error); deliveries.len()]);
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
            Self::RemoveMatching { done, .. } => done(Err(error)),
            Self::Requeue { done, .. } => done(Err(error)),
            Self::Transfer { done, .. } => done(Err(error)),
            Self::OpenQueue { done, .. } => done(Err(error)),
            Self::DropQueues { done, .. } => done(Err(error)),
            Self::Expire { done, .. } => done(Err(error)),
            Self::TakeOrdinals { done, .. } => done(Err(error)),
            Self::Shift { done, .. } => done(Err(error)),
            Self::BeginEpoch { done, .. } => done(Err(error)),
            Self::Note { done, .. } | Self::UpdateDeliveries { done, .. } | Self::WriteHead { done, .. } => {
                done(Err(error));
            }
        }
    }
}

/// Applies the requests. Returns their outcomes, and whether anything changed and needs a commit.
///
/// `rows` is scratch space.
pub(super) fn apply(
    transaction: &WriteTransaction,
    shared: &Shared,
    writer_state: &mut WriterState,
    rows: &mut Vec<u8>,
    requests: &[Request],
) -> Result<(Vec<RequestOutcome>, bool), DatabaseFailure> {
    rows.clear();
    let mut batch = Batch {
        messages: transaction.open_table(schema::MESSAGES)?,
        writer_state,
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
                RequestOutcome::Store(batch.store_in_stream(message, *may_be_repeated))
            }
            Request::StoreDeliveries { deliveries, .. } => {
                let outcomes = deliveries.iter().map(|delivery| batch.store_delivery(transaction, delivery));
                RequestOutcome::Deliveries(outcomes.collect::<Result<_, _>>()?)
            }
            Request::UpdateDeliveries { update, .. } => {
                batch.update_deliveries(update).map(|()| RequestOutcome::Done)?
            }
            // The writer handled these before the transaction began.
            Request::Offer(_) | Request::WriteHead { .. } | Request::Forget { .. } => RequestOutcome::Done,
            Request::Rows { rows, is_whole, .. } => {
                rows.iter().try_for_each(|row| batch.write_late(row, *is_whole))?;
                RequestOutcome::Done
            }
            Request::Reserve { blocks } => {
                if batch.writer_state.reservations.is_crowded() {
                    batch.writer_state.release_blocks(shared, None);
                }
                for (block, now) in blocks {
                    batch.writer_state.reservations.reserve(*block, *now);
                }
                RequestOutcome::Done
            }
            Request::Refuse { refusal, kind, letter, .. } => {
                RequestOutcome::Refused(batch.refuse(refusal, *kind, letter.as_ref()))
            }
            Request::Replace { instead, stream, .. } => {
                RequestOutcome::Store(in_stream(stream.as_ref(), || batch.replace_within_quotas(instead)))
            }
            Request::Restore { message, reason, provenance, is_delivery, .. } => {
                let room = if *is_delivery { QuotaMode::BeyondStoreQuota } else { QuotaMode::WithinQuotas };
                RequestOutcome::Store(batch.restore(message, room, reason.as_ref(), provenance.as_ref()))
            }
            Request::Remove { queue, positions, companions, keep, .. } => {
                let not_kept = match keep {
                    None => batch.remove(*queue, positions).map(|()| 0)?,
                    Some(keep) => batch.remove_keeping(*queue, positions, *keep)?,
                };
                batch.store_companions(companions, QuotaMode::Unlimited);
                RequestOutcome::Removed(not_kept)
            }
            Request::Transfer { transfer, marks, .. } => RequestOutcome::Transferred(batch.transfer(transfer, *marks)?),
            Request::Requeue { from, items, reason, .. } => {
                RequestOutcome::Requeued(batch.requeue(*from, items, reason)?)
            }
            Request::RemoveMatching { queues, positions, test, .. } => {
                RequestOutcome::Matched(batch.remove_matching(transaction, queues, positions, test)?)
            }
            Request::Shift { from, positions, to, marks, .. } => {
                RequestOutcome::Shifted(batch.shift(*from, positions, *to, marks)?)
            }
            Request::BeginEpoch { now, .. } => RequestOutcome::Lives(batch.begin_life(*now)?),
            Request::TakeOrdinals { from, count, .. } => {
                RequestOutcome::TakeOrdinals(batch.writer_state.take_ordinals(*from, *count))
            }
            Request::OpenQueue { name, .. } => RequestOutcome::OpenQueue(batch.open_queue(name)),
            Request::DropQueues { queues, unused, .. } => {
                let ledger = &mut batch.writer_state.ledger;
                let dropped = ledger.can_drop(queues) && unused();
                if dropped {
                    ledger.drop_queues(queues);
                }
                RequestOutcome::Dropped(dropped)
            }
            Request::Note { notes, .. } => {
                batch.notes.extend(notes);
                RequestOutcome::Done
            }
            Request::Expire { now, .. } => {
                batch.writer_state.release_blocks(shared, Some(*now));
                RequestOutcome::Expire(batch.writer_state.history.expire(*now))
            }
        });
    }
    let changed = batch.writer_state.changed() || !batch.notes.is_empty() || !batch.delivery_updates.is_empty();
    if changed {
        batch.write(transaction)?;
    }
    Ok((outcomes, changed))
}

/// Runs `act` unless an earlier message of the stream failed. If `act` fails, marks the stream as broken.
fn in_stream<T>(stream: Option<&Stream>, act: impl FnOnce() -> Result<T, StoreError>) -> Result<T, StoreError> {
    let Some(stream) = stream else { return act() };
    if stream.is_broken() {
        return Err(StoreError::Interrupted);
    }
    act().inspect_err(|_| stream.break_off())
}

struct Batch<'t, 'r> {
    messages: Table<'t, &'static MessageKey, &'static [u8]>,
    writer_state: &'r mut WriterState,
    rows: &'r mut Vec<u8>,
    /// Rows to insert: key and byte range in `rows`.
    new_rows: Vec<(MessageKey, Range<usize>)>,
    /// Frame slices to insert: body number, frame and byte ranges.
    new_slices: Vec<(u64, &'r Bytes, Vec<Range<usize>>)>,
    /// Slices of removed messages: body number and slice count.
    dropped_slices: Vec<(u64, u16)>,
    /// Notes to write; the last one for a key wins.
    notes: Vec<&'r Note>,
    new_deliveries: Vec<(&'r DeliveryRecord, RowKey)>,
    delivery_updates: Vec<&'r DeliveryUpdate>,
}

impl<'r> Batch<'_, 'r> {
    /// Stores the acknowledgments that go with a message or its removal. A failure is only logged: a lost
    /// acknowledgment is no reason to refuse the message.
    fn store_companions(&mut self, companions: &'r [NewMessage], room: QuotaMode) {
        for companion in companions {
            match self.store(companion, room, Provenance { route: Some(""), foreign_id: None }) {
                Ok(Enqueued::Stored(position)) => self.keep_copy(companion, position),
                Ok(_) => {}
                Err(error) => tracing::warn!(
                    event = "companion_not_stored",
                    reason = %error,
                    "an acknowledgment for a sender could not be stored and is lost; the message itself is safe"
                ),
            }
        }
    }

    /// Lets the sender of an outgoing queue take a message that was just stored from memory. Only for frames that the
    /// bridge has encoded: a received one would keep the buffer of its session alive.
    fn keep_copy(&mut self, &NewMessage { queue, ref frame, received_at, marks, .. }: &NewMessage, position: Position) {
        let copy =
            StoredMessage { position, frame: frame.clone(), received_at, may_be_repeated: false, marks, reason: None };
        self.writer_state.ledger.add_copy(queue, copy);
    }

    /// Stores a message, unless an earlier message of its stream failed.
    fn store_in_stream(&mut self, message: &'r NewMessage, may_be_repeated: bool) -> Result<Enqueued, StoreError> {
        let past = MessageHistory { may_be_repeated, ..MessageHistory::default() };
        in_stream(message.stream.as_ref(), || match self.store_row(message, QuotaMode::WithinQuotas, past) {
            Err(error @ StoreError::QueueFull { used, quota }) => {
                let instead = message.if_full.as_ref().ok_or(error)?;
                Ok(Enqueued::Refused { used, quota, kept: self.refuse_for_quota(message, instead)? })
            }
            result => result,
        })
    }

    /// Checks that a message fits within its queue's quota, the store's quota and the volume.
    fn has_room(&self, message: &NewMessage) -> Result<(), StoreError> {
        let in_store = self.writer_state.bytes_in_quota();
        let WriterState { ledger, quota, volume, .. } = &*self.writer_state;
        let bytes = message.frame.len() as u64;
        let used = ledger.bytes_with_another(message.queue, message.counts_too);
        if used.saturating_add(bytes) > message.queue_quota {
            return Err(StoreError::QueueFull { used, quota: message.queue_quota });
        }
        quota.check(in_store, used, bytes)?;
        volume.map_or(Ok(()), |volume| volume.has_room(bytes))
    }

    fn store(
        &mut self,
        message: &'r NewMessage,
        room: QuotaMode,
        provenance: Provenance<'_>,
    ) -> Result<Enqueued, StoreError> {
        self.store_row(message, room, MessageHistory { provenance, ..MessageHistory::default() })
    }

    fn store_row(
        &mut self,
        message: &'r NewMessage,
        room: QuotaMode,
        past: MessageHistory<'_>,
    ) -> Result<Enqueued, StoreError> {
        let in_store = self.writer_state.bytes_in_quota();
        let WriterState { ledger, history, foreign, sequences, quota, volume, .. } = &mut *self.writer_state;
        if ledger.account(message.queue).is_none() {
            return Err(StoreError::NoSuchQueue(message.queue));
        }
        if let Some(sequence) = &message.sequence
            && let (turn, last) = sequences.turn_or_drop(message.stream.as_ref(), sequence, message.received_at)
            && turn != OrderCheck::Now
        {
            return Ok(Enqueued::OutOfTurn(turn, last));
        }
        if let Some(key) = message.duplicate_key
            && history.is_repeat(key, message.sent_time, message.received_at)
        {
            return Ok(Enqueued::Duplicate);
        }
        if let Some(BrokerMessageKey { key, may_be_repeated: true }) = &message.foreign
            && foreign.knows(key)
        {
            return Ok(Enqueued::Duplicate);
        }
        let length = u32::try_from(message.frame.len())
            .map_err(|_| StoreError::Disk(format!("a frame of {} bytes is too long", message.frame.len())))?;
        let bytes = u64::from(length);
        let limited = room != QuotaMode::Unlimited;
        if let Some(volume) = volume {
            // An acknowledgment is smaller than the message whose removal it accompanies, so it may use the reserve.
            if limited {
                volume.has_room(bytes)?;
            }
            volume.free = volume.free.saturating_sub(2 * bytes);
        }
        let used = ledger.bytes_with_another(message.queue, message.counts_too);
        match room {
            QuotaMode::WithinQuotas => quota.check(in_store, used, bytes)?,
            QuotaMode::OutsideReserve => quota.check(in_store, u64::MAX, bytes)?,
            // A companion message obeys its own queue's quota, but may exceed the store's.
            QuotaMode::Unlimited | QuotaMode::BeyondStoreQuota | QuotaMode::HighWater => {}
        }
        if room != QuotaMode::HighWater && used.saturating_add(bytes) > message.queue_quota {
            return Err(StoreError::QueueFull { used, quota: message.queue_quota });
        }
        let arrival = ledger.add(message.queue, bytes).ok_or(StoreError::NoSuchQueue(message.queue))?;
        if let Some(id) = message.history_id() {
            history.remember(id, message.received_at);
        }
        if let Some(BrokerMessageKey { key, .. }) = message.foreign {
            foreign.remember(key);
        }
        if let Some(sequence) = &message.sequence {
            sequences.advance(sequence, message.received_at);
        }
        let position = Position::new(message.priority, arrival);
        self.put_message(message, position, arrival, past);
        self.store_companions(&message.companions, QuotaMode::Unlimited);
        Ok(Enqueued::Stored(position))
    }

    /// Writes the row of an in-memory message; its checks ran on arrival. Advances its sequence only if the whole head
    /// is written (`is_whole`), because earlier messages might otherwise still be only in memory.
    fn write_late(&mut self, row: &'r DeferredRow, is_whole: bool) -> Result<(), DatabaseFailure> {
        let DeferredRow { position, message, may_be_repeated } = row;
        let body = self.writer_state.ledger.add_again(message.queue, message.frame.len() as u64);
        let body = body.ok_or_else(|| {
            DatabaseFailure::new("internal error: the queue of an in-memory message no longer exists")
        })?;
        if let Some(key) = message.history_id() {
            self.writer_state.history.learn(key, message.received_at);
        }
        if let Some(sequence) = message.sequence.as_ref().filter(|_| is_whole) {
            self.writer_state.sequences.advance(sequence, message.received_at);
        }
        let past = MessageHistory { may_be_repeated: *may_be_repeated, ..MessageHistory::default() };
        self.put_message(message, *position, body, past);
        // Insert at once: rows with higher keys may exist, and the bulk insert at the end can only append.
        if let Some((key, place)) = self.new_rows.pop() {
            self.messages.insert(&key, self.rows.get(place).unwrap_or_default())?;
        }
        self.store_companions(&message.companions, QuotaMode::Unlimited);
        Ok(())
    }

    /// Queues a message's row and slices for insertion. `body` is the key of the slices and must exceed all earlier
    /// ones.
    fn put_message(&mut self, message: &'r NewMessage, position: Position, body: u64, past: MessageHistory<'_>) {
        let slices = cut::slices(message.frame.len());
        let head = RowHeader {
            may_be_repeated: past.may_be_repeated,
            marks: message.marks,
            slices: slices.len() as u16,
            length: message.frame.len() as u32,
            received_at: message.received_at,
            body,
            checksum: crc32fast::hash(&message.frame),
        };
        let inline = message.frame.get(slices.last().map_or(0, |last| last.end)..).unwrap_or_default();
        self.put(schema::message_key(message.queue, position), head, past.reason, past.provenance, inline);
        if !slices.is_empty() {
            self.new_slices.push((body, &message.frame, slices));
        }
    }

    fn put(
        &mut self,
        key: MessageKey,
        head: RowHeader,
        reason: Option<&SetAside>,
        provenance: Provenance<'_>,
        inline: &[u8],
    ) {
        let start = self.rows.len();
        schema::encode_row(self.rows, &key, head, reason, provenance, inline);
        self.new_rows.push((key, start..self.rows.len()));
    }

    fn begin_life(&mut self, now: u32) -> Result<Vec<(u64, u32)>, DatabaseFailure> {
        let end = |queue, arrival| schema::message_key(queue, Position::of_lowest_priority(arrival));
        // The rows of this commit are not in the table yet. Without their epoch, they would get other sequence numbers.
        let mut oldest =
            self.new_rows.iter().map(|(key, _)| schema::position_of(key).arrival).min().unwrap_or(u64::MAX);
        for queue in self.writer_state.ledger.numbers() {
            if let Some(entry) = self.messages.range(&end(queue, 0)..=&end(queue, u64::MAX))?.next() {
                let (key, _) = entry?;
                oldest = oldest.min(schema::position_of(key.value()).arrival);
            }
        }
        Ok(self.writer_state.lives.begin(self.writer_state.ledger.next_arrival(), oldest, now))
    }

    fn open_queue(&mut self, name: &str) -> Result<QueueId, StoreError> {
        self.writer_state
            .ledger
            .queue(name)
            .ok_or_else(|| StoreError::Disk("cannot create the queue: the store has too many queues".to_owned()))
    }

    /// Writes the collected rows and the changed writer state to the tables.
    fn write(mut self, transaction: &WriteTransaction) -> Result<(), DatabaseFailure> {
        self.new_rows.sort_unstable_by_key(|(key, _)| *key);
        // Within one queue and priority, the new rows are contiguous and sort after all existing rows.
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
                slices.retain_in(&first..&end, |_, _| false)?;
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
        if self.writer_state.ordinals.changed {
            let next = u64::from(self.writer_state.ordinals.next);
            transaction.open_table(schema::META)?.insert(schema::META_NEXT_ORDINAL, next)?;
        }
        if self.writer_state.lives.changed {
            let mut table = transaction.open_table(schema::EPOCHS)?;
            table.retain(|_, _| false)?;
            for (first, begun) in &self.writer_state.lives.begun {
                table.insert(first, begun)?;
            }
        }
        if self.writer_state.foreign.is_changed() {
            let mut table = transaction.open_table(schema::FOREIGN)?;
            if let Some(below) = self.writer_state.foreign.dropped_below() {
                table.retain_in(..below, |_, _| false)?;
            }
            for (number, key) in self.writer_state.foreign.added() {
                table.insert(number, key)?;
            }
        }
        if self.writer_state.sequences.is_changed() {
            let mut table = transaction.open_table(schema::SEQUENCES)?;
            for (key, row) in self.writer_state.sequences.changed() {
                match row {
                    Some(row) => table.insert(&key, &row)?,
                    None => table.remove(&key)?,
                };
            }
        }
        self.write_deliveries(transaction)?;
        let reservations = self.writer_state.reservations.changed();
        let gaps = &self.writer_state.sequences.gaps.changed;
        if !self.notes.is_empty() || !reservations.is_empty() || !gaps.is_empty() {
            let mut table = transaction.open_table(schema::NOTES)?;
            for Note { key, value } in self.notes.iter().copied().chain(reservations).chain(gaps) {
                match value {
                    Some(value) => table.insert(key.as_slice(), value.as_slice())?,
                    None => table.remove(key.as_slice())?,
                };
            }
        }
        let mut queues = transaction.open_table(schema::QUEUES)?;
        for (queue, row) in self.writer_state.ledger.changed() {
            queues.insert(queue, row.encode().as_slice())?;
        }
        for queue in self.writer_state.ledger.dropped() {
            queues.remove(queue.0)?;
        }
        let mut changed_runs = self.writer_state.history.changed().peekable();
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
    fn free_pages_of_the_file_count_as_free_space() {
        const MIB: u64 = 1 << 20;
        let volume = FreeSpace { free: 3 * MIB, reserve: 2 * MIB };
        let free = |bytes, messages| {
            let content = StoredTotals { bytes, messages, history_rows: 1000 };
            volume.with_free_pages(44 * MIB, &content).free / MIB
        };
        assert_eq!(free(40 * MIB, 400), 3, "a full file has no room");
        assert_eq!(free(20 * MIB, 200), 12);
        assert_eq!(free(0, 0), 44, "an emptied one has nearly all of it");
        assert_eq!(free(u64::MAX, u64::MAX), 3);
    }
}
