//! Store health: usage, quota, free space on the volume, and whether writes succeed.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;

use super::Store;

/// Snapshot of the store's usage and health.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoreCondition {
    /// Bytes of the messages in all queues.
    pub used: u64,
    /// [`StoreOptions::quota`](super::StoreOptions::quota).
    pub quota: u64,
    /// Disk space allocated to the file, in bytes; it never shrinks. 0 if the store is not backed by a file.
    pub file: u64,
    /// Space on the file's volume; `None` if unknown.
    pub volume: Option<VolumeSpace>,
    /// Commits since the store was opened.
    pub commits: u64,
    /// Failed writes since the store was opened.
    pub failures: u64,
    /// Whether the file is still at its path and the last write succeeded.
    pub is_writable: bool,
}

/// Size and free space of a volume, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VolumeSpace {
    /// Total size.
    pub size: u64,
    /// Space available to this process, including the space held in `store.spare`.
    pub free: u64,
    /// Free space reserved for removals. New messages are refused when only this much is left.
    pub reserve: u64,
}

/// Commit and failure counters that the writer updates.
#[derive(Debug, Default)]
pub(super) struct WriteCounters {
    commits: AtomicU64,
    failures: AtomicU64,
    is_failing: AtomicBool,
    /// See [`StoredTotals`](super::batch::StoredTotals).
    history_rows: AtomicU64,
}

impl WriteCounters {
    pub(super) fn history_rows(&self) -> u64 {
        self.history_rows.load(Ordering::Relaxed)
    }

    pub(super) fn committed(&self, history_rows: u64) {
        self.history_rows.store(history_rows, Ordering::Relaxed);
        self.commits.fetch_add(1, Ordering::Relaxed);
        self.is_failing.store(false, Ordering::Relaxed);
    }

    /// Records a failed batch.
    pub(super) fn failed(&self) {
        self.failures.fetch_add(1, Ordering::Relaxed);
        self.is_failing();
    }

    /// Clears the failure flag once the database opens again after it had failed to.
    pub(super) fn reopened(&self) {
        self.is_failing.store(false, Ordering::Relaxed);
    }

    /// Sets the failure flag. Used when a batch's messages failed, even if its other requests succeeded on retry.
    pub(super) fn is_failing(&self) {
        self.is_failing.store(true, Ordering::Relaxed);
    }
}

impl Store {
    /// Returns the store's usage and health. Queries the file system.
    pub fn condition(&self) -> StoreCondition {
        let shared = &self.writer.shared;
        StoreCondition {
            used: shared.queues.depth().bytes,
            quota: self.quota(),
            file: shared.place.allocated(),
            volume: shared.place.space(),
            commits: self.commits(),
            failures: shared.record.failures.load(Ordering::Relaxed),
            is_writable: !self.has_failed_write() && self.look_for_file().is_ok(),
        }
    }

    /// Returns whether the last write has failed.
    pub(crate) fn has_failed_write(&self) -> bool {
        self.writer.shared.record.is_failing.load(Ordering::Relaxed)
    }

    /// Returns the number of commits since the store was opened.
    pub fn commits(&self) -> u64 {
        self.writer.shared.record.commits.load(Ordering::Relaxed)
    }

    /// Returns whether the writer thread has exited although the store is open. Only a bug can cause this; nothing is
    /// written afterwards.
    pub fn has_lost_its_writer(&self) -> bool {
        let handle = self.writer.handle.lock();
        handle.as_ref().is_some_and(JoinHandle::is_finished) && !self.writer.shared.closed.load(Ordering::Acquire)
    }

    /// Simulates an unexpected exit of the writer thread.
    #[cfg(test)]
    pub(crate) fn lose_its_writer(&self) {
        let ended = std::thread::spawn(|| {});
        while !ended.is_finished() {
            std::thread::yield_now();
        }
        *self.writer.handle.lock() = Some(ended);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;
    use std::{fs, thread};

    use super::super::StoreOptions;
    use super::super::engine_errors::DatabaseFailure;
    use super::*;

    fn eventually(what: &str, is_so: impl Fn() -> bool) {
        let comes = (0..12_000).any(|_| {
            thread::sleep(Duration::from_millis(10));
            is_so()
        });
        assert!(comes, "not in 120 s: {what}");
    }

    /// A failed reopen (for example after a read error) makes the store report itself unwritable, even with no write
    /// pending.
    #[test]
    fn a_failed_reopen_is_reported_before_the_next_write() {
        let directory = tempfile::tempdir().unwrap();
        let (file, elsewhere) = (directory.path().join("store.redb"), directory.path().join("elsewhere"));
        let options = StoreOptions { quota: 1 << 30, history_lifetime: Duration::from_mins(30), history_rows: 1000 };
        let store = Store::open(&file, options).unwrap();
        let before = store.condition();
        assert!(before.is_writable && before.failures == 0, "{before:?}");
        fs::rename(&file, &elsewhere).unwrap();
        store.writer.shared.request_reopening(&DatabaseFailure::new("a read error"));
        eventually("it has failed", || store.condition().failures > 0);
        assert!(!store.condition().is_writable);
        fs::rename(&elsewhere, &file).unwrap();
        eventually("it can write again", || store.condition().is_writable);
    }
}
