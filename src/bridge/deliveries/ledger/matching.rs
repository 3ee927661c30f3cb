//! Decides whether a delivery is a duplicate. A false match loses a message, so a doubtful delivery counts as new.

use std::collections::{BTreeMap, BTreeSet};

use connector_api::Receipt;

use super::{Channel, ChannelId, DeliveryLedger, EntryNumber, LedgerEntry, RowState};
use crate::bridge::deliveries::DeliveryIdentity;
use crate::mqqb::Moment;
use crate::mqqb::wire::{Guid, MessageId};
use crate::store::DeliveryRecord;

/// The progress of a channel's redeliveries, per priority.
#[derive(Debug, Default)]
pub(super) struct RedeliveryProgress(BTreeMap<u8, Option<EntryNumber>>);

impl RedeliveryProgress {
    /// The first settled entry that can still be redelivered; `None` once redeliveries have passed all entries.
    fn next(&self, priority: u8) -> Option<EntryNumber> {
        self.0.get(&priority).copied().unwrap_or(Some(0))
    }

    fn advance(&mut self, priority: u8, number: EntryNumber) {
        self.0.insert(priority, self.next(priority).map(|next| next.max(number)));
    }

    fn end(&mut self, priority: u8) {
        self.0.insert(priority, None);
    }
}

impl DeliveryLedger {
    /// Records a delivery. Returns the number of a new message, which the caller must store, or `None` for a duplicate.
    pub(crate) fn admit(
        &mut self,
        id: ChannelId,
        identity: DeliveryIdentity,
        receipt: Receipt,
        now: Moment,
    ) -> Option<EntryNumber> {
        let channel = self.channels.get(&id)?;
        let DeliveryIdentity { fingerprint, priority, has_id, redelivered, .. } = identity;
        let (source, is_draining) = (channel.options.source, channel.is_draining);
        // Identical messages are interchangeable, so matching returned ones in order, one each, keeps their count.
        let returned = numbers(&self.returned, fingerprint).next();
        let latest = numbers(&self.by_fingerprint, fingerprint).next_back().and_then(|it| self.entries.get(&it));
        let repeated = latest.filter(|entry| is_repeat(identity, entry, id, channel));
        if let Some(number) = returned.or(repeated.map(|entry| entry.record.number)) {
            self.returned.remove(&(fingerprint, number));
            self.on_repeat(number, id, priority, receipt, now);
            return None;
        }
        let mut flags = if has_id { DeliveryRecord::HAS_ID } else { 0 };
        if let Some(twin) = latest.map(|entry| entry.record) {
            flags |= DeliveryRecord::NOT_UNIQUE;
            if !twin.has(DeliveryRecord::NOT_UNIQUE) {
                self.set_flag(twin.number, DeliveryRecord::NOT_UNIQUE);
            }
        }
        let number = self.next_number;
        let record = DeliveryRecord { number, source, fingerprint, flags, kept_id: None };
        self.insert(LedgerEntry {
            came_redelivered: redelivered,
            priority,
            ..LedgerEntry::new(record, RowState::Preparing, now)
        });
        self.attach(number, id, receipt, now);
        if is_draining {
            self.end_replay(number);
        }
        Some(number)
    }

    /// Reserves a message's original MSMQ id. Fails if `machine` (null if unknown) may get that id for another message or
    /// queue: it would drop one of the two (MS-MQQB 3.1.5.8.1).
    pub(crate) fn keep_id(&mut self, number: EntryNumber, id: MessageId, machine: Guid) -> bool {
        let Some(fingerprint) = self.entries.get(&number).map(|entry| entry.record.fingerprint) else { return false };
        for other in numbers(&self.by_kept_id, id.to_wire()).filter_map(|other| self.entries.get(&other)) {
            if other.record.fingerprint == fingerprint {
                // The same message again, and the id is reserved for it.
                break;
            }
            if other.record.kept_id.is_some_and(|(_, other)| other == machine || other.is_null() || machine.is_null()) {
                return false;
            }
        }
        self.entries.entry(number).and_modify(|entry| entry.record.kept_id = Some((id, machine)));
        self.by_kept_id.insert((id.to_wire(), number));
        true
    }

    /// Stops matching redeliveries once an unrecorded one arrives. Redeliveries are ordered, so no recorded one can
    /// follow.
    pub(super) fn end_replay(&mut self, number: EntryNumber) {
        let was_unrecorded = |entry: &&LedgerEntry| {
            entry.came_redelivered != Some(false) && !entry.record.has(DeliveryRecord::NOT_UNIQUE)
        };
        if let Some(priority) = self.entries.get(&number).filter(was_unrecorded).map(|entry| entry.priority)
            && let Some(channel) = self.channel_of(number)
        {
            channel.replay.end(priority);
        }
    }

    fn on_repeat(&mut self, number: EntryNumber, id: ChannelId, priority: u8, receipt: Receipt, now: Moment) {
        self.attach(number, id, receipt, now);
        let (Some(entry), Some(channel)) = (self.entries.get(&number), self.channels.get_mut(&id)) else { return };
        if !entry.record.has(DeliveryRecord::NOT_UNIQUE) {
            channel.replay.advance(priority, number);
        }
        if entry.is_settled || entry.row == RowState::Gone {
            self.settle(number, now);
        } else if let RowState::Recovered(_) = entry.row {
            self.touch(entry.record.source, now);
            self.wake();
        }
    }

    fn attach(&mut self, number: EntryNumber, id: ChannelId, receipt: Receipt, now: Moment) {
        let (Some(entry), Some(channel)) = (self.entries.get_mut(&number), self.channels.get_mut(&id)) else { return };
        if channel.open.is_empty() {
            channel.progress_at = now;
        }
        if entry.receipts.is_empty() {
            (entry.channel, entry.changed_at) = (Some(id), now);
            channel.open.insert(number);
        }
        entry.receipts.push(receipt);
    }
}

/// Whether a delivery is a duplicate of an open or settled entry with the same fingerprint.
fn is_repeat(delivery: DeliveryIdentity, entry: &LedgerEntry, id: ChannelId, channel: &Channel) -> bool {
    // A message that was republished after a failed delivery must be sent again.
    if delivery.has_id && delivery.republished && !entry.record.has(DeliveryRecord::UNDELIVERED) {
        return true;
    }
    if entry.record.has(DeliveryRecord::NOT_UNIQUE) {
        return false;
    }
    if entry.channel == Some(id) {
        // A redelivery on the same channel means that the broker's message lock expired. But if both deliveries are
        // flagged as redelivered, they are more likely two identical requeued messages.
        return delivery.has_id && delivery.redelivered == Some(true) && entry.came_redelivered != Some(true);
    }
    let next = channel.replay.next(delivery.priority);
    match (delivery.has_id, delivery.redelivered) {
        (true, Some(true)) => true,
        (true, None) => next.is_some(),
        (false, Some(true)) => entry.is_settled && next.is_some_and(|next| next <= entry.record.number),
        (_, Some(false)) | (false, None) => false,
    }
}

fn numbers<K: Ord + Copy>(index: &BTreeSet<(K, EntryNumber)>, key: K) -> impl DoubleEndedIterator<Item = EntryNumber> {
    index.range((key, 0)..=(key, EntryNumber::MAX)).map(|(_, number)| *number)
}
