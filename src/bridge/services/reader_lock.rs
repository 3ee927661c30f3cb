use std::collections::{HashMap, HashSet};
use std::sync::{Arc, PoisonError};

use tokio::sync::{Mutex, OwnedMutexGuard, watch};

use crate::store::{Position, QueueId};

/// A lock on the reading end of a queue that goes somewhere else: a route's, or one for another machine. While any
/// is on its way whoever sends it, the forwarder or the courier, has the floor; an operator who moves or purges asks for it,
/// and gets it once every message on its way is settled and removed. So nothing that was confirmed is moved, and nothing that
/// was moved is handed over. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Floor {
    published: Arc<Mutex<Published>>,
    askers: watch::Sender<usize>,
}

/// Messages that were handed over and neither confirmed nor returned: published again, they are marked as repeats.
pub(crate) type Published = HashSet<Position>;

/// The floor, as an operator has it.
pub(crate) struct Taken {
    pub(crate) published: OwnedMutexGuard<Published>,
    _asks: Asks,
}

/// Counted as somebody who waits for the floor or has it.
struct Asks(watch::Sender<usize>);

impl Floor {
    pub(crate) fn new() -> Self {
        Self { published: Arc::default(), askers: watch::Sender::new(0) }
    }

    /// For whoever sends. Who asks first gets it first. Cancel safe.
    pub(crate) async fn enter(&self) -> OwnedMutexGuard<Published> {
        Arc::clone(&self.published).lock_owned().await
    }

    /// How many operators ask for it or have it.
    pub(crate) fn askers(&self) -> watch::Receiver<usize> {
        self.askers.subscribe()
    }

    /// For an operator: what is on its way is finished first. Cancel safe.
    pub(crate) async fn take(&self) -> Taken {
        self.askers.send_modify(|askers| *askers += 1);
        let asks = Asks(self.askers.clone());
        Taken { published: Arc::clone(&self.published).lock_owned().await, _asks: asks }
    }
}

/// The floors of the queues of routes. A queue keeps its own whatever becomes of its route: what one forwarder has handed over
/// the next one knows. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Floors(Arc<std::sync::Mutex<HashMap<QueueId, Floor>>>);

impl Floors {
    pub(crate) fn of(&self, queue: QueueId) -> Floor {
        self.locked().entry(queue).or_insert_with(Floor::new).clone()
    }

    /// Whether nothing that was handed over is without an answer, of all those that nobody sends any more.
    pub(crate) async fn are_clean(&self) -> bool {
        let floors: Vec<_> = self.locked().values().cloned().collect();
        for floor in floors {
            if !floor.enter().await.is_empty() {
                return false;
            }
        }
        true
    }

    fn locked(&self) -> std::sync::MutexGuard<'_, HashMap<QueueId, Floor>> {
        // Each change is a single step.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Asks {
    fn drop(&mut self) {
        self.0.send_modify(|askers| *askers -= 1);
    }
}

/// Resolves when somebody asks for the floor. Cancel safe.
pub(crate) async fn asked_for(askers: &mut watch::Receiver<usize>) {
    if askers.wait_for(|askers| *askers > 0).await.is_err() {
        // Nobody is left who could ask.
        std::future::pending::<()>().await;
    }
}
