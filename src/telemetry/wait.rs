//! What the messages of a route wait for, and how long none of them has moved.

use std::time::Duration;

use msmq::Moment;
use parking_lot::Mutex;

/// Messages that wait this long without any of them moving are a problem, whatever the cause.
pub(crate) const STALL_THRESHOLD: Duration = Duration::from_mins(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Awaited {
    /// The broker's answer to a request, such as the start of a consumer.
    Answer,
    Confirm,
    /// The broker has this many messages ready, and delivers none to this bridge.
    Delivery(u32),
    /// An entry of a shared ledger: the route's own, or that of another route with the same destination.
    Ledger,
    /// The order acknowledgment for the messages of another bridge.
    Takeover,
    /// The former bridge or an operator, because this bridge can't resend those messages.
    Resend,
    /// Whatever the next message needs on the bridge itself, such as a key from the directory.
    Preparation,
}

#[derive(Debug, Default)]
pub(crate) struct RouteWait(Mutex<WaitReading>);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct WaitReading {
    pub(crate) awaited: Option<Awaited>,
    /// Grows whenever a message of the route moves.
    pub(crate) progress: u64,
    since: Moment,
    /// When the route last withdrew a failure as the explanation of its wait.
    withdrawn_at: Option<Moment>,
}

impl RouteWait {
    /// Records the route's state. A wait continues, also for something else, until `progress` changes.
    pub(crate) fn note(&self, awaited: Option<Awaited>, progress: u64, now: Moment) {
        let mut state = self.0.lock();
        let continues = state.awaited.is_some() && state.progress == progress;
        *state = WaitReading { awaited, progress, since: if continues { state.since } else { now }, ..*state };
    }

    /// Begins a new wait.
    pub(crate) fn begin(&self, awaited: Option<Awaited>, now: Moment) {
        let mut state = self.0.lock();
        (state.awaited, state.since) = (awaited, now);
    }

    /// Records that the failure which the route has reported does not explain its wait since `since`.
    pub(crate) fn withdraw_explanation(&self, awaited: Awaited, since: Moment, now: Moment) {
        let mut state = self.0.lock();
        *state = WaitReading { awaited: Some(awaited), since, withdrawn_at: Some(now), ..*state };
    }

    /// Restarts the wait because of a failure that was seen at `seen`, unless the route has withdrawn it meanwhile.
    pub(crate) fn explain(&self, seen: Moment) {
        let mut state = self.0.lock();
        if state.withdrawn_at.is_none_or(|at| at < seen) {
            state.since = seen;
        }
    }

    /// Leaves up to this much of the time so far out of the wait.
    pub(crate) fn excuse(&self, time: Duration, now: Moment) {
        let mut state = self.0.lock();
        state.since = now.min(state.since + time);
    }

    pub(crate) fn read(&self) -> WaitReading {
        *self.0.lock()
    }

    /// Returns what the route has been waiting for too long.
    pub(crate) fn overdue(&self, now: Moment) -> Option<Awaited> {
        let WaitReading { awaited, since, .. } = self.read();
        awaited.filter(|_| now.saturating_since(since) >= STALL_THRESHOLD)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outdated_explanation_does_not_restart_a_wait() {
        let wait = RouteWait::default();
        let at = |seconds| Moment::from_start(Duration::from_secs(seconds));
        wait.withdraw_explanation(Awaited::Answer, at(0), at(61));
        wait.explain(at(60));
        assert_eq!(wait.overdue(at(62)), Some(Awaited::Answer));
        wait.explain(at(62));
        assert_eq!(wait.overdue(at(63)), None);
    }

    #[test]
    fn only_progress_or_the_end_of_the_messages_ends_a_wait() {
        let (wait, at) = (RouteWait::default(), |seconds| Moment::from_start(Duration::from_secs(seconds)));
        wait.note(Some(Awaited::Answer), 0, at(100));
        wait.note(Some(Awaited::Ledger), 0, at(150));
        assert_eq!((wait.overdue(at(159)), wait.overdue(at(160))), (None, Some(Awaited::Ledger)));
        wait.note(Some(Awaited::Ledger), 1, at(170));
        assert_eq!((wait.overdue(at(229)), wait.overdue(at(230))), (None, Some(Awaited::Ledger)));
        wait.note(None, 1, at(240));
        assert_eq!(wait.overdue(at(900)), None);
    }
}
