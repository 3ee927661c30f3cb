//! Keeps the entries of a route in agreement with its [shared ledger](crate::bridge::tracking::deliveries::ledger).

use std::collections::{BTreeMap, HashMap, VecDeque};

use msmq::Moment;
use msmq::wire::{Guid, MessageId, TxSequenceId};

use super::{Action, ChannelId, DeliveryTracker, EntryNumber, RowState, SendOutcome, SendPermission, TrackerEntry};
use crate::bridge::tracking::deliveries::Source;
use crate::bridge::tracking::deliveries::ledger::{Change, Ledger, SentMessage};
use crate::store::{DeliveryRecord, QueueId, RowKey};

/// The flags of a delivery record that other bridges need.
const LISTED_FLAGS: u8 = DeliveryRecord::HAS_ID | DeliveryRecord::NOT_UNIQUE;

/// What a channel's consumer has to append to the shared ledger.
#[derive(Debug, Default)]
pub(crate) struct LedgerQueue {
    pub(crate) changes: VecDeque<(MessageId, Change)>,
    pub(crate) sent: VecDeque<SentMessage>,
}

impl LedgerQueue {
    pub(crate) fn is_empty(&self) -> bool {
        self.changes.is_empty() && self.sent.is_empty()
    }
}

impl DeliveryTracker {
    /// Notes whether the route's shared ledger has been in use. Returns `false` if it has lost its entries.
    pub(crate) fn check_ledger(&mut self, source: Source, ledger: &Ledger) -> bool {
        let route = self.sources.entry(source).or_default();
        route.has_used_ledger |= ledger.is_used();
        route.has_used_ledger == ledger.is_used()
    }

    pub(crate) fn ledger_queue(&mut self, id: ChannelId) -> Option<&mut LedgerQueue> {
        self.channels.get_mut(&id).map(|channel| &mut channel.to_append)
    }

    /// Queues a row of `source` and its sequence position for the shared ledger. Returns `false` if the row does not wait
    /// for that.
    pub(crate) fn list_row(&mut self, row: RowKey, source: Source, (sequence, number): (TxSequenceId, u32)) -> bool {
        let Some(entry) = self.by_row.get(&row).and_then(|number| self.entry(*number)) else { return false };
        let (Some(id), Some(channel), record) = (entry.listed_id, entry.channel, entry.record) else { return false };
        if self.clearance(row, id) != SendPermission::ListFirst(source) {
            return false;
        }
        self.entries.entry(record.number).and_modify(|entry| entry.row = RowState::Listing(row));
        let (destination, fingerprint, flags) = (source.destination(), record.fingerprint, record.flags & LISTED_FLAGS);
        let sent = SentMessage { id, sequence, number, destination, fingerprint, flags, record: record.number };
        self.queue_for_ledger(channel, |queue| queue.sent.push_back(sent));
        true
    }

    pub(crate) fn append_changes(&mut self, id: ChannelId, changes: impl IntoIterator<Item = (MessageId, Change)>) {
        self.queue_for_ledger(id, |queue| queue.changes.extend(changes));
    }

    /// Lets the rows be sent whose records were read back.
    pub(crate) fn on_listed(&mut self, sent: &[SentMessage]) {
        for number in sent.iter().filter_map(|sent| self.by_listed_id.get(&sent.id)) {
            if let Some(entry) = self.entries.get_mut(number)
                && let RowState::Listing(row) = entry.row
            {
                entry.row = RowState::Sent(row);
            }
        }
        self.wake();
    }

    /// Applies a change that was read from the shared ledger. Returns whether a delivery has lost its entry, and can only
    /// be requeued.
    pub(crate) fn on_ledger_changed(&mut self, id: MessageId, change: Change, now: Moment) -> bool {
        let Some(entry) = self.by_listed_id.get(&id).and_then(|number| self.entry(*number)) else { return false };
        let (record, is_open) = (entry.record, !entry.receipts.is_empty());
        match change {
            Change::Finished(outcome) => self.on_finished_elsewhere(id, outcome, now),
            Change::Settled => self.end_settling(record.number, now),
            Change::Void => {
                self.forget(record.number);
                self.insert_void(record, now);
            }
        }
        change == Change::Void && is_open
    }

    /// Settles the delivery of a message that another bridge has recorded, and that needs no more sending.
    pub(crate) fn on_finished_elsewhere(&mut self, id: MessageId, outcome: SendOutcome, now: Moment) {
        let Some(&number) = self.by_listed_id.get(&id) else { return };
        if let Some(entry) = self.entries.get_mut(&number).filter(|entry| entry.row == RowState::Elsewhere) {
            (entry.row, entry.outcome) = (RowState::Gone, outcome);
            self.settle(number, now);
        }
    }

    /// Whether a shared ledger lists a sequence for another bridge. Its order acknowledgment can come after the end of a
    /// takeover, and must not pass for a later sequence of this bridge, which would show a restored disk.
    pub(crate) fn is_foreign(&self, sequence: TxSequenceId) -> bool {
        self.sources.values().any(|route| route.foreign_stamps.contains(&sequence.timestamp))
    }

