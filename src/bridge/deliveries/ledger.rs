//! Tracks each delivery from the broker until it can no longer be redelivered. A state machine without I/O.
//!
//! The broker owns a message until the destination has it. The rules:
//!
//! 1. A message is sent only after its record is committed.
//! 2. A delivery is settled only after the disk shows that it may be: its row is gone, or its record is `OWNED`. So after a
//!    crash, the broker certainly still has the message of every other row.
//! 3. When a channel ends, rows that were never sent are discarded: another bridge may get their deliveries.
//! 4. After a restart, unsettled rows may have been sent. Each waits for its redelivery, and is then sent with its old
//!    id and sequence number, so that the destination drops the duplicate.
//! 5. Rule 2 does not hold for a restored copy of the store. On a route with `settle_after`, its rows wait for no redelivery.

mod matching;
mod retention;
mod sending;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::time::Duration;

use connector_api::Receipt;

use self::matching::RedeliveryProgress;
pub(crate) use self::sending::{SendOutcome, SendPermission};
use crate::mqqb::Moment;
use crate::mqqb::wire::MessageId;
use crate::store::{DeliveryRecord, DeliveryUpdate, QueueId, RowKey};

const UNDELIVERED: &str = "it expired or was refused on its way to the MSMQ queue; see the log of mqbridge";

/// The number of a [`DeliveryRecord`].
pub(crate) type EntryNumber = u64;

/// One consumer on one queue of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ChannelId(u64);

#[derive(Clone, Copy, Debug)]
pub(crate) struct ChannelOptions {
    /// See [`Fingerprinter::source`](super::Fingerprinter::source).
    pub(crate) source: u64,
    /// `None` with `acknowledge = "confirmed"`.
    pub(crate) settle_after: Option<Duration>,
    pub(crate) prefetch: u16,
}

#[derive(Debug)]
pub(crate) enum Action {
    Accept(Receipt),
    /// With the reason for the dead letter.
    Reject(Receipt, String),
    Requeue(Receipt),
    /// Commit the update, then call [`DeliveryLedger::on_committed`].
    Commit(DeliveryUpdate),
    /// Wake the senders and consumers that are waiting for the ledger.
    Wake,
    /// Log that this many rows of the queue were discarded because the broker did not redeliver them.
    ReportNotRedelivered(QueueId, usize),
}

#[derive(Debug, Default)]
pub(crate) struct DeliveryLedger {
    entries: BTreeMap<EntryNumber, LedgerEntry>,
    by_fingerprint: BTreeSet<([u8; 16], EntryNumber)>,
    /// Entries whose channel ended before they were settled: the broker will deliver them again.
    returned: BTreeSet<([u8; 16], EntryNumber)>,
    by_kept_id: BTreeSet<([u8; MessageId::SIZE], EntryNumber)>,
    by_row: HashMap<RowKey, EntryNumber>,
    /// Messages that are being stored. A sender can read a row before its commit is reported.
    storing: HashMap<(QueueId, MessageId), EntryNumber>,
    /// Discarded rows that a sender may already have read, and whether their removal is committed.
    discarded: BTreeMap<RowKey, bool>,
    /// Those of `discarded` that the ledger itself removes, because the broker still has their messages.
    withdrawn: BTreeSet<RowKey>,
    /// Queues that had no space for the last delivery.
    full_queues: BTreeSet<QueueId>,
    /// Recovered rows that were discarded since the last tick.
    not_redelivered: BTreeMap<QueueId, usize>,
    channels: BTreeMap<ChannelId, Channel>,
    sources: BTreeMap<u64, RouteRecord>,
    /// Rows that arrived before this come from a restored copy of the store.
    restored_below: u64,
    next_number: EntryNumber,
    next_channel: u64,
    next_expiry: Moment,
    has_waiters: bool,
    update: DeliveryUpdate,
    actions: VecDeque<Action>,
}

#[derive(Debug)]
struct LedgerEntry {
    record: DeliveryRecord,
    row: RowState,
    /// Unsettled deliveries of the message. More than one if a duplicate arrived before settlement.
    receipts: Vec<Receipt>,
    /// The channel of the latest delivery; `None` if that was before this process started.
    channel: Option<ChannelId>,
    /// When it was last delivered, settled or returned.
    changed_at: Moment,
    /// A settlement may have been sent. Brokers do not confirm settlements.
    is_settled: bool,
    /// The redelivered flag of the delivery that created this entry.
    came_redelivered: Option<bool>,
    priority: u8,
    outcome: SendOutcome,
}

