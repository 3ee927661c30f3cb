//! The tracker's interface for the senders of outgoing queues: which rows may be sent, and how each one ended.

use msmq::Moment;
use msmq::wire::MessageId;

use super::{Action, DeliveryTracker, RowState, TrackerEntry};
use crate::bridge::tracking::deliveries::Source;
use crate::bridge::tracking::deliveries::ledger::Change;
use crate::store::{DeliveryRecord, Position, QueueId, RowKey};

/// Whether a row may be sent. After `Pending` and `ListFirst`, [`Action::Wake`] signals when to ask again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SendPermission {
    Send,
    Discarded,
    /// The row waits for its commit or for the shared ledger, or is about to be discarded. Later rows wait too: a sequence
    /// can't go back to a skipped number.
    Pending,
    /// The row must be passed to [`DeliveryTracker::list_row`] first.
    ListFirst(Source),
}

/// Why a message left its outgoing queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SendOutcome {
    Delivered,
    DeadLetter,
    /// An operator moved or purged it, or its route keeps no dead letters.
    Removed,
}

impl DeliveryTracker {
    pub(crate) fn clearance(&mut self, row: RowKey, id: MessageId) -> SendPermission {
        let clearance = match self.entry_at(row) {
            Some(TrackerEntry { row: RowState::Listing(_), .. }) => SendPermission::Pending,
            Some(entry) if entry.is_discardable() && !self.is_consuming(entry.channel) => SendPermission::Pending,
            Some(entry) if entry.is_discardable() && entry.listed_id.is_some() => {
                SendPermission::ListFirst(entry.source())
            }
            None if self.discarded.contains_key(&row) => SendPermission::Discarded,
            None if self.storing.contains_key(&(row.0, id)) => SendPermission::Pending,
            _ => SendPermission::Send,
        };
        self.has_waiters |= matches!(clearance, SendPermission::Pending | SendPermission::ListFirst(_));
        clearance
    }

    /// Notes that a row is sent. Returns its source if a shared ledger lists it.
    pub(crate) fn on_sent(&mut self, row: RowKey) -> Option<Source> {
        let entry = self.entries.get_mut(self.by_row.get(&row)?)?;
        entry.row = RowState::Sent(row);
        entry.listed_id.map(|_| entry.source())
    }

    /// Handles the session acknowledgment of a transactional message. A "safe" route then takes the message over from the
    /// broker, so that its prefetch does not wait for the order acknowledgment. The row stays until that comes.
    pub(crate) fn on_received(&mut self, row: RowKey, now: Moment) {
        let Some(&number) = self.by_row.get(&row) else { return };
        let channel = self.entries.get(&number).and_then(|entry| self.channels.get_mut(&entry.channel?));
        if let Some(channel) = channel.filter(|it| it.options.settle_after.is_some()) {
            channel.last_received = Some(row);
            self.settle(number, now);
        }
    }

    /// Whether the failure of a row would reject a delivery that was rejected before. The bridge has its copy from then.
    pub(crate) fn would_reject_again(&self, row: RowKey) -> bool {
        let entry = self.entry_at(row).filter(|it| it.attempt.was_rejected && !it.receipts.is_empty());
        entry.and_then(|it| self.channels.get(&it.channel?)).is_some_and(|it| it.options.settle_after.is_none())
    }

    /// Forgets a queue's removed rows. Called when its sender holds no rows in memory and is about to read.
    pub(crate) fn on_read(&mut self, queue: QueueId) {
        self.discarded.retain(|row, is_removed| row.0 != queue || !*is_removed);
        self.withdrawn.retain(|row| self.discarded.contains_key(row));
    }

    /// Returns whether the tracker has withdrawn a row that something else has removed too. True only once.
    pub(crate) fn take_withdrawn(&mut self, row: RowKey) -> bool {
        self.withdrawn.remove(&row)
    }

    /// Settles the deliveries of rows whose removal has been committed.
    pub(crate) fn on_removed(&mut self, queue: QueueId, positions: &[Position], outcome: SendOutcome, now: Moment) {
        for position in positions {
            let Some(number) = self.by_row.remove(&(queue, *position)) else { continue };
            let Some(entry) = self.entries.get_mut(&number) else { continue };
            // The sender may still hold the row, for example after a final acknowledgment from before a restart.
            if !matches!(entry.row, RowState::Sent(_)) || entry.channel.is_none() {
                self.discarded.insert((queue, *position), true);
            }
            if matches!(entry.row, RowState::Unsent(_))
                && let Some(id) = entry.listed_id.take()
            {
                self.by_listed_id.remove(&id);
            }
            (entry.row, entry.outcome) = (RowState::Gone, outcome);
            let is_returned = !entry.is_settled && entry.receipts.is_empty();
            self.sources.entry(entry.source()).or_default().finished += 1;
            if outcome != SendOutcome::Delivered {
                self.set_flag(number, DeliveryRecord::UNDELIVERED);
            }
            if is_returned {
                // After a crash, a record with an id and no row looks settled.
                self.set_flag(number, DeliveryRecord::AWAITED);
                self.append_change_of(number, Change::Finished(outcome));
            }
            self.settle(number, now);
        }
        self.wake();
    }

    /// Settles a dead letter that stays in its outgoing queue because the dead-letter queue is full.
    pub(crate) fn on_dead_in_place(&mut self, row: RowKey, now: Moment) {
        let Some(&number) = self.by_row.get(&row) else { return };
        let Some(entry) = self.entries.get_mut(&number) else { return };
        entry.outcome = SendOutcome::DeadLetter;
        if entry.receipts.is_empty() {
            return self.set_flag(number, DeliveryRecord::UNDELIVERED);
        }
        // The shared ledger would let the delivery be settled without showing on disk that the row stays.
        if let Some(id) = entry.listed_id {
            self.append_change_of(number, Change::Finished(SendOutcome::DeadLetter));
            self.append_change_of(number, Change::Settled);
            self.by_listed_id.remove(&id);
            self.entries.entry(number).and_modify(|entry| entry.listed_id = None);
        }
        self.set_flag(number, DeliveryRecord::UNDELIVERED);
        self.settle(number, now);
    }

    /// Handles a damaged row. If the broker still owns the message, the delivery is requeued instead of being settled.
    pub(crate) fn on_unreadable(&mut self, row: RowKey) {
        let Some(&number) = self.by_row.get(&row) else { return };
        if let Some(entry) = self.entries.get_mut(&number).filter(|entry| !entry.is_owned()) {
            self.actions.extend(entry.receipts.drain(..).map(Action::Requeue));
            self.append_change_of(number, Change::Void);
            self.remove(number);
        }
    }

    fn entry_at(&self, row: RowKey) -> Option<&TrackerEntry> {
        self.entry(*self.by_row.get(&row)?)
    }
}