    /// Whether this bridge sends a recorded message from its own outgoing queue, or has finished doing so.
    pub(crate) fn is_sent_from_here(&self, id: MessageId) -> bool {
        let entry = self.by_listed_id.get(&id).and_then(|number| self.entry(*number));
        entry.is_some_and(|entry| entry.row != RowState::Elsewhere)
    }

    /// Whether this bridge will append the outcome of a recorded message without a further delivery. It may not do so for a
    /// dead letter that stays in its outgoing queue.
    pub(crate) fn will_finish(&self, id: MessageId) -> bool {
        let entry = self.by_listed_id.get(&id).and_then(|number| self.entry(*number));
        entry.is_some_and(|it| {
            it.row == RowState::Gone || it.row.key().is_some() && it.outcome != SendOutcome::DeadLetter
        })
    }

    /// Whether a route has stored messages from an earlier channel, of which its shared ledger may know the fate.
    pub(crate) fn has_unresolved_rows(&self, source: Source) -> bool {
        let mut entries = self.shared_entries(source, true).into_iter().filter_map(|number| self.entry(number));
        entries.any(|entry| entry.row.key().is_some())
    }

    /// Compares the entries from earlier channels with the shared ledger. Rows that it lists as open are sent. Those that
    /// another bridge has delivered, or may have, become [copies](Self::take_copies). The others are discarded, because
    /// the broker has their messages.
    pub(crate) fn reconcile(&mut self, id: ChannelId, ledger: &Ledger, own: Guid) {
        let Some(source) = self.channels.get(&id).map(|channel| channel.options.source) else { return };
        self.sources.entry(source).or_default().foreign_stamps = ledger.stamps_of_others(own).collect();
        let listed = ledger.records().filter(|record| record.sent.id.source == own);
        let listed: HashMap<_, _> = listed.map(|it| ((it.sent.fingerprint, it.sent.record), it)).collect();
        let complete_from = ledger.complete_from(own);
        let mut discarded = BTreeMap::<QueueId, usize>::new();
        for number in self.shared_entries(source, true) {
            let Some(entry) = self.entries.get_mut(&number) else { continue };
            let listed = listed.get(&(entry.record.fingerprint, number));
            let may_have_arrived = listed.map_or(complete_from.is_none_or(|first| number < first), |listed| {
                listed.outcome == Some(SendOutcome::Delivered)
            });
            match (listed.filter(|listed| listed.is_open()).map(|listed| listed.sent.id), entry.row) {
                (Some(listed_id), RowState::Listing(row) | RowState::Sent(row)) => {
                    (entry.row, entry.listed_id) = (RowState::Sent(row), Some(listed_id));
                    self.by_listed_id.insert(listed_id, number);
                }
                (Some(listed_id), RowState::Gone) => {
                    let change = Change::Finished(entry.outcome);
                    (entry.listed_id, entry.is_settled) = (Some(listed_id), false);
                    self.returned.insert(entry.key());
                    self.by_listed_id.insert(listed_id, number);
                    self.append_changes(id, [(listed_id, change)]);
                }
                (None, RowState::Listing(row)) if may_have_arrived && !entry.is_owned() => {
                    self.forget(number);
                    // After a crash, a row without its record would be sent. So the record stays until the row has moved.
                    self.update.remove_records.pop();
                    self.discarded.insert(row, false);
                    self.copies.push((row, number));
                }
                (None, RowState::Listing((queue, _))) if !entry.is_owned() => {
                    *discarded.entry(queue).or_default() += 1;
                    self.remove(number);
                }
                // A row in flight stays until it is acknowledged, because the sequence counts on it. Whatever else is
                // still needed, `import` takes from the shared ledger.
                _ => drop(self.forget(number)),
            }
        }
        self.actions.extend(discarded.into_iter().map(|(queue, count)| Action::ReportDiscarded(queue, count)));
        self.wake();
    }

    /// Returns the rows that have to leave their outgoing queues as delivered. Then call [`Self::on_copies_kept`].
    pub(crate) fn take_copies(&mut self) -> Vec<(RowKey, EntryNumber)> {
        std::mem::take(&mut self.copies)
    }

    pub(crate) fn on_copies_kept(&mut self, rows: &[(RowKey, EntryNumber)]) {
        self.discarded.extend(rows.iter().map(|(row, _)| (*row, true)));
        self.update.remove_records.extend(rows.iter().map(|(_, number)| number));
    }

