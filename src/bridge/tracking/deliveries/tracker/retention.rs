//! Bounds the number of entries. Time alone never proves that a broker will not redeliver, so an entry that waits for a
//! redelivery has limits of its own, which other traffic does not reach.

use std::time::Duration;

use msmq::Moment;

use super::{Action, ChannelId, DeliveryTracker, EntryNumber, RowState, TrackerEntry};
use crate::bridge::tracking::deliveries::Source;
use crate::store::DeliveryRecord;

/// How long an entry waits for a redelivery.
pub(super) const MAX_WAIT: Duration = Duration::from_hours(7 * 24);
/// The number of entries that may wait for a redelivery, and also the number of others, which are kept to recognise
/// republished messages and reused ids.
pub(super) const HISTORY: usize = 100_000;
/// A channel that is still open this long after a settlement has carried it: that exceeds any heartbeat timeout.
const SETTLEMENT_HORIZON: Duration = Duration::from_mins(5);
/// The number of entries that each route may always keep while they can be redelivered.
const MIN_SHARE: usize = 4096;
const EXPIRY_INTERVAL: Duration = Duration::from_secs(30);

impl DeliveryTracker {
    /// Handles the broker's confirmation that a channel is closed, which means that its settlements have taken effect.
    pub(crate) fn on_close_confirmed(&mut self, id: ChannelId, source: Source) {
        let Some(source) = self.sources.get_mut(&source) else { return };
        source.unconfirmed.clear();
        let own = source.entries.iter().filter_map(|number| self.entries.get(number));
        let (useful, useless): (Vec<_>, Vec<_>) = own
            .filter(|entry| entry.channel == Some(id) && entry.is_settled)
            .map(|entry| entry.record)
            .partition(|record| record.has(DeliveryRecord::HAS_ID | DeliveryRecord::NOT_UNIQUE));
        for record in useless {
            self.remove(record.number);
        }
        if let Some(last) = useful.last() {
            self.set_flag(last.number, DeliveryRecord::CONFIRMED);
        }
    }

    /// Lets the last settlements of a source's earlier channel wait for their redeliveries.
    pub(super) fn await_unconfirmed(&mut self, source: Source, prefetch: u16) {
        let unconfirmed = self.sources.get_mut(&source).map(|source| std::mem::take(&mut source.unconfirmed));
        let mut room = prefetch;
        for number in unconfirmed.unwrap_or_default().into_iter().rev() {
            if room == 0 {
                break;
            }
            let entry = self.entry(number);
            // After a restart these are in the order of their records, but a refused message was settled before its turn.
            room -= u16::from(entry.is_none_or(|entry| !entry.record.has(DeliveryRecord::UNDELIVERED)));
            if let Some(entry) = entry.filter(|entry| entry.receipts.is_empty()) {
                self.awaited.insert(entry.key());
                self.set_flag(number, DeliveryRecord::AWAITED);
            }
        }
    }

    /// Marks returned deliveries on disk before newer ones arrive. After a crash, an unmarked record without a row looks
    /// settled, and only the latest of those are awaited.
    pub(super) fn mark_returned(&mut self) {
        let returned = self.returned.iter().filter_map(|(_, number)| self.entry(*number));
        let records: Vec<_> = returned.map(|entry| entry.record).collect();
        for record in records.into_iter().filter(|record| !record.has(DeliveryRecord::SHARED)) {
            // Any other record lacks its flag only if version 0.2 has written it.
            let looks_settled = record.has(DeliveryRecord::HAS_ID) || record.has(DeliveryRecord::OWNED);
            self.set_flag(
                record.number,
                if looks_settled { DeliveryRecord::AWAITED } else { DeliveryRecord::OPEN_UNTIL_OWNED },
            );
        }
    }

    pub(super) fn expire(&mut self, now: Moment) {
        if now >= self.next_expiry {
            self.next_expiry = now + EXPIRY_INTERVAL;
            self.expire_waiting(now);
            self.sources.retain(|_, source| source.entries.len() + source.routes + source.channels > 0);
        }
        let mut from = 0;
        while self.entries.len() > HISTORY + self.returned.len() + self.awaited.len() {
            let oldest = self.entries.range(from..).find(|(_, entry)| self.is_evictable(entry, now));
            let Some((&number, _)) = oldest else { break };
            self.remove(number);
            from = number;
        }
    }

    fn expire_waiting(&mut self, now: Moment) {
        let waiting = self.returned.union(&self.awaited).filter_map(|(_, number)| self.entry(*number));
        let mut waiting: Vec<_> =
            waiting.filter(|it| is_finished(it)).map(|it| (it.changed_at, it.record.number)).collect();
        let is_overdue = |(since, _): &&(Moment, EntryNumber)| *since + MAX_WAIT <= now;
        let count = waiting.iter().filter(is_overdue).count().max(waiting.len().saturating_sub(HISTORY));
        if count > 0 {
            waiting.sort_unstable();
            waiting.into_iter().take(count).for_each(|(_, number)| self.remove(number));
            self.actions.push_back(Action::ReportExpired(count));
        }
    }

    /// A busy route must not evict the last entries of another one, whose channel may just be failing.
    fn is_evictable(&self, entry: &TrackerEntry, now: Moment) -> bool {
        let is_needed = self.sources.get(&entry.source()).is_some_and(|source| {
            let horizon = if source.channels > 0 { SETTLEMENT_HORIZON } else { MAX_WAIT };
            source.entries.len() <= MIN_SHARE.max(2 * usize::from(source.prefetch))
                && now < entry.changed_at.max(source.changed_at) + horizon
        });
        is_finished(entry)
            && !is_needed
            && !self.returned.contains(&entry.key())
            && !self.awaited.contains(&entry.key())
    }
}

/// Whether an entry is kept only to detect duplicates.
fn is_finished(entry: &TrackerEntry) -> bool {
    entry.receipts.is_empty() && (matches!(entry.row, RowState::Gone | RowState::Elsewhere) || entry.is_owned())
}
