//! The quota that all queues share, and the reserve that keeps a full queue from stopping the others.

use std::sync::atomic::{AtomicBool, Ordering};

use super::batch::{FreeSpace, StoredTotals};
use super::{Depth, QueueId, Store, StoreError};

/// The limit on the bytes in all queues.
#[derive(Debug)]
pub(super) struct StoreQuota {
    total: u64,
    has_reserve: AtomicBool,
}

impl StoreQuota {
    pub(super) const fn new(total: u64) -> Self {
        Self { total, has_reserve: AtomicBool::new(false) }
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
        if in_queue < self.total / 100 { self.total } else { self.unreserved() }
    }

    /// Checks that `bytes` fit into a store that holds `in_store`, for a queue that holds `in_queue`.
    pub(super) fn check(&self, in_store: u64, in_queue: u64, bytes: u64) -> Result<(), StoreError> {
        let quota = self.for_queue(in_queue);
        if in_store.saturating_add(bytes) > quota { Err(StoreError::Full { used: in_store, quota }) } else { Ok(()) }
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

    /// Returns the bytes that the store's quota and its volume leave for a queue, and the error that more would cause.
    pub(crate) fn room(&self, queue: QueueId) -> (u64, StoreError) {
        let shared = &self.writer.shared;
        let Depth { messages, bytes } = self.total_depth();
        let quota = shared.quota.for_queue(self.depth(queue).bytes + self.sub_queue_depth(queue).bytes);
        let in_store = (quota.saturating_sub(bytes), StoreError::Full { used: bytes, quota });
        let Some(volume) = shared.place.volume() else { return in_store };
        let content = StoredTotals { bytes, messages, history_rows: shared.record.history_rows() };
        let FreeSpace { free, reserve } = volume.with_free_pages(shared.place.allocated(), &content);
        let on_volume = (free.saturating_sub(reserve) / 2, StoreError::VolumeFull { free, reserve });
        std::cmp::min_by_key(in_store, on_volume, |(room, _)| *room)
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
}
