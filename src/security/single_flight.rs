//! Single-flight key unwrapping: one caller performs the RSA operation, and others with the same key await its result.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};

use dashmap::{DashMap, Entry, VacantEntry};
use msmq::wire::Guid;
use parking_lot::Mutex;

use super::UnwrappedKeys;
use super::key_cache::{KeyId, lock};

/// Identifies an encrypted key by its source machine and ID.
type UnwrapId = (Guid, KeyId);

/// The RSA operations in progress. Bounded by the number of callers.
#[derive(Default)]
pub(super) struct PendingKeyUnwraps {
    operations: DashMap<UnwrapId, Arc<UnwrapState>>,
    rsa_operations: AtomicU64,
}

impl PendingKeyUnwraps {
    pub(super) fn entry(&self, source: Guid, id: KeyId) -> Entry<'_, UnwrapId, Arc<UnwrapState>> {
        self.operations.entry((source, id))
    }

    /// Prevents new callers from joining the operations in progress. Existing waiters still get their results.
    pub(super) fn forget(&self) {
        self.operations.clear();
    }

    pub(super) fn rsa_operations(&self) -> u64 {
        self.rsa_operations.load(Ordering::Relaxed)
    }
}

impl fmt::Debug for PendingKeyUnwraps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PendingKeyUnwraps({})", self.operations.len())
    }
}

/// The obligation to perform an RSA operation that other callers may await. Dropping it allows a new operation for the
/// key; if it has no result yet, the waiters get `None`.
#[must_use = "other callers wait for its result"]
pub struct KeyUnwrapGuard {
    id: UnwrapId,
    state: Arc<UnwrapState>,
    pending: Arc<PendingKeyUnwraps>,
}

impl KeyUnwrapGuard {
    pub(super) fn begin(pending: &Arc<PendingKeyUnwraps>, vacant: VacantEntry<'_, UnwrapId, Arc<UnwrapState>>) -> Self {
        let state = Arc::new(UnwrapState(Mutex::new(UnwrapProgress::Running(Vec::new()))));
        let id = vacant.key().clone();
        vacant.insert(Arc::clone(&state));
        Self { id, state, pending: Arc::clone(pending) }
    }

    /// Passes the unwrapped keys to the waiters, each of which decrypts its own body.
    pub fn complete(&self, keys: &UnwrappedKeys) {
        self.pending.rsa_operations.fetch_add(keys.operations(), Ordering::Relaxed);
        self.state.end(UnwrapProgress::Completed(keys.clone()));
    }
}

impl Drop for KeyUnwrapGuard {
    fn drop(&mut self) {
        // The entry may belong to a newer operation if the table was cleared meanwhile.
        self.pending.operations.remove_if(&self.id, |_, state| Arc::ptr_eq(state, &self.state));
        self.state.end(UnwrapProgress::Cancelled);
    }
}

impl fmt::Debug for KeyUnwrapGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeyUnwrapGuard")
    }
}

/// The state of an RSA operation, shared with its waiters.
pub(super) struct UnwrapState(Mutex<UnwrapProgress>);

enum UnwrapProgress {
    Running(Vec<Waker>),
    Completed(UnwrappedKeys),
    Cancelled,
}

impl UnwrapState {
    pub(super) fn result(self: &Arc<Self>) -> KeyUnwrapFuture {
        KeyUnwrapFuture(Arc::clone(self))
    }

    /// Sets the result and wakes the waiters. Later calls have no effect.
    fn end(&self, end: UnwrapProgress) {
        let mut progress = lock(&self.0);
        if let UnwrapProgress::Running(waiting) = &mut *progress {
            let waiting = std::mem::take(waiting);
            *progress = end;
            drop(progress);
            waiting.into_iter().for_each(Waker::wake);
        }
    }
}

/// A future for the result of another caller's RSA operation; `None` if that was cancelled. Works with any executor.
#[must_use = "it does nothing unless awaited"]
pub struct KeyUnwrapFuture(Arc<UnwrapState>);

impl Future for KeyUnwrapFuture {
    type Output = Option<UnwrappedKeys>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut *lock(&self.0.0) {
            UnwrapProgress::Completed(keys) => Poll::Ready(Some(keys.clone())),
            UnwrapProgress::Cancelled => Poll::Ready(None),
            UnwrapProgress::Running(waiting) => {
                if !waiting.iter().any(|waker| waker.will_wake(context.waker())) {
                    waiting.push(context.waker().clone());
                }
                Poll::Pending
            }
        }
    }
}

impl fmt::Debug for KeyUnwrapFuture {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeyUnwrapFuture")
    }
}
