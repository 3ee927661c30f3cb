//! The state and counters of a route that pulls from Windows.

use std::sync::atomic::{AtomicU64, Ordering};

use connector_api::Fault;
use parking_lot::Mutex;

/// What a pulling route does with its queue on Windows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum PullState {
    /// The first attempt to open the queue has not ended.
    #[default]
    Opening,
    Pulling,
    /// The queue is open elsewhere. The text says who probably has it.
    Standby(&'static str),
    /// The route takes no messages, for a reason on the bridge's side.
    Paused(&'static str),
    Failing {
        fault: Fault,
        /// Unix seconds.
        since: u64,
    },
}

impl PullState {
    /// The names of all states, as in `status` and metrics.
    pub(crate) const WORDS: [&str; 5] = ["opening", "pulling", "standby", "paused", "failing"];

    pub(crate) const fn word(&self) -> &'static str {
        Self::WORDS[match self {
            Self::Opening => 0,
            Self::Pulling => 1,
            Self::Standby(_) => 2,
            Self::Paused(_) => 3,
            Self::Failing { .. } => 4,
        }]
    }

    /// Returns why the route is not pulling.
    pub(crate) fn reason(&self) -> Option<&str> {
        match self {
            Self::Opening | Self::Pulling => None,
            Self::Standby(reason) | Self::Paused(reason) => Some(reason),
            Self::Failing { fault, .. } => Some(&fault.redacted().reason),
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct PullCounters {
    state: Mutex<PullState>,
    pulled: AtomicU64,
    given_back: AtomicU64,
    repeated: AtomicU64,
    last_age: AtomicU64,
}

/// A snapshot of the [`PullCounters`].
#[derive(Clone, Debug)]
pub(crate) struct PullReading {
    pub(crate) state: PullState,
    pub(crate) pulled: u64,
    pub(crate) given_back: u64,
    pub(crate) repeated: u64,
    /// How many seconds the latest message had waited on Windows.
    pub(crate) last_age: u64,
}

impl PullCounters {
    pub(crate) fn set_state(&self, state: &PullState) {
        let mut current = self.state.lock();
        if *current != *state {
            current.clone_from(state);
        }
    }

    /// Counts a message that has waited `age` seconds on Windows.
    pub(crate) fn pulled(&self, age: u64) {
        self.pulled.fetch_add(1, Ordering::Relaxed);
        self.last_age.store(age, Ordering::Relaxed);
    }

    pub(crate) fn given_back(&self, count: u64) {
        self.given_back.fetch_add(count, Ordering::Relaxed);
    }

    pub(crate) fn repeated(&self) {
        self.repeated.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn read(&self) -> PullReading {
        PullReading {
            state: self.state.lock().clone(),
            pulled: self.pulled.load(Ordering::Relaxed),
            given_back: self.given_back.load(Ordering::Relaxed),
            repeated: self.repeated.load(Ordering::Relaxed),
            last_age: self.last_age.load(Ordering::Relaxed),
        }
    }
}