    /// Adds an entry for each record of the shared ledger that has none. Called after [`Self::reconcile`], when a term begins.
    pub(crate) fn import(&mut self, id: ChannelId, ledger: &Ledger, now: Moment) {
        let Some(options) = self.channels.get(&id).map(|channel| channel.options) else { return };
        let mut settled = BTreeMap::new();
        for listed in ledger.records() {
            let SentMessage { id, fingerprint, flags, .. } = listed.sent;
            if self.by_listed_id.contains_key(&id) {
                continue;
            }
            let (number, mut flags) = (self.next_number, flags & LISTED_FLAGS | DeliveryRecord::SHARED);
            if listed.outcome.is_some_and(|outcome| outcome != SendOutcome::Delivered) {
                flags |= DeliveryRecord::UNDELIVERED;
            }
            let record = DeliveryRecord { number, source: options.source.0, fingerprint, flags, kept_id: None };
            if listed.is_void {
                self.insert_void(record, now);
                continue;
            }
            let mut entry =
                TrackerEntry::new(record, if listed.is_open() { RowState::Elsewhere } else { RowState::Gone }, now);
            (entry.outcome, entry.is_settled) = (listed.outcome.unwrap_or(SendOutcome::Delivered), listed.is_settled);
            if listed.is_settled {
                settled.insert(listed.settled_order, number);
            } else {
                entry.listed_id = Some(id);
                self.by_listed_id.insert(id, number);
                self.returned.insert(entry.key());
            }
            self.insert(entry);
        }
        let source = self.sources.entry(options.source).or_default();
        source.unconfirmed = settled.into_values().collect();
        source.has_used_ledger = true;
        self.await_unconfirmed(options.source, options.prefetch);
    }

    /// Notes which of the configured routes have a shared ledger.
    pub(crate) fn set_shared_routes(&mut self, routes: Vec<Source>) {
        self.shared_routes = Some(routes);
        self.resume_rows_without_route();
    }

    /// Lets rows be sent that wait for a shared ledger which no route reads any more. All later rows would wait for them.
    pub(super) fn resume_rows_without_route(&mut self) {
        let Some(routes) = &self.shared_routes else { return };
        let is_read = |source: Source| routes.iter().any(|it| it.is_related_to(source) && it.has_ledger_of(source));
        let sources =
            self.sources.iter().filter(|(source, it)| source.has_ledger() && it.routes == 0 && !is_read(**source));
        self.resume_rows(sources.flat_map(|(_, route)| &route.entries).copied().collect());
    }

    /// Lets rows be sent that wait for a shared ledger which their route no longer has.
    pub(super) fn resume_rows_of_other_ledgers(&mut self, source: Source) {
        self.resume_rows(self.shared_entries(source, false));
    }

    fn resume_rows(&mut self, numbers: Vec<EntryNumber>) {
        for number in numbers {
            let Some(entry) = self.entries.get_mut(&number) else { continue };
            if let RowState::Listing(row) = entry.row {
                entry.row = RowState::Sent(row);
            }
            if let Some(id) = entry.listed_id.take() {
                self.by_listed_id.remove(&id);
            }
            if entry.row == RowState::Elsewhere {
                let (record, now) = (entry.record, entry.changed_at);
                self.forget(number);
                self.insert_void(record, now);
            }
        }
        self.wake();
    }

    /// Appends a change of an entry through its route's channel. Without one, the next [`Self::reconcile`] does.
    pub(super) fn append_change_of(&mut self, number: EntryNumber, change: Change) {
        let Some((id, source)) = self.entry(number).and_then(|it| Some((it.listed_id?, it.source()))) else {
            return;
        };
        let is_its = |options: super::ChannelOptions| options.is_shared && self.is_predecessor(source, options.source);
        if let Some((&channel, _)) = self.channels.iter().find(|(_, channel)| is_its(channel.options)) {
            self.append_changes(channel, [(id, change)]);
        }
    }

    /// Adds an entry that matches no delivery, and puts the next equal one in doubt.
    fn insert_void(&mut self, record: DeliveryRecord, now: Moment) {
        let flags = record.flags | DeliveryRecord::NOT_UNIQUE | DeliveryRecord::UNDELIVERED;
        let record = DeliveryRecord { number: self.next_number, flags, ..record };
        let entry = TrackerEntry { is_settled: true, ..TrackerEntry::new(record, RowState::Gone, now) };
        self.awaited.insert(entry.key());
        self.insert(entry);
    }

    /// Returns the entries that a route has made with its current shared ledger, or with another one.
    fn shared_entries(&self, source: Source, is_current: bool) -> Vec<EntryNumber> {
        let sources = self.predecessors(source).into_iter().filter(|other| other.has_ledger_of(source) == is_current);
        let numbers = sources.filter_map(|other| self.sources.get(&other)).flat_map(|other| &other.entries).copied();
        numbers.filter(|number| self.entry(*number).is_some_and(|it| it.record.has(DeliveryRecord::SHARED))).collect()
    }

    fn queue_for_ledger(&mut self, id: ChannelId, add: impl FnOnce(&mut LedgerQueue)) {
        let Some(channel) = self.channels.get_mut(&id) else { return };
        // Records can wait in the queue for a change, so the first of each kind wakes the consumer.
        let empty_parts = |queue: &LedgerQueue| (queue.changes.is_empty(), queue.sent.is_empty());
        let before = empty_parts(&channel.to_append);
        add(&mut channel.to_append);
        if empty_parts(&channel.to_append) != before {
            self.actions.push_back(Action::WakeConsumer(id));
        }
    }
}
