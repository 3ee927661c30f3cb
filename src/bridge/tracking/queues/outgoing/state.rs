//! Tracks and logs the connection state of an outgoing queue.

use std::sync::atomic::{AtomicBool, Ordering};

use connector_api::Fault;
use msmq::net::Peer;
use parking_lot::Mutex;

/// The connection state of an outgoing queue.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum OutgoingState {
    /// There is nothing to send.
    #[default]
    Idle,
    /// A session is being opened.
    Waiting,
    /// Messages are being sent.
    Connected,
    /// The machine is unreachable, or does not accept the messages.
    Failing {
        /// The cause of the latest failure.
        reason: String,
        /// When the failures began, in Unix seconds.
        since: u64,
        /// The number of failures since the last success.
        attempt: u32,
    },
    /// The sender task has stopped.
    Stopped,
}

impl OutgoingState {
    /// Returns the state name that `status` shows.
    pub(crate) const fn word(&self) -> &'static str {
        match self {
            Self::Idle => "idle",
            Self::Waiting => "waiting",
            Self::Connected => "connected",
            Self::Failing { .. } => "failing",
            Self::Stopped => "stopped",
        }
    }
}

/// The state of one outgoing queue. Changes are logged here, once each.
#[derive(Debug)]
pub(crate) struct State {
    queue: String,
    now: Mutex<OutgoingState>,
    /// The fault of the latest failure.
    fault: Mutex<Option<Fault>>,
    /// Whether `outgoing_connected` was logged for the current session, so that it is not repeated after each idle
    /// period.
    announced: AtomicBool,
}

impl State {
    pub(crate) fn new(queue: String) -> Self {
        Self { queue, now: Mutex::default(), fault: Mutex::default(), announced: AtomicBool::new(false) }
    }

    /// Returns the destination's format name, which is costly to format.
    pub(crate) fn destination(&self) -> &str {
        &self.queue
    }

    pub(crate) fn is_failing(&self) -> bool {
        matches!(*self.now.lock(), OutgoingState::Failing { .. })
    }

    pub(crate) fn get(&self) -> OutgoingState {
        self.now.lock().clone()
    }

    /// Sets the state to `Waiting`. A failing queue stays `Failing` until a message is acknowledged.
    pub(crate) fn waits(&self) {
        let mut state = self.now.lock();
        if !matches!(*state, OutgoingState::Failing { .. }) {
            *state = OutgoingState::Waiting;
        }
    }

    /// Records that messages were sent on an open session.
    pub(crate) fn sends(&self) {
        let mut state = self.now.lock();
        if *state == OutgoingState::Idle {
            *state = OutgoingState::Connected;
        }
    }

    pub(crate) fn idles(&self) {
        self.set(OutgoingState::Idle);
    }

    pub(crate) fn works(&self, peer: Peer) {
        self.set(OutgoingState::Connected);
        if !self.announced.swap(true, Ordering::Relaxed) {
            tracing::info!(event = "outgoing_connected", queue = %self.queue, peer = %peer, "the destination is accepting messages");
        }
    }

    /// Records the end of the session, so that the next one is logged.
    pub(crate) fn hung_up(&self) {
        self.announced.store(false, Ordering::Relaxed);
    }

    pub(crate) fn last_fault(&self) -> Option<Fault> {
        self.fault.lock().clone()
    }

    pub(crate) fn fails(&self, fault: &Fault, now: u64, attempt: u32) {
        self.hung_up();
        *self.fault.lock() = Some(fault.clone());
        // The status page shows the state.
        let reason = &fault.redacted().reason;
        let mut state = self.now.lock();
        let (since, is_news) = match &*state {
            OutgoingState::Failing { reason: old, since, .. } => (*since, old != reason),
            _ => (now, true),
        };
        *state = OutgoingState::Failing { reason: reason.clone(), since, attempt };
        drop(state);
        if is_news {
            tracing::warn!(
                event = "outgoing_failing", queue = %self.queue, reason = %reason, attempt,
                "messages for {} wait: {}", self.queue, fault.reveal()
            );
        } else {
            tracing::debug!(event = "outgoing_retry_failed", queue = %self.queue, reason = %reason, attempt, "still cannot send to the destination");
        }
    }

    pub(crate) fn stops(&self) {
        self.set(OutgoingState::Stopped);
    }

    fn set(&self, state: OutgoingState) {
        *self.now.lock() = state;
    }
}
