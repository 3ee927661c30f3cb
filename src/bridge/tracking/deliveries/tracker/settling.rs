//! Settles deliveries in a way that lets the tracker recognise them if the settlement is lost.
//!
//! A redelivery without an id looks like an equal message that was in transit. But messages in transit come behind all that
//! were received, so one certain redelivery proves that those before it are redeliveries too. The last open delivery is
//! therefore withheld until a round trip shows that the earlier settlements have reached the broker. That leaves one
//! message in doubt when a connection fails, instead of a whole prefetch window.

use msmq::Moment;

use super::{Action, Channel, ChannelId, DeliveryTracker, EntryNumber, SendOutcome};
use crate::bridge::tracking::deliveries::ledger::Change;
use crate::store::DeliveryRecord;

const UNDELIVERED: &str = "it expired or was refused on its way to the MSMQ queue; see the log of mqbridge";

/// Whether deliveries without an id were settled since a channel's last round trip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RoundTrip {
    NotNeeded,
    Needed,
    Started,
}

/// When a channel's settlements do not reach the broker. To the tracker they are then like those in transit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SettlementHold {
    Never,
    /// From [`DeliveryTracker::on_full`] on.
    AtQuota,
    Now,
}

impl Channel {
    /// A round trip is needless while an open delivery can serve as the proof.
    fn is_round_trip_due(&self) -> bool {
        self.round_trip == RoundTrip::Needed
            && self.held.is_none()
            && self.settling.is_empty()
            && (self.withheld.is_some() || self.open.is_empty())
    }
}

impl DeliveryTracker {
    pub(crate) fn hold_settlements(&mut self, id: ChannelId, hold: SettlementHold) {
        let Some(channel) = self.channels.get_mut(&id) else { return };
        channel.hold = hold;
        if hold == SettlementHold::Now {
            channel.held.get_or_insert_default();
        } else if let Some(held) = channel.held.take() {
            self.actions.extend(held.into_iter().chain([Action::WakeConsumer(id)]));
        }
    }

    /// Notes that a channel's message has filled its queue. The consumer pauses when it learns that, and each settlement
    /// until then would bring a further delivery.
    pub(crate) fn on_full(&mut self, id: ChannelId) {
        if self.channels.get(&id).is_some_and(|channel| channel.hold == SettlementHold::AtQuota) {
            self.hold_settlements(id, SettlementHold::Now);
        }
    }

    /// Whether the consumer has to make a round trip now, and then call [`Self::on_round_trip`].
    pub(crate) fn begin_round_trip(&mut self, id: ChannelId) -> bool {
        let channel = self.channels.get_mut(&id).filter(|channel| channel.is_round_trip_due());
        channel.map(|channel| channel.round_trip = RoundTrip::Started).is_some()
    }

    pub(crate) fn on_round_trip(&mut self, id: ChannelId, now: Moment) {
        if let Some(channel) = self.channels.get_mut(&id).filter(|channel| channel.round_trip == RoundTrip::Started) {
            channel.round_trip = RoundTrip::NotNeeded;
            self.release_withheld(id, now);
        }
    }

    pub(super) fn release_withheld(&mut self, id: ChannelId, now: Moment) {
        if let Some(number) = self.channels.get(&id).and_then(|channel| channel.withheld) {
            self.settle(number, now);
        }
    }

    /// Begins to settle an open delivery. Its message is gone, or is from now on the bridge's responsibility.
    pub(super) fn settle(&mut self, number: EntryNumber, now: Moment) {
        let Some(entry) = self.entries.get(&number) else { return };
        let Some((id, channel)) = entry.channel.and_then(|id| Some((id, self.channels.get_mut(&id)?))) else { return };
        if !channel.open.contains_key(&entry.order) || channel.settling.contains(&number) {
            return;
        }
        let has_row = entry.row.key().is_some();
        if !entry.has_id() && channel.options.has_round_trips {
            // A later delivery can serve as the proof if its record is on disk, and stays there when the channel ends.
            let mut later = channel.open.range(entry.order + 1..).map(|(_, next)| next);
            let next = later.find(|next| !channel.settling.contains(next)).and_then(|next| self.entries.get(next));
            let is_last = next.is_none_or(|next| !next.row.is_recorded() || next.is_discardable());
            let other = channel.withheld.filter(|withheld| *withheld != number);
            let is_latest =
                other.and_then(|other| self.entries.get(&other)).is_none_or(|other| other.order < entry.order);
            if is_last && is_latest && !entry.is_settled && channel.round_trip != RoundTrip::NotNeeded {
                channel.withheld = Some(number);
                self.actions.push_back(Action::WakeConsumer(id));
                // A later sequence waits for this outcome, and a pause at a quota waits for that sequence.
                self.append_change_of(number, Change::Finished(entry.outcome));
                // This delivery is now the proof for the one that was withheld.
                if let Some(other) = other {
                    self.settle(other, now);
                }
                return;
            }
            channel.round_trip = RoundTrip::Needed;
        }
        channel.withheld.take_if(|withheld| *withheld == number);
        channel.settling.insert(number);
        if let Some(listed_id) = entry.listed_id.filter(|_| channel.options.is_shared) {
            let changes = [Change::Finished(entry.outcome), Change::Settled].map(|change| (listed_id, change));
            self.append_changes(id, changes);
        } else if !entry.is_owned() && (has_row || entry.record.has(DeliveryRecord::OPEN_UNTIL_OWNED)) {
            self.set_flag(number, DeliveryRecord::OWNED);
        } else {
            self.end_settling(number, now);
        }
    }

    /// Sends the settlement that [`Self::settle`] has begun.
    pub(super) fn end_settling(&mut self, number: EntryNumber, now: Moment) {
        let Some(entry) = self.entries.get_mut(&number) else { return };
        let Some((id, channel)) = entry.channel.and_then(|id| Some((id, self.channels.get_mut(&id)?))) else { return };
        if !channel.settling.remove(&number) {
            return;
        }
        channel.open.remove(&entry.order);
        channel.progress_at = now;
        let is_first = !entry.is_settled;
        (entry.is_settled, entry.changed_at) = (true, now);
        if let Some(listed_id) = entry.listed_id.take() {
            self.by_listed_id.remove(&listed_id);
        }
        // With "confirmed" the disk may be lost, so a local dead letter is not enough.
        let rejects = entry.outcome == SendOutcome::DeadLetter && channel.options.settle_after.is_none();
        let action =
            |receipt| if rejects { Action::Reject(receipt, UNDELIVERED.to_owned()) } else { Action::Accept(receipt) };
        let settlements = std::mem::take(&mut entry.receipts).into_iter().map(action);
        match &mut channel.held {
            Some(held) => held.extend(settlements),
            None => self.actions.extend(settlements),
        }
        if channel.is_round_trip_due() {
            self.actions.push_back(Action::WakeConsumer(id));
        }
        let source = self.sources.entry(channel.options.source).or_default();
        source.finished += u64::from(is_first);
        source.unconfirmed.push_back(number);
        if source.unconfirmed.len() > source.prefetch.into() {
            source.unconfirmed.pop_front();
        }
        self.wake();
    }
}
