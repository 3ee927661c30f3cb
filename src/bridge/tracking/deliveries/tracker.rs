//! Tracks each delivery from the broker until it can no longer be redelivered. A state machine without I/O.
//!
//! The broker owns a message until the destination has it. The rules:
//!
//! 1. A message is sent only after its record is committed.
//! 2. A delivery is settled only after the disk shows that it may be: its record is `OWNED`, or it has an id and its
//!    row is gone. So after a crash, the broker has certainly received no settlement for any other record.
//! 3. When a channel ends, rows that were never sent are discarded: another bridge may get their deliveries. A
//!    [withheld](settling) one stays, because the bridge has already decided to own it.
//! 4. A row that may have been sent, which is every row after a restart, is sent again with its id and sequence number, so
//!    that the destination drops the duplicate. Its record waits for the redelivery, however late that comes.
//!
//! With a [shared ledger](super::ledger), a row is also sent only while that lists it.

mod matching;
mod restoring;
mod retention;
mod sending;
mod settling;
mod sharing;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::time::Duration;

use connector_api::Receipt;
use msmq::Moment;
use msmq::wire::MessageId;

pub(crate) use self::matching::{Admission, Evidence};
use self::restoring::Restoring;
pub(crate) use self::sending::{SendOutcome, SendPermission};
use self::settling::RoundTrip;
pub(crate) use self::settling::SettlementHold;
pub(crate) use self::sharing::LedgerQueue;
use super::{Attempt, Source};
use crate::store::{DeliveryRecord, DeliveryUpdate, QueueId, RowKey};

/// The number of a [`DeliveryRecord`].
pub(crate) type EntryNumber = u64;

/// A fingerprint in the form that is fastest to compare.
type FingerprintKey = (u64, u64);
type FingerprintIndex = BTreeSet<(FingerprintKey, EntryNumber)>;

/// One consumer on one queue of a broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ChannelId(u64);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ChannelOptions {
    pub(crate) source: Source,
    /// See [`Fingerprinter::former_source`](super::Fingerprinter::former_source).
    pub(crate) former_source: Source,
    /// `None` with `acknowledge = "confirmed"`.
    pub(crate) settle_after: Option<Duration>,
    pub(crate) prefetch: u16,
    /// Whether the connector has [`Inlet::round_trip`](connector_api::Inlet::round_trip).
    pub(crate) has_round_trips: bool,
    /// Whether the route has a shared ledger.
    pub(crate) is_shared: bool,
}

#[derive(Debug)]
pub(crate) enum Action {
    Accept(Receipt),
    /// With the reason for the dead letter.
    Reject(Receipt, String),
    Requeue(Receipt),
    /// Commit the update, then call [`DeliveryTracker::on_committed`].
    Commit(DeliveryUpdate),
    /// Wake the senders and consumers that are waiting for the tracker.
    Wake,
    /// Wake a channel's consumer, which has to make a round trip or append to the shared ledger.
    WakeConsumer(ChannelId),
    /// Log that this many rows of the queue were discarded, because the shared ledger leaves them to another bridge.
    ReportDiscarded(QueueId, usize),
    /// Log that this many records have reached their limit while their messages could still be redelivered.
    ReportExpired(usize),
}

#[derive(Debug, Default)]
pub(crate) struct DeliveryTracker {
    /// Boxed, because a map that only grows at its end leaves half of each node empty.
    entries: BTreeMap<EntryNumber, Box<TrackerEntry>>,
    by_fingerprint: FingerprintIndex,
    /// Entries whose channel ended before they were settled: the broker will deliver them again.
    returned: FingerprintIndex,
    /// Entries that were settled shortly before their channel failed: the broker may deliver them again.
    awaited: FingerprintIndex,
    by_kept_id: BTreeSet<([u8; MessageId::SIZE], EntryNumber)>,
    by_row: foldhash::HashMap<RowKey, EntryNumber>,
    /// Entries that the shared ledger lists as unsettled, or may list so.
    by_listed_id: HashMap<MessageId, EntryNumber>,
    /// Messages that are being stored. A sender can read a row before its commit is reported.
    storing: foldhash::HashMap<(QueueId, MessageId), EntryNumber>,
    /// Discarded rows that a sender may already have read, and whether their removal is committed.
    discarded: BTreeMap<RowKey, bool>,
    /// Those of `discarded` that the tracker itself removes, because the broker still has their messages.
    withdrawn: BTreeSet<RowKey>,
    /// Those of `discarded` that another bridge may have delivered.
    copies: Vec<(RowKey, EntryNumber)>,
    channels: BTreeMap<ChannelId, Channel>,
    sources: BTreeMap<Source, RouteRecord>,
    /// The configured routes that have a shared ledger, once they are known.
    shared_routes: Option<Vec<Source>>,
    restoring: Restoring,
    next_number: EntryNumber,
    next_channel: u64,
    last_order: u64,
    next_expiry: Moment,
    has_waiters: bool,
    update: DeliveryUpdate,
    actions: VecDeque<Action>,
}

