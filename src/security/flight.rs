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
type Route = (Guid, KeyId);

/// The RSA operations in progress. Bounded by the number of callers.
#[derive(Default)]
pub(super) struct Flights {
    flying: DashMap<Route, Arc<State>>,
    rsa_operations: AtomicU64,
}

impl Flights {
    pub(super) fn entry(&self, source: Guid, id: KeyId) -> Entry<'_, Route, Arc<State>> {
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

impl fmt::Debug for Flights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Flights({})", self.flying.len())
    }
}

/// The obligation to perform an RSA operation that other callers may await. Dropping it allows a new operation for the
/// key; if it has no result yet, the waiters get `None`.
#[must_use = "other callers wait for its result"]
pub struct Flight {
    route: Route,
    state: Arc<State>,
    flights: Arc<Flights>,
}

impl Flight {
    pub(super) fn begin(flights: &Arc<Flights>, place: VacantEntry<'_, Route, Arc<State>>) -> Self {
        let state = Arc::new(State(Mutex::new(Progress::Flying(Vec::new()))));
        let route = place.key().clone();
        place.insert(Arc::clone(&state));
        Self { route, state, flights: Arc::clone(flights) }
    }

    /// Passes the unwrapped keys to the waiters, each of which decrypts its own body.
    pub fn land(&self, keys: &UnwrappedKeys) {
        self.flights.rsa_operations.fetch_add(keys.operations(), Ordering::Relaxed);
        self.state.end(Progress::Landed(keys.clone()));
    }
}

impl Drop for Flight {
    fn drop(&mut self) {
        // The entry may belong to a newer operation if the table was cleared meanwhile.
        self.flights.flying.remove_if(&self.route, |_, state| Arc::ptr_eq(state, &self.state));
        self.state.end(Progress::Lost);
    }
}

impl fmt::Debug for Flight {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Flight")
    }
}

/// The state of an RSA operation, shared with its waiters.
pub(super) struct State(Mutex<Progress>);

enum Progress {
    Flying(Vec<Waker>),
    Landed(UnwrappedKeys),
    Lost,
}

impl State {
    pub(super) fn landing(self: &Arc<Self>) -> Landing {
        Landing(Arc::clone(self))
    }

    /// Sets the result and wakes the waiters. Later calls have no effect.
    fn end(&self, end: Progress) {
        let mut progress = lock(&self.0);
        if let Progress::Flying(waiting) = &mut *progress {
            let waiting = std::mem::take(waiting);
            *progress = end;
            drop(progress);
            waiting.into_iter().for_each(Waker::wake);
        }
    }
}

/// A future for the result of another caller's RSA operation; `None` if that was cancelled. Works with any executor.
#[must_use = "it does nothing unless awaited"]
pub struct Landing(Arc<State>);

impl Future for Landing {
    type Output = Option<UnwrappedKeys>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        match &mut *lock(&self.0.0) {
            Progress::Landed(keys) => Poll::Ready(Some(keys.clone())),
            Progress::Lost => Poll::Ready(None),
            Progress::Flying(waiting) => {
                if !waiting.iter().any(|waker| waker.will_wake(context.waker())) {
                    waiting.push(context.waker().clone());
                }
                Poll::Pending
            }
        }
    }
}

impl fmt::Debug for Landing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Landing")
    }
}