/// The state of a delivery's message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RowState {
    Preparing,
    Storing(QueueId, MessageId),
    Unsent(RowKey),
    /// Stored by an earlier process, which may have sent it.
    Recovered(RowKey),
    Sent(RowKey),
    Gone,
}

#[derive(Debug)]
struct Channel {
    options: ChannelOptions,
    open: BTreeSet<EntryNumber>,
    /// Open entries that are settled when their `OWNED` flag is committed.
    settling: BTreeSet<EntryNumber>,
    /// Deliveries of discarded messages. They are requeued together when the channel ends, to preserve their order.
    to_requeue: Vec<Receipt>,
    replay: RedeliveryProgress,
    is_draining: bool,
    progress_at: Moment,
}

/// The state of one route, shared by all its channels.
#[derive(Debug, Default)]
struct RouteRecord {
    entries: usize,
    routes: usize,
    channels: usize,
    prefetch: u16,
    /// When a route or channel last began or ended, or a recovered row was last redelivered.
    changed_at: Moment,
}

impl RowState {
    const fn key(self) -> Option<RowKey> {
        match self {
            Self::Unsent(key) | Self::Recovered(key) | Self::Sent(key) => Some(key),
            Self::Preparing | Self::Storing(..) | Self::Gone => None,
        }
    }
}

impl LedgerEntry {
    const fn new(record: DeliveryRecord, row: RowState, now: Moment) -> Self {
        Self {
            record,
            row,
            receipts: Vec::new(),
            channel: None,
            changed_at: now,
            is_settled: false,
            came_redelivered: None,
            priority: 0,
            outcome: SendOutcome::Delivered,
        }
    }

    const fn is_owned(&self) -> bool {
        self.record.has(DeliveryRecord::OWNED)
    }

    const fn is_discardable(&self) -> bool {
        matches!(self.row, RowState::Unsent(_)) && !self.is_owned()
    }
}

impl DeliveryLedger {
    /// Rebuilds the ledger from the records on disk.
    pub(crate) fn recover(records: Vec<(DeliveryRecord, Option<RowKey>)>, now: Moment) -> Self {
        let mut ledger = Self::default();
        for (record, row) in records {
            let is_settled = row.is_none() || record.has(DeliveryRecord::OWNED);
            if !is_settled {
                ledger.returned.insert((record.fingerprint, record.number));
            }
            ledger.by_row.extend(row.map(|row| (row, record.number)));
            ledger.by_kept_id.extend(record.kept_id.map(|(id, _)| (id.to_wire(), record.number)));
            ledger.insert(LedgerEntry {
                is_settled,
                ..LedgerEntry::new(record, row.map_or(RowState::Gone, RowState::Recovered), now)
            });
            ledger.touch(record.source, now);
        }
        ledger
    }

    /// Marks rows with an arrival number below `restored_below` as coming from a restored copy of the store.
    pub(crate) fn restored_below(self, restored_below: u64) -> Self {
        Self { restored_below, ..self }
    }

    pub(crate) fn poll(&mut self) -> Option<Action> {
        if self.update != DeliveryUpdate::default() {
            return Some(Action::Commit(std::mem::take(&mut self.update)));
        }
        self.actions.pop_front()
    }

    pub(crate) fn on_route_started(&mut self, source: u64, now: Moment) {
        self.touch(source, now).routes += 1;
    }

    pub(crate) fn on_route_stopped(&mut self, source: u64, now: Moment) {
        let source = self.touch(source, now);
        source.routes = source.routes.saturating_sub(1);
    }

    pub(crate) fn open_channel(&mut self, options: ChannelOptions, now: Moment) -> ChannelId {
        let source = self.touch(options.source, now);
        source.channels += 1;
        source.prefetch = source.prefetch.max(options.prefetch);
        if options.settle_after.is_some() {
            self.resume_restored_rows(options.source);
        }
        self.next_channel += 1;
        let id = ChannelId(self.next_channel);
        let channel = Channel {
            options,
            open: BTreeSet::new(),
            settling: BTreeSet::new(),
            to_requeue: Vec::new(),
            replay: RedeliveryProgress::default(),
            is_draining: false,
            progress_at: now,
        };
        self.channels.insert(id, channel);
        id
    }

    /// Stops sending a channel's messages.
    pub(crate) fn drain_channel(&mut self, id: ChannelId) {
        self.channels.entry(id).and_modify(|channel| channel.is_draining = true);
    }