#[derive(Debug)]
struct TrackerEntry {
    record: DeliveryRecord,
    row: RowState,
    /// Unsettled deliveries of the message. More than one if a duplicate arrived before settlement.
    receipts: Vec<Receipt>,
    /// The channel of the latest delivery; `None` if that was to an earlier process or to another bridge.
    channel: Option<ChannelId>,
    /// Increases with each delivery. A repeat keeps its old number, so the numbers do not show this order.
    order: u64,
    /// When it was last delivered, settled or returned.
    changed_at: Moment,
    /// A settlement may have been sent. Brokers do not confirm settlements.
    is_settled: bool,
    /// How its latest delivery came.
    attempt: Attempt,
    outcome: SendOutcome,
    /// Its key in `by_listed_id`.
    listed_id: Option<MessageId>,
}

/// The state of a delivery's message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RowState {
    Preparing,
    Storing(QueueId, MessageId),
    Unsent(RowKey),
    /// The shared ledger may or may not list it, so it can be neither sent nor discarded yet.
    Listing(RowKey),
    /// It may have been sent.
    Sent(RowKey),
    /// The shared ledger lists it as open, and this bridge has no row for it.
    Elsewhere,
    Gone,
}

#[derive(Debug)]
struct Channel {
    options: ChannelOptions,
    /// The entries with unsettled deliveries, by their `TrackerEntry::order`.
    open: BTreeMap<u64, EntryNumber>,
    /// Open entries that are settled once the disk or the shared ledger shows that they may be.
    settling: BTreeSet<EntryNumber>,
    /// The open entry that is settled after the next round trip.
    withheld: Option<EntryNumber>,
    round_trip: RoundTrip,
    /// Deliveries of discarded messages. They are requeued together when the channel ends, to preserve their order.
    to_requeue: Vec<Receipt>,
    to_append: LedgerQueue,
    is_draining: bool,
    progress_at: Moment,
    hold: SettlementHold,
    /// The settlements that must not reach the broker yet. `None` while they may.
    held: Option<Vec<Action>>,
    /// The last row whose delivery was settled before its order acknowledgment.
    last_received: Option<RowKey>,
}

/// The state of one route, shared by all its channels.
#[derive(Debug, Default)]
struct RouteRecord {
    entries: BTreeSet<EntryNumber>,
    /// The latest settlements that the broker has not confirmed. It can have missed no more than `prefetch`.
    unconfirmed: VecDeque<EntryNumber>,
    /// The fingerprints of deliveries that were requeued and have left no entry, and whether each was unique.
    requeued: HashMap<[u8; 16], bool>,
    routes: usize,
    channels: usize,
    prefetch: u16,
    /// When a route or channel last began or ended.
    changed_at: Moment,
    /// Whether its shared ledger is known to have been in use.
    has_used_ledger: bool,
    /// The time stamps that other bridges have used in that ledger.
    foreign_stamps: BTreeSet<u32>,
    /// Grows whenever one of its messages leaves its outgoing queue, or is settled for the first time.
    finished: u64,
}

const fn fingerprint_key(fingerprint: [u8; 16]) -> FingerprintKey {
    let number = u128::from_be_bytes(fingerprint);
    ((number >> 64) as u64, number as u64)
}

impl RowState {
    const fn is_recorded(self) -> bool {
        !matches!(self, Self::Preparing | Self::Storing(..))
    }

    const fn key(self) -> Option<RowKey> {
        match self {
            Self::Unsent(key) | Self::Listing(key) | Self::Sent(key) => Some(key),
            Self::Preparing | Self::Storing(..) | Self::Elsewhere | Self::Gone => None,
        }
    }
}

