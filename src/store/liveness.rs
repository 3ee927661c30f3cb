//! Liveness check of the store's writer thread, and the means to stay responsive while the disk hangs.

use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::mpsc;
use std::sync::mpsc::RecvTimeoutError;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use tokio::runtime::{Handle, RuntimeFlavor};

use super::{Depth, QueueId, Store, StoreError};

const REPORT_READ_TIMEOUT: Duration = Duration::from_secs(2);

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

    /// Returns the depth of each queue, and the age in seconds of its first message if the disk answers in time.
    pub(crate) fn backlogs(&self, queues: impl Iterator<Item = QueueId>, now: u64) -> Vec<(Depth, Option<u64>)> {
        let from_memory = |id| {
            let queue = self.writer.shared.queues.by_id_or_empty(id);
            (id, queue.depth(), queue.known_oldest())
        };
        let queues: Vec<_> = queues.map(from_memory).collect();
        let unknown = queues.iter().filter(|(_, depth, known)| depth.messages > 0 && known.is_none());
        let reads = unknown.map(|&(queue, ..)| move |store: &Self| store.oldest(queue)).collect();
        let mut arrivals = self.read_all_for_report(reads).into_iter();
        let mut next_age = || match arrivals.next()? {
            Ok(came) => Some(now.saturating_sub(came?)),
            Err(StoreError::Closed) => None,
            Err(error) => {
                tracing::debug!(event = "queue_unreadable", reason = %error, "cannot read the head of a queue");
                None
            }
        };
        let with_age = |(_, depth, known): (_, Depth, Option<u64>)| match known {
            _ if depth.messages == 0 => (depth, None),
            Some(came) => (depth, Some(now.saturating_sub(came))),
            None => (depth, next_age()),
        };
        queues.into_iter().map(with_age).collect()
    }

    /// Returns the number of read transactions so far, by which tests measure work.
    #[doc(hidden)]
    pub fn read_transactions(&self) -> u64 {
        self.writer.shared.reads.load(Ordering::Relaxed)
    }

    /// Runs a read that only adds detail to a report, and returns `None` if the disk does not answer in time.
    ///
    /// Even a cached page is not safe to read: redb holds the readers' lock while it syncs a file that has grown.
    pub(crate) fn read_for_report<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> Option<T> {
        self.read_all_for_report(vec![read]).pop()
    }

    /// Returns the results up to the first read that is late. The reads share a thread, because a busy machine can take
    /// a tenth of a second to run a new one.
    pub(crate) fn read_all_for_report<T: Send + 'static>(
        &self,
        reads: Vec<impl FnOnce(&Self) -> T + Send + 'static>,
    ) -> Vec<T> {
        let overdue = || self.writer.shared.overdue_read.lock();
        let mut results = Vec::new();
        if reads.is_empty() || !overdue().as_ref().is_none_or(JoinHandle::is_finished) {
            return results;
        }
        let store = self.clone();
        let (sender, receiver) = mpsc::channel();
        let read_all = move || {
            let _ = reads.into_iter().try_for_each(|read| sender.send(read(&store)));
            // The caller's handle must stay the last one, as dropping that closes the store.
            drop(store);
            drop(sender);
        };
        let Ok(reader) = thread::Builder::new().name("store-report".to_owned()).spawn(read_all) else { return results };
        let end = wait_for_disk(|| {
            loop {
                match receiver.recv_timeout(REPORT_READ_TIMEOUT) {
                    Ok(result) => results.push(result),
                    Err(end) => break end,
                }
            }
        });
        if end == RecvTimeoutError::Timeout {
            *overdue() = Some(reader);
        }
        results
    }
}

/// Runs `wait` without occupying one of the runtime's workers, which must be free to report a hung disk.
pub(super) fn wait_for_disk<T>(wait: impl FnOnce() -> T) -> T {
    let has_workers = Handle::try_current().is_ok_and(|it| it.runtime_flavor() == RuntimeFlavor::MultiThread);
    if has_workers { tokio::task::block_in_place(wait) } else { wait() }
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
    use crate::store::StoreOptions;

    #[test]
    fn the_reads_of_a_report_share_a_thread_and_end_at_the_first_late_one() {
        let folder = tempfile::tempdir().unwrap();
        let options = StoreOptions { quota: 1 << 20, history_lifetime: Duration::from_mins(1), history_rows: 10 };
        let store = Store::open(&folder.path().join("store.redb"), options).unwrap();
        let (_answer, disk) = mpsc::channel::<()>();
        let read = |disk: Option<mpsc::Receiver<()>>| {
            move |_: &Store| {
                let _ = disk.map(|disk| disk.recv());
                thread::current().id()
            }
        };
        let threads = store.read_all_for_report([None, None, Some(disk), None].map(read).into());
        assert!(matches!(threads[..], [first, second] if first == second), "{threads:?}");
        assert_eq!(store.read_for_report(|_| ()), None, "a hung disk takes only one thread");
    }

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
