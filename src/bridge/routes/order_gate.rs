//! Whether a route may publish ordered messages without waiting for each confirm.

use tokio::sync::watch;

/// Set by the review of the broker, and reset by the forwarder when a publish fails.
#[derive(Debug)]
pub(crate) struct OrderGate(watch::Sender<OrderState>);

#[derive(Debug)]
pub(crate) struct OrderState {
    /// Why the route waits; `None` if it need not.
    pub(crate) why_wait: Option<String>,
    failures: u64,
}

/// The moment at which a reading of the broker began.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReadingStart(u64);

impl OrderGate {
    pub(crate) const NO_API: &str =
        "without the management API, the bridge must assume that a queue can reject a message";

    pub(super) fn new() -> Self {
        Self(watch::Sender::new(OrderState { why_wait: Some(Self::NO_API.to_owned()), failures: 0 }))
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<OrderState> {
        self.0.subscribe()
    }

    pub(crate) fn begin_reading(&self) -> ReadingStart {
        ReadingStart(self.0.borrow().failures)
    }

    /// Takes the result of a reading. One that began before the last failure may not show its cause, and is ignored.
    pub(crate) fn end_reading(&self, start: ReadingStart, why_wait: Option<String>) {
        self.0.send_if_modified(|state| {
            let is_current = state.failures == start.0;
            if is_current {
                state.why_wait = why_wait;
            }
            is_current
        });
    }

    /// Makes the route wait until a later reading finds no reason to.
    pub(crate) fn failed(&self) {
        self.0.send_modify(|state| {
            state.failures += 1;
            state
                .why_wait
                .get_or_insert_with(|| "a publish has failed since the broker's settings were read".to_owned());
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_reading_that_begins_after_a_failure_ends_the_wait() {
        let gate = OrderGate::new();
        let waits = || gate.subscribe().borrow().why_wait.is_some();
        assert!(waits());
        gate.end_reading(gate.begin_reading(), None);
        assert!(!waits());
        let early = gate.begin_reading();
        gate.failed();
        gate.end_reading(early, None);
        assert!(waits());
        gate.end_reading(gate.begin_reading(), None);
        assert!(!waits());
    }
}