impl TrackerEntry {
    fn new(record: DeliveryRecord, row: RowState, now: Moment) -> Self {
        Self {
            record,
            row,
            receipts: Vec::new(),
            channel: None,
            order: 0,
            changed_at: now,
            is_settled: false,
            attempt: Attempt::default(),
            outcome: SendOutcome::Delivered,
            listed_id: None,
        }
    }

    const fn key(&self) -> (FingerprintKey, EntryNumber) {
        (fingerprint_key(self.record.fingerprint), self.record.number)
    }

    const fn source(&self) -> Source {
        Source(self.record.source)
    }

    const fn is_owned(&self) -> bool {
        self.record.has(DeliveryRecord::OWNED)
    }

    const fn has_id(&self) -> bool {
        self.record.has(DeliveryRecord::HAS_ID)
    }

    const fn is_unique(&self) -> bool {
        !self.record.has(DeliveryRecord::NOT_UNIQUE)
    }

    /// A dead letter can stay in its outgoing queue, but no acknowledgment is due for it.
    fn is_on_its_way(&self, source: Source) -> bool {
        self.source() == source && self.row.key().is_some() && self.outcome == SendOutcome::Delivered
    }

    const fn is_discardable(&self) -> bool {
        matches!(self.row, RowState::Unsent(_)) && !self.is_owned()
    }
}

impl DeliveryTracker {
    /// Rebuilds the tracker from the records on disk.
    pub(crate) fn recover(records: Vec<(DeliveryRecord, Option<RowKey>)>, now: Moment) -> Self {
        let mut tracker = Self::default();
        for (record, row) in records {
            let is_shared = record.has(DeliveryRecord::SHARED);
            let state = row.map_or(RowState::Gone, if is_shared { RowState::Listing } else { RowState::Sent });
            let mut entry = TrackerEntry::new(record, state, now);
            entry.is_settled = entry.is_owned() || row.is_none() && !record.has(DeliveryRecord::OPEN_UNTIL_OWNED);
            if record.has(DeliveryRecord::UNDELIVERED) {
                entry.outcome = SendOutcome::Removed;
            }
            let source = tracker.touch(entry.source(), now);
            source.has_used_ledger |= is_shared;
            if record.has(DeliveryRecord::CONFIRMED) {
                source.unconfirmed.clear();
            } else if entry.is_settled {
                source.unconfirmed.push_back(record.number);
            }
            if !entry.is_settled {
                tracker.returned.insert(entry.key());
            } else if record.has(DeliveryRecord::AWAITED) {
                tracker.awaited.insert(entry.key());
            }
            tracker.by_row.extend(row.map(|row| (row, record.number)));
            tracker.by_kept_id.extend(record.kept_id.map(|(id, _)| (id.to_wire(), record.number)));
            tracker.insert(entry);
        }
        tracker
    }

    pub(crate) fn poll(&mut self) -> Option<Action> {
        if !self.update.is_empty() {
            return Some(Action::Commit(std::mem::take(&mut self.update)));
        }
        self.actions.pop_front()
    }

    pub(crate) fn on_route_started(&mut self, source: Source, now: Moment) {
        self.touch(source, now).routes += 1;
    }

    pub(crate) fn on_route_stopped(&mut self, source: Source, now: Moment) {
        let source = self.touch(source, now);
        source.routes = source.routes.saturating_sub(1);
        self.resume_rows_without_route();
    }

    /// Returns a number that grows with the progress of a route.
    pub(crate) fn finished(&self, source: Source) -> u64 {
        self.sources.get(&source).map_or(0, |source| source.finished)
    }

    /// Returns how a channel's oldest open delivery has come.
    pub(crate) fn first_open(&self, id: ChannelId) -> Option<Attempt> {
        Some(self.entry(*self.channels.get(&id)?.open.values().next()?)?.attempt)
    }

    /// Whether a route has returned a delivery whose message is still on its way to the destination.
    pub(crate) fn has_unacknowledged(&self, source: Source) -> bool {
        self.returned.iter().filter_map(|(_, number)| self.entry(*number)).any(|entry| entry.is_on_its_way(source))
    }

    /// The same for one message of a shared ledger.
    pub(crate) fn is_unacknowledged(&self, source: Source, id: MessageId) -> bool {
        self.by_listed_id.get(&id).and_then(|number| self.entry(*number)).is_some_and(|it| it.is_on_its_way(source))
    }

    pub(crate) fn has_records_of(&self, source: Source) -> bool {
        self.sources.get(&source).is_some_and(|source| !source.entries.is_empty())
    }

