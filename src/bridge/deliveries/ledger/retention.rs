//! Forgets entries that can no longer be redelivered, and bounds the number of the others.

use std::time::Duration;

use super::{ChannelId, DeliveryLedger, EntryNumber, LedgerEntry, RowState};
use crate::mqqb::Moment;
use crate::store::DeliveryRecord;

/// A connected broker redelivers within this time. It exceeds the heartbeat timeout of a half-open connection.
pub(super) const REDELIVERY_HORIZON: Duration = Duration::from_mins(5);
/// The number of entries kept to recognise republished messages and reused ids.
pub(super) const HISTORY: usize = 100_000;
/// The number of entries that each route may always keep while they can be redelivered.
const MIN_SHARE: usize = 4096;
const EXPIRY_INTERVAL: Duration = Duration::from_secs(30);

impl DeliveryLedger {
    /// Handles the broker's confirmation that a channel is closed, which means that its settlements have taken effect.
    pub(crate) fn on_close_confirmed(&mut self, id: ChannelId) {
        let is_useful = |entry: &LedgerEntry| entry.record.has(DeliveryRecord::HAS_ID | DeliveryRecord::NOT_UNIQUE);
        self.remove_if(|_, entry| entry.channel == Some(id) && entry.is_settled && !is_useful(entry));
    }

    pub(super) fn expire(&mut self, now: Moment) {
        if now >= self.next_expiry {
            self.next_expiry = now + EXPIRY_INTERVAL;
            self.remove_if(|ledger, entry| {
                let is_history = is_finished(entry) && entry.record.has(DeliveryRecord::HAS_ID);
                let is_unused =
                    is_finished(entry) || matches!(entry.row, RowState::Recovered(_)) && entry.receipts.is_empty();
                is_unused && !is_history && !ledger.may_be_redelivered(entry, now)
            });
            self.sources.retain(|_, source| source.entries + source.routes + source.channels > 0);
        }
        let mut from = 0;
        while self.entries.len() > HISTORY {
            let oldest = self.entries.range(from..).find(|(_, entry)| self.is_evictable(entry, now));
            let Some((&number, _)) = oldest else { break };
            self.remove(number);
            from = number;
        }
    }

    /// A busy route must not evict the entries of one that is waiting for its broker.
    fn is_evictable(&self, entry: &LedgerEntry, now: Moment) -> bool {
        let source = self.sources.get(&entry.record.source);
        let exceeds_share = source.is_none_or(|it| it.entries > MIN_SHARE.max(2 * usize::from(it.prefetch)));
        is_finished(entry) && (exceeds_share && entry.is_settled || !self.may_be_redelivered(entry, now))
    }

    fn may_be_redelivered(&self, entry: &LedgerEntry, now: Moment) -> bool {
        self.sources.get(&entry.record.source).is_some_and(|source| {
            let is_disconnected = source.routes > 0 && source.channels == 0;
            is_disconnected || now < entry.changed_at.max(source.changed_at) + REDELIVERY_HORIZON
        })
    }

    fn remove_if(&mut self, condition: impl Fn(&Self, &LedgerEntry) -> bool) {
        let found = self.entries.values().filter(|entry| condition(self, entry));
        for number in found.map(|entry| entry.record.number).collect::<Vec<EntryNumber>>() {
            self.remove_overdue(number);
        }
    }
}

/// Whether an entry is kept only to detect duplicates.
fn is_finished(entry: &LedgerEntry) -> bool {
    entry.receipts.is_empty() && (entry.row == RowState::Gone || entry.is_owned())
}