    /// Discards a draining channel's unsent rows in one commit. No store write may be in flight: if a crash left only
    /// that message behind, it would overtake the others.
    pub(crate) fn discard_unsent(&mut self, id: ChannelId) {
        let open = self.channels.get(&id).into_iter().flat_map(|channel| &channel.open).copied();
        let unsent: Vec<_> =
            open.filter(|number| self.entries.get(number).is_some_and(LedgerEntry::is_discardable)).collect();
        for number in unsent {
            self.remove(number);
        }
    }

    /// Whether every delivery that was sent is settled. If not, [`Action::Wake`] follows.
    pub(crate) fn is_drained(&mut self, id: ChannelId) -> bool {
        let Some(channel) = self.channels.get(&id) else { return true };
        let is_sent = |number| self.entries.get(number).is_some_and(|entry| matches!(entry.row, RowState::Sent(_)));
        let is_drained = channel.settling.is_empty() && !channel.open.iter().any(is_sent);
        self.has_waiters |= !is_drained;
        is_drained
    }

    /// Whether a channel has no open delivery. If it has, [`Action::Wake`] follows.
    pub(crate) fn is_settled(&mut self, id: ChannelId) -> bool {
        let is_settled = self.waiting_since(id).is_none();
        self.has_waiters |= !is_settled;
        is_settled
    }

    /// Requeues a draining channel's unsettled deliveries at the broker. No store write for them may be in flight.
    pub(crate) fn close_channel(&mut self, id: ChannelId, now: Moment) {
        let Some(mut channel) = self.channels.remove(&id) else { return };
        for number in channel.open {
            let Some(entry) = self.entries.get_mut(&number) else { continue };
            channel.to_requeue.append(&mut entry.receipts);
            entry.changed_at = now;
            if entry.row.key().is_some() {
                self.returned.insert((entry.record.fingerprint, number));
            } else {
                self.remove(number);
            }
        }
        self.actions.extend(channel.to_requeue.into_iter().map(Action::Requeue));
        let source = self.touch(channel.options.source, now);
        source.channels = source.channels.saturating_sub(1);
    }

    /// Returns the time since which a channel has had open deliveries without settling any.
    pub(crate) fn waiting_since(&self, id: ChannelId) -> Option<Moment> {
        self.channels.get(&id).filter(|channel| !channel.open.is_empty()).map(|channel| channel.progress_at)
    }

    /// Rejects a delivery that can't become an MSMQ message.
    pub(crate) fn reject(&mut self, number: EntryNumber, reason: &str) {
        if let Some(entry) = self.entries.get_mut(&number) {
            self.actions.extend(entry.receipts.drain(..).map(|receipt| Action::Reject(receipt, reason.to_owned())));
        }
        self.remove(number);
    }

    /// Notes that a message is handed to the store, and returns the record to commit with it.
    pub(crate) fn on_storing(&mut self, number: EntryNumber, queue: QueueId, id: MessageId) -> Option<DeliveryRecord> {
        self.end_replay(number);
        let entry = self.entries.get_mut(&number)?;
        entry.row = RowState::Storing(queue, id);
        self.storing.insert((queue, id), number);
        Some(entry.record)
    }

    pub(crate) fn on_stored(&mut self, number: EntryNumber, row: RowKey) {
        let Some(entry) = self.entries.get_mut(&number) else { return };
        let before = std::mem::replace(&mut entry.row, RowState::Unsent(row));
        self.end_storing(number, before);
        self.by_row.insert(row, number);
        self.full_queues.remove(&row.0);
        self.wake();
    }

    pub(crate) fn on_store_failed(&mut self, queue: QueueId) {
        self.full_queues.insert(queue);
    }

    pub(crate) fn on_committed(&mut self, update: &DeliveryUpdate, now: Moment) {
        for row in &update.remove_rows {
            self.discarded.insert(*row, true);
        }
        for (number, _) in update.set_flags.iter().filter(|(_, flag)| *flag == DeliveryRecord::OWNED) {
            if self.channel_of(*number).is_some_and(|channel| channel.settling.contains(number)) {
                self.settle(*number, now);
            }
        }
    }