    pub(crate) fn open_channel(&mut self, options: ChannelOptions, now: Moment) -> ChannelId {
        let source = self.touch(options.source, now);
        source.channels += 1;
        source.prefetch = source.prefetch.max(options.prefetch);
        let prefetch = source.prefetch;
        for source in self.predecessors(options.source).into_iter().chain([options.former_source]) {
            self.await_unconfirmed(source, prefetch);
        }
        self.mark_returned();
        self.resume_rows_of_other_ledgers(options.source);
        self.next_channel += 1;
        let id = ChannelId(self.next_channel);
        let channel = Channel {
            options,
            open: BTreeMap::new(),
            settling: BTreeSet::new(),
            withheld: None,
            round_trip: RoundTrip::NotNeeded,
            to_requeue: Vec::new(),
            to_append: LedgerQueue::default(),
            is_draining: false,
            progress_at: now,
            hold: SettlementHold::AtQuota,
            held: None,
            last_received: None,
        };
        self.channels.insert(id, channel);
        id
    }

    pub(crate) fn open_deliveries(&self, id: ChannelId) -> usize {
        self.channels.get(&id).map_or(0, |channel| channel.open.len())
    }

    /// Stops sending a channel's messages.
    pub(crate) fn drain_channel(&mut self, id: ChannelId) {
        self.hold_settlements(id, SettlementHold::Never);
        self.channels.entry(id).and_modify(|channel| channel.is_draining = true);
    }

    /// Discards a draining channel's unsent rows in one commit. No store write may be in flight: if a crash left only
    /// that message behind, it would overtake the others.
    pub(crate) fn discard_unsent(&mut self, id: ChannelId) {
        let Some(channel) = self.channels.get(&id) else { return };
        // The withheld delivery is about to be settled, and precedes the others.
        let open = channel.open.values().copied().filter(|number| channel.withheld != Some(*number));
        let unsent: Vec<_> =
            open.filter(|number| self.entry(*number).is_some_and(TrackerEntry::is_discardable)).collect();
        for number in unsent {
            self.remove_requeued(number);
        }
    }

    /// Whether every message that was sent is acknowledged, and its delivery settled. If not, [`Action::Wake`] follows.
    pub(crate) fn is_drained(&mut self, id: ChannelId) -> bool {
        let Some(channel) = self.channels.get(&id) else { return true };
        let is_sent = |entry: &TrackerEntry| matches!(entry.row, RowState::Listing(_) | RowState::Sent(_));
        let is_drained = channel.settling.is_empty()
            && channel.withheld.is_none()
            && channel.last_received.is_none_or(|row| !self.by_row.contains_key(&row))
            && !channel.open.values().any(|number| self.entry(*number).is_some_and(is_sent));
        self.has_waiters |= !is_drained;
        is_drained
    }

    /// Whether a channel has no open delivery. If it has, [`Action::Wake`] follows.
    pub(crate) fn is_settled(&mut self, id: ChannelId) -> bool {
        let is_settled = self.waiting_since(id).is_none();
        self.has_waiters |= !is_settled;
        is_settled
    }

    /// Like [`Self::is_settled`], but the last delivery may still be [withheld](settling).
    pub(crate) fn is_finished(&mut self, id: ChannelId) -> bool {
        let is_finished = self.channels.get(&id).is_none_or(|it| it.open.len() == usize::from(it.withheld.is_some()));
        self.has_waiters |= !is_finished;
        is_finished
    }

    /// Requeues a delivery that was not admitted, when its channel closes.
    pub(crate) fn requeue(&mut self, id: ChannelId, receipt: Receipt) {
        if let Some(channel) = self.channels.get_mut(&id) {
            channel.to_requeue.push(receipt);
        }
    }

    /// Requeues a draining channel's unsettled deliveries at the broker. No store write for them may be in flight.
    pub(crate) fn close_channel(&mut self, id: ChannelId, now: Moment) {
        let Some(mut channel) = self.channels.remove(&id) else { return };
        for number in channel.open.into_values() {
            let Some(entry) = self.entries.get_mut(&number) else { continue };
            channel.to_requeue.append(&mut entry.receipts);
            entry.changed_at = now;
            if let (RowState::Unsent(row), true) = (entry.row, channel.withheld == Some(number)) {
                // Its record is the proof for the earlier settlements, so it stays, as it would after a restart.
                entry.row = RowState::Sent(row);
                entry.channel = None;
            }
            if entry.row.is_recorded() && !entry.is_discardable() {
                self.returned.insert(entry.key());
            } else {
                self.remove_requeued(number);
            }
        }
        self.actions.extend(channel.to_requeue.into_iter().map(Action::Requeue));
        let source = self.touch(channel.options.source, now);
        source.channels = source.channels.saturating_sub(1);
        self.wake();
    }

