//! The ledger's interface for the senders of outgoing queues: which rows may be sent, and how each one ended.

use std::time::Duration;

use super::{Action, DeliveryLedger, LedgerEntry, RowState};
use crate::mqqb::Moment;
use crate::mqqb::wire::MessageId;
use crate::store::{DeliveryRecord, Position, QueueId, RowKey};

/// How long a suspended row may delay other messages.
pub(super) const REDELIVERY_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether a row may be sent. After `Pending` and `Suspended`, [`Action::Wake`] signals when to ask again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SendPermission {
    Send,
    Discarded,
    /// The row's commit has not been reported yet, or the row is about to be discarded.
    Pending,
    /// The row waits for its redelivery. Later rows wait too: a sequence can't go back to a skipped number.
    Suspended,
}

/// Why a message left its outgoing queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SendOutcome {
    Delivered,
    DeadLetter,
    /// An operator moved or purged it, or its route keeps no dead letters.
    Removed,
}

impl DeliveryLedger {
    pub(crate) fn clearance(&mut self, row: RowKey, id: MessageId) -> SendPermission {
        let clearance = match self.entry_at(row) {
            Some(entry) if self.is_suspended(entry) => SendPermission::Suspended,
            Some(entry) if entry.is_discardable() && !self.is_consuming(entry.channel) => SendPermission::Pending,
            None if self.discarded.contains_key(&row) => SendPermission::Discarded,
            None if self.storing.contains_key(&(row.0, id)) => SendPermission::Pending,
            _ => SendPermission::Send,
        };
        self.has_waiters |= matches!(clearance, SendPermission::Pending | SendPermission::Suspended);
        clearance
    }

    /// Whether the suspended rows of a queue with `depth` messages delay others, behind them or for lack of space.
    pub(crate) fn delays_others(&self, queue: QueueId, depth: u64) -> bool {
        let returned = self.returned.iter().filter_map(|(_, number)| self.entries.get(number));
        let is_here =
            |entry: &&LedgerEntry| entry.row.key().is_some_and(|row| row.0 == queue) && self.is_suspended(entry);
        let discarded = self.discarded.iter().filter(|(row, is_removed)| row.0 == queue && !**is_removed);
        self.full_queues.contains(&queue) || depth > (returned.filter(is_here).count() + discarded.count()) as u64
    }

    /// Ends the suspension of a row that delays others, if its redelivery is overdue.
    pub(crate) fn end_suspension(&mut self, row: RowKey, session_opened: Moment, now: Moment) {
        let Some(entry) = self.entry_at(row).filter(|entry| entry.receipts.is_empty()) else { return };
        let Some(source) = self.sources.get(&entry.record.source) else { return };
        // A "confirmed" route starts to consume only after a session has opened.
        let since = if source.channels > 0 { source.changed_at } else { source.changed_at.max(session_opened) };
        if now < since + REDELIVERY_TIMEOUT {
            return;
        }
        if source.channels > 0 {
            // The broker is connected but has not redelivered, so another consumer has the message.
            self.remove_overdue(entry.record.number);
        } else {
            self.on_sent(row);
        }
    }

    /// Ends the suspension of a source's restored rows: their deliveries may have been settled after the copy was made.
    pub(super) fn resume_restored_rows(&mut self, source: u64) {
        let returned = self.returned.iter().filter_map(|(_, number)| self.entries.get(number));
        let restored = returned.filter(|entry| entry.record.source == source).filter_map(|entry| match entry.row {
            RowState::Recovered(row) if row.1.arrival() < self.restored_below => Some(row),
            _ => None,
        });
        for row in restored.collect::<Vec<_>>() {
            self.on_sent(row);
            self.wake();
        }
    }

    pub(crate) fn on_sent(&mut self, row: RowKey) {
        if let Some(entry) = self.by_row.get(&row).and_then(|number| self.entries.get_mut(number)) {
            entry.row = RowState::Sent(row);
        }
    }

    /// Forgets a queue's removed rows. Called when its sender holds no rows in memory and is about to read.
    pub(crate) fn on_read(&mut self, queue: QueueId) {
        self.discarded.retain(|row, is_removed| row.0 != queue || !*is_removed);
        self.withdrawn.retain(|row| self.discarded.contains_key(row));
    }

    /// Returns whether the ledger has withdrawn a row that something else has removed too. True only once.
    pub(crate) fn take_withdrawn(&mut self, row: RowKey) -> bool {
        self.withdrawn.remove(&row)
    }

    /// Settles the deliveries of rows whose removal has been committed.
    pub(crate) fn on_removed(&mut self, queue: QueueId, positions: &[Position], outcome: SendOutcome, now: Moment) {
        for position in positions {
            let Some(number) = self.by_row.remove(&(queue, *position)) else { continue };
            let Some(entry) = self.entries.get_mut(&number) else { continue };
            if !matches!(entry.row, RowState::Sent(_)) {
                // The sender may still hold the row, for example after a final acknowledgment from before a restart.
                self.discarded.insert((queue, *position), true);
            }
            (entry.row, entry.outcome) = (RowState::Gone, outcome);
            if outcome != SendOutcome::Delivered {
                self.set_flag(number, DeliveryRecord::UNDELIVERED);
            }
            self.settle(number, now);
        }
        self.wake();
    }

    /// Settles a dead letter that stays in its outgoing queue because the dead-letter queue is full.
    pub(crate) fn on_dead_in_place(&mut self, row: RowKey) {
        let Some(&number) = self.by_row.get(&row) else { return };
        self.entries.entry(number).and_modify(|entry| entry.outcome = SendOutcome::DeadLetter);
        self.set_flag(number, DeliveryRecord::UNDELIVERED);
        self.take_ownership(number);
    }

    /// Handles a damaged row. If the broker still owns the message, the delivery is requeued instead of being settled.
    pub(crate) fn on_unreadable(&mut self, row: RowKey) {
        let Some(&number) = self.by_row.get(&row) else { return };
        if let Some(entry) = self.entries.get_mut(&number).filter(|entry| !entry.is_owned()) {
            self.actions.extend(entry.receipts.drain(..).map(Action::Requeue));
            self.remove(number);
        }
    }

    fn is_suspended(&self, entry: &LedgerEntry) -> bool {
        matches!(entry.row, RowState::Recovered(_)) && !entry.is_owned() && !self.is_consuming(entry.channel)
    }

    fn entry_at(&self, row: RowKey) -> Option<&LedgerEntry> {
        self.entries.get(self.by_row.get(&row)?)
    }
}
