//! Liveness check of the store's writer thread.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use super::Store;

/// Liveness sample of the writer thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriterLiveness {
    /// Counts loop iterations and completed disk operations. It increases between samples unless the thread is stuck or
    /// waiting for the disk.
    pub turns: u64,
    /// Whether the thread is waiting for disk I/O, which has no time limit.
    pub is_at_disk: bool,
}

impl Store {
    /// Samples the writer thread's progress and wakes it, so that the next sample shows whether it is alive. Does not
    /// block.
    pub fn pulse(&self) -> WriterLiveness {
        let shared = &self.writer.shared;
        if shared.closed.load(Ordering::Acquire) {
            // A closed store is not stuck, so report progress.
            shared.beat.turn();
        }
        let pulse = shared.beat.read();
        // Wake an idle writer so that its counter advances.
        shared.line.nudge();
        pulse
    }

    /// Returns a number for the disk operation that the writer is in, if it is in one.
    pub(crate) fn disk_operation(&self) -> Option<u64> {
        let WriterLiveness { turns, is_at_disk } = self.writer.shared.beat.read();
        is_at_disk.then_some(turns)
    }
}

/// Progress counters that the writer thread updates for the liveness check.
#[derive(Debug, Default)]
pub(super) struct WriterHeartbeat {
    turns: AtomicU64,
    /// Nesting depth of disk operations in progress; 0 if there are none.
    at_disk: AtomicU32,
}

impl WriterHeartbeat {
    /// Records progress: a loop iteration or a completed disk operation.
    pub(super) fn turn(&self) {
        self.turns.fetch_add(1, Ordering::Relaxed);
    }

    /// Marks the thread as waiting for the disk until the returned guard is dropped.
    pub(super) fn at_disk(&self) -> DiskWaitGuard<'_> {
        self.at_disk.fetch_add(1, Ordering::Relaxed);
        DiskWaitGuard(self)
    }

    fn read(&self) -> WriterLiveness {
        // Load in this order: a caller that sees the disk operation finished also sees the counter increment.
        let is_at_disk = self.at_disk.load(Ordering::Acquire) > 0;
        WriterLiveness { turns: self.turns.load(Ordering::Relaxed), is_at_disk }
    }
}

pub(super) struct DiskWaitGuard<'a>(&'a WriterHeartbeat);

impl Drop for DiskWaitGuard<'_> {
    fn drop(&mut self) {
        // Finishing a disk operation counts as progress, however long it took.
        self.0.turn();
        self.0.at_disk.fetch_sub(1, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A completed disk operation counts as progress between two samples.
    #[test]
    fn completed_disk_io_counts_as_progress() {
        let beat = WriterHeartbeat::default();
        let at_disk = beat.at_disk();
        let before = beat.read();
        assert!(before.is_at_disk);
        drop(at_disk);
        let after = beat.read();
        assert!(!after.is_at_disk && after.turns > before.turns, "{before:?} {after:?}");
    }
}