    /// Requeues a draining channel's deliveries at once. Their entries stay, as they do when its connection is lost.
    pub(crate) fn abandon_channel(&mut self, id: ChannelId) {
        let Some(channel) = self.channels.get_mut(&id) else { return };
        for number in channel.open.values() {
            for receipt in self.entries.get_mut(number).into_iter().flat_map(|entry| &mut entry.receipts) {
                channel.to_requeue.push(std::mem::replace(receipt, Receipt::new(drop)));
            }
        }
        self.actions.extend(channel.to_requeue.drain(..).map(Action::Requeue));
    }

    /// Returns the time since which a channel has had open deliveries without settling any.
    pub(crate) fn waiting_since(&self, id: ChannelId) -> Option<Moment> {
        self.channels.get(&id).filter(|channel| !channel.open.is_empty()).map(|channel| channel.progress_at)
    }

    /// Rejects a delivery that can't become an MSMQ message.
    pub(crate) fn reject(&mut self, number: EntryNumber, reason: &str) {
        if let Some(entry) = self.entries.get_mut(&number) {
            let rejections = entry.receipts.drain(..).map(|receipt| Action::Reject(receipt, reason.to_owned()));
            match entry.channel.and_then(|id| self.channels.get_mut(&id)?.held.as_mut()) {
                Some(held) => held.extend(rejections),
                None => self.actions.extend(rejections),
            }
        }
        self.remove(number);
    }

    /// Notes that a message is handed to the store, and returns the record to commit with it.
    pub(crate) fn on_storing(&mut self, number: EntryNumber, queue: QueueId, id: MessageId) -> Option<DeliveryRecord> {
        let entry = self.entries.get_mut(&number)?;
        entry.row = RowState::Storing(queue, id);
        self.storing.insert((queue, id), number);
        Some(entry.record)
    }

    pub(crate) fn on_stored(&mut self, number: EntryNumber, row: RowKey, now: Moment) {
        let Some(entry) = self.entries.get_mut(&number) else { return };
        let channel = entry.channel;
        let before = std::mem::replace(&mut entry.row, RowState::Unsent(row));
        if let RowState::Storing(_, id) = before
            && entry.record.has(DeliveryRecord::SHARED)
        {
            entry.listed_id = Some(id);
            self.by_listed_id.insert(id, number);
        }
        self.end_storing(number, before);
        self.by_row.insert(row, number);
        if let Some(id) = channel {
            self.release_withheld(id, now);
        }
        self.wake();
    }

    pub(crate) fn on_committed(&mut self, update: &DeliveryUpdate, now: Moment) {
        for row in &update.remove_rows {
            self.discarded.insert(*row, true);
        }
        for (number, _) in update.set_flags.iter().filter(|(_, flag)| *flag == DeliveryRecord::OWNED) {
            self.end_settling(*number, now);
        }
    }

    /// Applies `settle_after` and forgets old entries. To be called about once a second.
    ///
    /// A delivery that has often gone back is due at once, before it reaches a delivery limit. So are all before it, which
    /// it would overtake if they went back.
    pub(crate) fn on_tick(&mut self, now: Moment) {
        let mut due = Vec::new();
        for channel in self.channels.values() {
            let Some(settle_after) = channel.options.settle_after else { continue };
            let is_due =
                |it: &&TrackerEntry| it.changed_at + settle_after <= now || it.attempt.returns >= Attempt::MANY_RETURNS;
            let stored =
                channel.open.values().filter_map(|number| self.entry(*number)).filter(|it| it.row.key().is_some());
            let Some(last) = stored.clone().rfind(is_due) else { continue };
            due.extend(stored.take_while(|it| it.order <= last.order).map(|it| it.record.number));
        }
        for number in due {
            self.settle(number, now);
        }
        self.expire(now);
    }

