//! Single-flight key unwrapping: one caller performs the RSA operation, and others with the same key await its result.

use std::fmt;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use dashmap::{DashMap, Entry, VacantEntry};

use super::UnwrappedKeys;
use super::key_cache::{KeyId, lock};
use crate::mqqb::wire::Guid;

/// Identifies an encrypted key by its source machine and ID.
type UnwrapId = (Guid, KeyId);

/// The RSA operations in progress. Bounded by the number of callers.
#[derive(Default)]
pub(super) struct PendingKeyUnwraps {
    flying: DashMap<UnwrapId, Arc<UnwrapState>>,
    rsa_operations: AtomicU64,
}

impl PendingKeyUnwraps {
    pub(super) fn entry(&self, source: Guid, id: KeyId) -> Entry<'_, UnwrapId, Arc<UnwrapState>> {
        self.flying.entry((source, id))
    }

    /// Prevents new callers from joining the operations in progress. Existing waiters still get their results.
    pub(super) fn forget(&self) {
        self.flying.clear();
    }

    pub(super) fn rsa_operations(&self) -> u64 {
        self.rsa_operations.load(Ordering::Relaxed)
    }
}

impl fmt::Debug for PendingKeyUnwraps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Flights({})", self.flying.len())
    }
}

/// The obligation to perform an RSA operation that other callers may await. Dropping it allows a new operation for the
/// key; if it has no result yet, the waiters get `None`.
#[must_use = "other callers wait for its result"]
pub struct KeyUnwrapGuard {
    route: UnwrapId,
    state: Arc<UnwrapState>,
    flights: Arc<PendingKeyUnwraps>,
}

impl KeyUnwrapGuard {
    pub(super) fn begin(flights: &Arc<PendingKeyUnwraps>, place: VacantEntry<'_, UnwrapId, Arc<UnwrapState>>) -> Self {
        let state = Arc::new(UnwrapState(Mutex::new(UnwrapProgress::Flying(Vec::new()))));
        let route = place.key().clone();
        place.insert(Arc::clone(&state));
        Self { route, state, flights: Arc::clone(flights) }
    }

    /// Passes the unwrapped keys to the waiters, each of which decrypts its own body.
    pub fn land(&self, keys: &UnwrappedKeys) {
        self.flights.rsa_operations.fetch_add(keys.operations(), Ordering::Relaxed);
        self.state.end(UnwrapProgress::Landed(keys.clone()));
    }
}

impl Drop for KeyUnwrapGuard {
    fn drop(&mut self) {
        // The entry may belong to a newer operation if the table was cleared meanwhile.
        self.flights.flying.remove_if(&self.route, |_, state| Arc::ptr_eq(state, &self.state));
        self.state.end(UnwrapProgress::Lost);
    }
}

impl fmt::Debug for KeyUnwrapGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Flight")
    }
}

/// The state of an RSA operation, shared with its waiters.
pub(super) struct UnwrapState(Mutex<UnwrapProgress>);

enum UnwrapProgress {
    Flying(Vec<Waker>),
    Landed(UnwrappedKeys),
    Lost,
}

impl UnwrapState {
    pub(super) fn landing(self: &Arc<Self>) -> KeyUnwrapFuture {
        KeyUnwrapFuture(Arc::clone(self))
    }

    /// Sets the result and wakes the waiters. Later calls have no effect.
    fn end(&self, end: UnwrapProgress) {
        let mut progress = lock(&self.0);
        if let UnwrapProgress::Flying(waiting) = &mut *progress {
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
            UnwrapProgress::Landed(keys) => Poll::Ready(Some(keys.clone())),
            UnwrapProgress::Lost => Poll::Ready(None),
            UnwrapProgress::Flying(waiting) => {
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
        f.write_str("Landing")
    }
}
