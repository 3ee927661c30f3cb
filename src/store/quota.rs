//! The quota that all queues share, and the reserve that keeps a full queue from stopping the others.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::batch::StoredTotals;
use super::depth::QueueLedger;
use super::{Depth, NewMessage, QueueId, Store, StoreError};

/// The limit on the bytes in all queues.
#[derive(Debug)]
pub(super) struct StoreQuota {
    total: u64,
    has_reserve: AtomicBool,
    /// How far long outgoing queues alone reach into the reserve or beyond it. Short queues still get all of it.
    excess: AtomicU64,
}

impl StoreQuota {
    pub(super) const fn new(total: u64) -> Self {
        Self { total, has_reserve: AtomicBool::new(false), excess: AtomicU64::new(0) }
    }

    /// Returns the quota without its reserve.
    pub(super) fn unreserved(&self) -> u64 {
        if self.has_reserve.load(Ordering::Relaxed) { self.total - self.total / 10 } else { self.total }
    }

    /// Returns how far moves may fill a queue with this quota of its own.
    pub(super) fn limit_move(&self, quota: u64) -> u64 {
        if self.has_reserve.load(Ordering::Relaxed) { quota.min(self.unreserved()) } else { quota }
    }

    fn for_queue(&self, in_queue: u64) -> u64 {
        if in_queue >= self.total / 100 {
            return self.unreserved();
        }
        let excess = if self.has_reserve.load(Ordering::Relaxed) { self.excess.load(Ordering::Relaxed) } else { 0 };
        self.total + excess
    }

    pub(super) fn on_commit(&self, ledger: &QueueLedger) {
        let mark = self.total - self.total / 10;
        let outgoing = if ledger.bytes() > mark { ledger.outgoing_bytes(self.total / 100) } else { 0 };
        self.excess.store(outgoing.saturating_sub(mark), Ordering::Relaxed);
    }

    /// Checks that an outgoing queue is below its own quota and below the store's.
    pub(super) fn check_high_water(&self, in_store: u64, used: u64, quota: u64) -> Result<(), StoreError> {
        if used >= quota { Err(StoreError::QueueFull { used, quota }) } else { self.check(in_store, used, 1) }
    }

    /// Checks that `bytes` fit into a store that holds `in_store`, for a queue that holds `in_queue`.
    pub(super) fn check(&self, in_store: u64, in_queue: u64, bytes: u64) -> Result<(), StoreError> {
        let limit = self.for_queue(in_queue);
        if in_store.saturating_add(bytes) > limit {
            return Err(StoreError::Full { used: in_store, quota: limit.min(self.total) });
        }
        Ok(())
    }
}

impl Store {
    /// Reserves the last tenth of the quota for queues that hold less than a hundredth of it.
    pub(crate) fn reserve_for_short_queues(&self) {
        self.writer.shared.quota.has_reserve.store(true, Ordering::Relaxed);
    }

    /// Returns the limit on the bytes in all queues.
    pub(crate) fn quota(&self) -> u64 {
        self.writer.shared.quota.total
    }

    /// Returns the most bytes that a single queue can reach.
    pub(crate) fn max_queue_bytes(&self) -> u64 {
        self.writer.shared.quota.unreserved()
    }

    /// Checks that an outgoing queue, together with `counts_too`, is below `quota` and below the store's quota.
    pub(crate) fn check_high_water(
        &self,
        queue: QueueId,
        counts_too: Option<QueueId>,
        quota: u64,
    ) -> Result<(), StoreError> {
        let used = self.depth(queue).bytes + counts_too.map_or(0, |other| self.depth(other).bytes);
        self.writer.shared.quota.check_high_water(self.total_depth().bytes, used, quota)
    }

    /// Checks that the volume has room for `bytes` more, besides its reserve.
    pub(crate) fn check_volume(&self, bytes: u64) -> Result<(), StoreError> {
        let shared = &self.writer.shared;
        let Some(volume) = shared.place.volume() else { return Ok(()) };
        let Depth { messages, bytes: stored } = self.total_depth();
        let content = StoredTotals { bytes: stored, messages, history_rows: shared.record.history_rows() };
        volume.with_free_pages(shared.place.allocated(), &content).has_room(bytes)
    }

    /// Checks that [`Store::keep_rejected`] has room for a row.
    pub(crate) fn check_room(&self, row: &NewMessage) -> Result<(), StoreError> {
        let (used, bytes, quota) = (self.depth(row.queue).bytes, row.frame.len() as u64, row.queue_quota);
        if used + bytes > quota { Err(StoreError::QueueFull { used, quota }) } else { self.check_volume(bytes) }
    }

    /// Checks that the store's quota has room for `bytes` more in this queue.
    pub(crate) fn check_quota(&self, queue: QueueId, bytes: u64) -> Result<(), StoreError> {
        let in_queue = self.depth(queue).bytes + self.sub_queue_depth(queue).bytes;
        self.writer.shared.quota.check(self.total_depth().bytes, in_queue, bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_short_queues_use_the_reserve() {
        let quota = StoreQuota::new(1000);
        assert_eq!(quota.check(990, 990, 10), Ok(()));
        quota.has_reserve.store(true, Ordering::Relaxed);
        assert_eq!(quota.check(890, 890, 10), Ok(()));
        assert_eq!(quota.check(900, 10, 1), Err(StoreError::Full { used: 900, quota: 900 }));
        assert_eq!(quota.check(900, 9, 100), Ok(()));
        assert_eq!(quota.check(900, 0, 101), Err(StoreError::Full { used: 900, quota: 1000 }));
    }

    #[test]
    fn outgoing_queues_that_exceed_the_quota_leave_the_reserve_to_short_queues() {
        let quota = StoreQuota::new(1000);
        quota.has_reserve.store(true, Ordering::Relaxed);
        quota.excess.store(500, Ordering::Relaxed);
        assert_eq!(quota.check_high_water(1400, 1400, u64::MAX), Err(StoreError::Full { used: 1400, quota: 900 }));
        assert_eq!(quota.check(1400, 0, 100), Ok(()));
        assert_eq!(quota.check(1400, 0, 101), Err(StoreError::Full { used: 1400, quota: 1000 }));
    }
}
