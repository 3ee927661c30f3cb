use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use tokio::sync::{Mutex, OwnedMutexGuard, watch};

use crate::store::{Position, QueueId};

/// The lock on the reading end of a route's queue or an outgoing queue. The forwarder or sender holds it while messages
/// are in flight. An operator who moves or purges messages gets it once all of them are settled and removed, so that no
/// confirmed message is moved and no moved message is sent. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct ReaderLock {
    published: Arc<Mutex<UnconfirmedPositions>>,
    requesters: watch::Sender<usize>,
}

/// Messages that were published but neither confirmed nor returned. They are marked as redelivered when published
/// again.
pub(crate) type UnconfirmedPositions = HashSet<Position>;

/// An operator's guard on a queue's reader lock.
pub(crate) struct OperatorLockGuard {
    pub(crate) published: OwnedMutexGuard<UnconfirmedPositions>,
    _asks: LockRequest,
}

/// Counts an operator as waiting for or holding the lock, until dropped.
struct LockRequest(watch::Sender<usize>);

impl ReaderLock {
    pub(crate) fn new() -> Self {
        Self { published: Arc::default(), requesters: watch::Sender::new(0) }
    }

    /// Acquires the lock for a forwarder or sender, in FIFO order. Cancel safe.
    pub(crate) async fn enter(&self) -> OwnedMutexGuard<UnconfirmedPositions> {
        Arc::clone(&self.published).lock_owned().await
    }

    /// Subscribes to the number of operators who wait for or hold the lock.
    pub(crate) fn requesters(&self) -> watch::Receiver<usize> {
        self.requesters.subscribe()
    }

    /// Acquires the lock for an operator, after the messages in flight are settled. Cancel safe.
    pub(crate) async fn take(&self) -> OperatorLockGuard {
        self.requesters.send_modify(|requesters| *requesters += 1);
        let asks = LockRequest(self.requesters.clone());
        OperatorLockGuard { published: Arc::clone(&self.published).lock_owned().await, _asks: asks }
    }
}

/// The reader locks of the routes' queues. A lock outlives its route, so that the next forwarder knows what the last
/// one left unconfirmed. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReaderLocks(Arc<parking_lot::Mutex<HashMap<QueueId, ReaderLock>>>);

impl ReaderLocks {
    pub(crate) fn of(&self, queue: QueueId) -> ReaderLock {
        self.locked().entry(queue).or_insert_with(ReaderLock::new).clone()
    }

    /// Waits for each lock, and returns whether no queue has unconfirmed messages.
    pub(crate) async fn are_clean(&self) -> bool {
        let reader_locks: Vec<_> = self.locked().values().cloned().collect();
        for reader_lock in reader_locks {
            if !reader_lock.enter().await.is_empty() {
                return false;
            }
        }
        true
    }

    fn locked(&self) -> parking_lot::MutexGuard<'_, HashMap<QueueId, ReaderLock>> {
        // Poisoning is harmless: each update is a single step.
        self.0.lock()
    }
}

impl Drop for LockRequest {
    fn drop(&mut self) {
        self.0.send_modify(|requesters| *requesters -= 1);
    }
}

/// Resolves when an operator requests the lock. Cancel safe.
pub(crate) async fn asked_for(requesters: &mut watch::Receiver<usize>) {
    if requesters.wait_for(|requesters| *requesters > 0).await.is_err() {
        // The lock was dropped, so no request can come.
        std::future::pending::<()>().await;
    }
}