    /// Makes the stored messages of a "safe" channel due at once.
    pub(crate) fn settle_stored(&mut self, id: ChannelId, now: Moment) {
        let Some(channel) = self.channels.get(&id).filter(|it| it.options.settle_after.is_some()) else { return };
        let is_stored = |number: &EntryNumber| self.entry(*number).is_some_and(|it| it.row.key().is_some());
        for number in channel.open.values().copied().filter(is_stored).collect::<Vec<_>>() {
            self.settle(number, now);
        }
    }

    fn entry(&self, number: EntryNumber) -> Option<&TrackerEntry> {
        self.entries.get(&number).map(Box::as_ref)
    }

    fn set_flag(&mut self, number: EntryNumber, flag: u8) {
        if let Some(entry) = self.entries.get_mut(&number).filter(|entry| !entry.record.has(flag)) {
            entry.record.flags |= flag;
            self.update.set_flags.push((number, flag));
        }
    }

    fn insert(&mut self, entry: TrackerEntry) {
        let number = entry.record.number;
        self.next_number = number.saturating_add(1);
        self.by_fingerprint.insert(entry.key());
        self.sources.entry(entry.source()).or_default().entries.insert(number);
        self.entries.insert(number, Box::new(entry));
    }

    /// Removes the entry of a delivery that returns to the broker unsent.
    fn remove_requeued(&mut self, number: EntryNumber) {
        if let Some(entry) = self.entries.get(&number).filter(|it| it.attempt.redelivered.is_some()) {
            let requeued = &mut self.sources.entry(entry.source()).or_default().requeued;
            *requeued.entry(entry.record.fingerprint).or_insert(true) &= entry.is_unique();
        }
        self.remove(number);
    }

    /// Forgets an entry, and discards its row if the broker still owns the message.
    fn remove(&mut self, number: EntryNumber) {
        if let Some(row) = self.forget(number).filter(|entry| !entry.is_owned()).and_then(|entry| entry.row.key()) {
            self.discarded.insert(row, false);
            self.withdrawn.insert(row);
            self.update.remove_rows.push(row);
        }
    }

    /// Forgets an entry. Its row stays in the outgoing queue.
    fn forget(&mut self, number: EntryNumber) -> Option<Box<TrackerEntry>> {
        let mut entry = self.entries.remove(&number)?;
        for index in [&mut self.by_fingerprint, &mut self.returned, &mut self.awaited] {
            index.remove(&entry.key());
        }
        if let Some((id, _)) = entry.record.kept_id {
            self.by_kept_id.remove(&(id.to_wire(), number));
        }
        if let Some(id) = entry.listed_id {
            self.by_listed_id.remove(&id);
        }
        if let Some(source) = self.sources.get_mut(&entry.source()) {
            source.entries.remove(&number);
        }
        if let Some(channel) = entry.channel.and_then(|id| self.channels.get_mut(&id)) {
            channel.open.remove(&entry.order);
            channel.settling.remove(&number);
            channel.withheld.take_if(|withheld| *withheld == number);
            channel.to_requeue.append(&mut entry.receipts);
        }
        self.end_storing(number, entry.row);
        if entry.row != RowState::Preparing {
            self.update.remove_records.push(number);
        }
        if let Some(row) = entry.row.key() {
            self.by_row.remove(&row);
        }
        self.wake();
        Some(entry)
    }

    fn end_storing(&mut self, number: EntryNumber, row: RowState) {
        if let RowState::Storing(queue, id) = row
            && self.storing.get(&(queue, id)) == Some(&number)
        {
            self.storing.remove(&(queue, id));
        }
    }

    /// Whether the records of `other` belong to the route of `source`: it is that route, or was before a change.
    fn is_predecessor(&self, other: Source, source: Source) -> bool {
        other == source || other.is_related_to(source) && self.sources.get(&other).is_none_or(|it| it.routes == 0)
    }

    /// Returns the sources whose records belong to the route of `source`, including itself.
    fn predecessors(&self, source: Source) -> Vec<Source> {
        self.sources.keys().copied().filter(|other| self.is_predecessor(*other, source)).collect()
    }

    fn is_consuming(&self, id: Option<ChannelId>) -> bool {
        id.and_then(|id| self.channels.get(&id)).is_some_and(|channel| !channel.is_draining)
    }

    fn touch(&mut self, source: Source, now: Moment) -> &mut RouteRecord {
        let source = self.sources.entry(source).or_default();
        source.changed_at = now;
        source
    }

    fn wake(&mut self) {
        if std::mem::take(&mut self.has_waiters) {
            self.actions.push_back(Action::Wake);
        }
    }
}
