//! Decides whether a delivery repeats an earlier one. A false match loses a message, so a repeat needs proof:
//!
//! * A delivery that the broker says is the first one is new.
//! * Any other repeats a record with the same id and content.
//! * Without an id, it repeats an equal record that was never settled. It repeats one that was settled only if a certain
//!   redelivery follows it (see [`settling`](super::settling)).

use std::collections::BTreeSet;

use connector_api::Receipt;
use msmq::Moment;
use msmq::wire::{Guid, MessageId};

use super::{ChannelId, DeliveryTracker, EntryNumber, FingerprintIndex, RowState, TrackerEntry, fingerprint_key};
use crate::bridge::tracking::deliveries::{DeliveryIdentity, Source};
use crate::store::DeliveryRecord;

/// What the records say about a delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Evidence {
    New,
    /// It was received before, and went back to the broker unsent.
    Requeued,
    Repeat(EntryNumber),
    /// It repeats a message that the shared ledger lists as open, and that this bridge has no row for.
    Elsewhere(EntryNumber, MessageId),
    /// It is a repeat if a certain redelivery follows.
    Candidate(EntryNumber),
    /// Nothing can show whether it is a repeat.
    Doubt(EntryNumber),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// The caller must store the message.
    New {
        number: EntryNumber,
        may_be_duplicate: bool,
    },
    Repeat,
}

impl DeliveryTracker {
    pub(crate) fn evidence(&self, id: ChannelId, delivery: &DeliveryIdentity) -> Evidence {
        let Some(options) = self.channels.get(&id).map(|channel| channel.options) else { return Evidence::New };
        let source = options.source;
        let is_republished = delivery.has_id && delivery.republished;
        let redelivered = delivery.attempt.redelivered;
        if redelivered == Some(false) && !is_republished {
            return Evidence::New;
        }
        let repeat = |entry: &TrackerEntry| match (entry.row, entry.listed_id) {
            (RowState::Elsewhere, Some(id)) if entry.receipts.is_empty() => {
                Evidence::Elsewhere(entry.record.number, id)
            }
            _ => Evidence::Repeat(entry.record.number),
        };
        // Equal messages are interchangeable, so matching returned ones in order, one each, keeps their count. Without
        // the flag, they could also have left the broker, and these be new ones.
        if let Some(entry) = self.equal(&self.returned, source, delivery).next() {
            let is_certain = redelivered == Some(true) || entry.is_unique();
            return if is_certain { repeat(entry) } else { Evidence::Doubt(entry.record.number) };
        }
        let latest = self.equal(&self.by_fingerprint, source, delivery).next_back();
        // A message that was republished after a failed delivery must be sent again.
        if let Some(entry) = latest.filter(|entry| is_republished && !entry.record.has(DeliveryRecord::UNDELIVERED)) {
            return repeat(entry);
        }
        if redelivered == Some(false) {
            return Evidence::New;
        }
        let awaited = self.equal(&self.awaited, source, delivery).next().map(|entry| entry.record.number);
        let is_flagged = redelivered == Some(true);
        let requeued = self.sources.get(&source).and_then(|source| source.requeued.get(&delivery.fingerprint)).copied();
        // An entry from the shared ledger does not show that an equal message has come after it, and gone back.
        match latest.filter(|entry| entry.is_unique() && requeued != Some(false)) {
            Some(entry) if delivery.has_id && entry.channel == Some(id) => {
                if delivery.attempt.follows(entry.attempt) {
                    repeat(entry)
                } else {
                    Evidence::New
                }
            }
            Some(entry) if delivery.has_id && (is_flagged || awaited.is_some()) => repeat(entry),
            Some(entry) if is_flagged && awaited == Some(entry.record.number) => {
                Evidence::Candidate(entry.record.number)
            }
            None if is_flagged && awaited.is_none() && requeued == Some(true) => Evidence::Requeued,
            // A bridge that has cancelled its consumer can lose its settlements after its successor has made many more.
            Some(entry) if is_flagged && options.is_shared => Evidence::Doubt(awaited.unwrap_or(entry.record.number)),
            _ => awaited.map_or(Evidence::New, Evidence::Doubt),
        }
    }

    /// Whether the evidence shows that a delivery was received before, which proves the candidates that precede it.
    pub(crate) fn is_proof(&self, evidence: Evidence) -> bool {
        match evidence {
            Evidence::Requeued => true,
            Evidence::Repeat(number) | Evidence::Elsewhere(number, _) => {
                self.entry(number).is_some_and(TrackerEntry::is_unique)
            }
            Evidence::New | Evidence::Candidate(_) | Evidence::Doubt(_) => false,
        }
    }