    /// Applies `settle_after` and forgets old entries. To be called about once a second.
    pub(crate) fn on_tick(&mut self, now: Moment) {
        let mut due = Vec::new();
        for channel in self.channels.values() {
            let Some(settle_after) = channel.options.settle_after else { continue };
            let is_due = |entry: &LedgerEntry| entry.row.key().is_some() && entry.changed_at + settle_after <= now;
            due.extend(channel.open.iter().filter(|number| self.entries.get(number).is_some_and(is_due)));
        }
        for number in due {
            self.take_ownership(number);
        }
        self.expire(now);
        for (queue, count) in std::mem::take(&mut self.not_redelivered) {
            self.actions.push_back(Action::ReportNotRedelivered(queue, count));
        }
    }

    /// Settles an open delivery although its message stays in the outgoing queue.
    fn take_ownership(&mut self, number: EntryNumber) {
        if self.channel_of(number).is_some_and(|it| it.open.contains(&number) && it.settling.insert(number)) {
            self.set_flag(number, DeliveryRecord::OWNED);
        }
    }

    fn set_flag(&mut self, number: EntryNumber, flag: u8) {
        if let Some(entry) = self.entries.get_mut(&number) {
            entry.record.flags |= flag;
            self.update.set_flags.push((number, flag));
        }
    }

    fn settle(&mut self, number: EntryNumber, now: Moment) {
        let Some(entry) = self.entries.get_mut(&number) else { return };
        let Some(channel) = entry.channel.and_then(|id| self.channels.get_mut(&id)) else { return };
        if !channel.open.remove(&number) {
            return;
        }
        channel.settling.remove(&number);
        channel.progress_at = now;
        (entry.is_settled, entry.changed_at) = (true, now);
        // With "confirmed" the disk may be lost, so a local dead letter is not enough.
        let rejects = entry.outcome == SendOutcome::DeadLetter && channel.options.settle_after.is_none();
        let action =
            |receipt| if rejects { Action::Reject(receipt, UNDELIVERED.to_owned()) } else { Action::Accept(receipt) };
        self.actions.extend(std::mem::take(&mut entry.receipts).into_iter().map(action));
        self.wake();
    }

    fn insert(&mut self, entry: LedgerEntry) {
        let DeliveryRecord { number, source, fingerprint, .. } = entry.record;
        self.next_number = number.saturating_add(1);
        self.by_fingerprint.insert((fingerprint, number));
        self.sources.entry(source).or_default().entries += 1;
        self.entries.insert(number, entry);
    }

    /// Removes an entry whose redelivery is no longer expected, and counts its row if that is discarded.
    fn remove_overdue(&mut self, number: EntryNumber) {
        if let Some(entry) = self.entries.get(&number).filter(|entry| !entry.is_owned())
            && let RowState::Recovered((queue, _)) = entry.row
        {
            *self.not_redelivered.entry(queue).or_default() += 1;
        }
        self.remove(number);
    }

    /// Forgets an entry, and discards its row if the broker still owns the message.
    fn remove(&mut self, number: EntryNumber) {
        let Some(mut entry) = self.entries.remove(&number) else { return };
        self.by_fingerprint.remove(&(entry.record.fingerprint, number));
        self.returned.remove(&(entry.record.fingerprint, number));
        if let Some((id, _)) = entry.record.kept_id {
            self.by_kept_id.remove(&(id.to_wire(), number));
        }
        if let Some(source) = self.sources.get_mut(&entry.record.source) {
            source.entries = source.entries.saturating_sub(1);
        }
        if let Some(channel) = entry.channel.and_then(|id| self.channels.get_mut(&id)) {
            channel.open.remove(&number);
            channel.to_requeue.append(&mut entry.receipts);
        }
        self.end_storing(number, entry.row);
        if entry.row != RowState::Preparing {
            self.update.remove_records.push(number);
        }
        if let Some(row) = entry.row.key() {
            self.by_row.remove(&row);
            if !entry.is_owned() {
                self.discarded.insert(row, false);
                self.withdrawn.insert(row);
                self.update.remove_rows.push(row);
            }
        }
        self.wake();
    }

    fn end_storing(&mut self, number: EntryNumber, row: RowState) {
        if let RowState::Storing(queue, id) = row
            && self.storing.get(&(queue, id)) == Some(&number)
        {
            self.storing.remove(&(queue, id));
        }
    }

    fn channel_of(&mut self, number: EntryNumber) -> Option<&mut Channel> {
        self.channels.get_mut(&self.entries.get(&number)?.channel?)
    }

    fn is_consuming(&self, id: Option<ChannelId>) -> bool {
        id.and_then(|id| self.channels.get(&id)).is_some_and(|channel| !channel.is_draining)
    }

    fn touch(&mut self, source: u64, now: Moment) -> &mut RouteRecord {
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