    /// Records a delivery, for which [`Self::evidence`] has just returned `evidence`. A candidate counts as new; pass
    /// one that is proven as a repeat.
    pub(crate) fn admit(
        &mut self,
        id: ChannelId,
        (delivery, evidence): (DeliveryIdentity, Evidence),
        receipt: Receipt,
        now: Moment,
    ) -> Admission {
        let may_be_duplicate = match evidence {
            Evidence::Repeat(number) | Evidence::Elsewhere(number, _) => {
                self.end_waiting(number);
                // After a crash, its old number would hide that it is among the latest deliveries.
                self.set_flag(number, DeliveryRecord::AWAITED);
                self.attach(number, id, &delivery, receipt, now);
                if self.entry(number).is_some_and(|entry| entry.is_settled || entry.row == RowState::Gone) {
                    self.settle(number, now);
                }
                return Admission::Repeat;
            }
            Evidence::Candidate(number) | Evidence::Doubt(number) => {
                self.end_waiting(number);
                true
            }
            Evidence::New | Evidence::Requeued => false,
        };
        let options = self.channels.get(&id).map_or_default(|channel| channel.options);
        // What a draining channel has removed is still to come again.
        let is_consuming = self.is_consuming(Some(id));
        let requeued = &mut self.sources.entry(options.source).or_default().requeued;
        if is_consuming && delivery.attempt.redelivered == Some(false) {
            requeued.clear();
        } else if is_consuming {
            requeued.remove(&delivery.fingerprint);
        }
        let twin = self.equal(&self.by_fingerprint, options.source, &delivery).next_back().map(|it| it.record.number);
        if let Some(twin) = twin {
            self.set_flag(twin, DeliveryRecord::NOT_UNIQUE);
        }
        let flags = [
            (DeliveryRecord::HAS_ID, delivery.has_id),
            (DeliveryRecord::NOT_UNIQUE, twin.is_some()),
            (DeliveryRecord::SHARED, options.is_shared),
            (DeliveryRecord::OPEN_UNTIL_OWNED, !delivery.has_id && !options.is_shared),
        ];
        let flags = flags.into_iter().filter_map(|(flag, is_set)| is_set.then_some(flag)).sum();
        let (number, source, fingerprint) = (self.next_number, options.source.0, delivery.fingerprint);
        let record = DeliveryRecord { number, source, fingerprint, flags, kept_id: None };
        self.insert(TrackerEntry::new(record, RowState::Preparing, now));
        self.attach(number, id, &delivery, receipt, now);
        Admission::New { number, may_be_duplicate }
    }

    /// Reserves a message's original MSMQ id. Fails if `machine` (null if unknown) may get that id for another message or
    /// queue: it would drop one of the two (MS-MQQB 3.1.5.8.1).
    pub(crate) fn keep_id(&mut self, number: EntryNumber, id: MessageId, machine: Guid) -> bool {
        let Some(own) = self.entry(number).map(|entry| (entry.record.source, entry.record.fingerprint)) else {
            return false;
        };
        for other in numbers(&self.by_kept_id, id.to_wire()).filter_map(|other| self.entry(other)) {
            if (other.record.source, other.record.fingerprint) == own {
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

    /// Returns the entries of an index that have the delivery's content and belong to its route, oldest first.
    fn equal<'a>(
        &'a self,
        index: &'a FingerprintIndex,
        source: Source,
        delivery: &DeliveryIdentity,
    ) -> impl DoubleEndedIterator<Item = &'a TrackerEntry> + use<'a> {
        let entries =
            move |fingerprint| numbers(index, fingerprint_key(fingerprint)).filter_map(|number| self.entry(number));
        let current = entries(delivery.fingerprint).filter(move |entry| self.is_predecessor(entry.source(), source));
        delivery.former_fingerprint.into_iter().flat_map(entries).chain(current)
    }

    /// Notes that an entry has had the delivery that it was waiting for.
    fn end_waiting(&mut self, number: EntryNumber) {
        if let Some(key) = self.entry(number).map(TrackerEntry::key) {
            self.returned.remove(&key);
            self.awaited.remove(&key);
        }
    }

    fn attach(
        &mut self,
        number: EntryNumber,
        id: ChannelId,
        delivery: &DeliveryIdentity,
        receipt: Receipt,
        now: Moment,
    ) {
        let (Some(entry), Some(channel)) = (self.entries.get_mut(&number), self.channels.get_mut(&id)) else { return };
        if channel.open.is_empty() {
            channel.progress_at = now;
        }
        entry.attempt = delivery.attempt;
        // There is rarely a second one.
        entry.receipts.reserve_exact(1);
        entry.receipts.push(receipt);
        if entry.receipts.len() == 1 {
            self.last_order += 1;
            (entry.channel, entry.order, entry.changed_at) = (Some(id), self.last_order, now);
            channel.open.insert(entry.order, number);
            self.release_withheld(id, now);
        }
    }
}

fn numbers<K: Ord + Copy>(index: &BTreeSet<(K, EntryNumber)>, key: K) -> impl DoubleEndedIterator<Item = EntryNumber> {
    index.range((key, 0)..=(key, EntryNumber::MAX)).map(|(_, number)| *number)
}
