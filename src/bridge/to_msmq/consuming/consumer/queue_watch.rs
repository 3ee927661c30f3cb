//! Decides when to ask the broker for a queue's counts, and whether messages wait for a consumer that gets none.

use std::time::Duration;

use msmq::Moment;

use crate::telemetry::wait::{Awaited, RouteWait};

const INTERVAL: Duration = Duration::from_secs(10);
/// While messages wait. The more often it asks, the more surely it sees another consumer shorten the queue.
const BACKLOG_INTERVAL: Duration = Duration::from_secs(1);
/// A queue also grows when its consumer is merely slower than its publishers, so only a fifth of that time counts.
const EXCUSED_GROWTH: Duration = Duration::from_millis(800);

pub(crate) struct QueueWatch {
    /// `None` while it waits for an answer, and for a broker that has none.
    next_at: Option<Moment>,
    is_asking: bool,
    ready: u32,
    interval: Duration,
}

impl QueueWatch {
    pub(crate) fn new(now: Moment) -> Self {
        Self { next_at: Some(now + INTERVAL), is_asking: false, ready: 0, interval: INTERVAL }
    }

    /// For a standby, which has to notice at once that the queue has lost its consumer.
    pub(crate) const fn of_standby(now: Moment) -> Self {
        Self { next_at: Some(now), is_asking: false, ready: 0, interval: BACKLOG_INTERVAL }
    }

    /// A standby has begun to consume. Messages that waited before go on waiting until it gets one.
    pub(crate) fn on_subscribed(&mut self, now: Moment) {
        let ready = self.ready;
        *self = Self::new(now);
        if ready > 0 {
            self.hurry(ready, now);
        }
    }

    /// Lets the first question come early. `ready` is the last answer that the previous channel has had.
    pub(crate) fn hurry(&mut self, ready: u32, now: Moment) {
        (self.next_at, self.ready) = (Some(now + BACKLOG_INTERVAL), ready);
    }

    /// Starts again, because messages have moved or the consumer has some.
    pub(crate) const fn restart(&mut self) {
        self.ready = 0;
    }

    /// Returns when the consumer has to look again. Nothing else wakes it when its last delivery is settled.
    pub(crate) const fn deadline(&self) -> Option<Moment> {
        self.next_at
    }

    /// Returns whether to ask now, and then call [`Self::end_question`].
    pub(crate) fn begin_question(&mut self, now: Moment) -> bool {
        let is_due = self.next_at.take_if(|at| *at <= now).is_some();
        self.is_asking |= is_due;
        is_due
    }

    pub(crate) const fn end_question(&mut self) {
        self.is_asking = false;
    }

    /// Returns what an idle consumer waits for.
    pub(crate) fn awaited(&self) -> Option<Awaited> {
        (self.ready > 0).then_some(Awaited::Delivery(self.ready)).or(self.is_asking.then_some(Awaited::Answer))
    }

    pub(crate) fn on_answer(&mut self, ready: u32, wait: &RouteWait, now: Moment) {
        if ready < self.ready {
            wait.begin(Some(Awaited::Delivery(ready)), now);
        } else if ready > self.ready {
            wait.excuse(EXCUSED_GROWTH, now);
        }
        (self.ready, self.next_at) = (ready, Some(now + if ready > 0 { BACKLOG_INTERVAL } else { self.interval }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the second in which a queue of these lengths counts as stalled.
    fn stalled_at(length_at: fn(u32) -> u32) -> Option<u32> {
        let (mut watch, wait) = (QueueWatch::new(Moment::ZERO), RouteWait::default());
        (0..1000).find(|second| {
            let now = Moment::from_start(Duration::from_secs((*second).into()));
            watch.on_answer(length_at(*second), &wait, now);
            wait.note(Some(Awaited::Delivery(watch.ready)), 0, now);
            wait.overdue(now).is_some()
        })
    }

    #[test]
    fn a_subscription_behind_another_consumer_does_not_end_the_wait() {
        let mut watch = QueueWatch::of_standby(Moment::ZERO);
        watch.on_answer(5, &RouteWait::default(), Moment::ZERO);
        watch.on_subscribed(Moment::ZERO);
        assert_eq!(watch.awaited(), Some(Awaited::Delivery(5)));
    }

    #[test]
    fn a_queue_is_stalled_unless_it_gets_shorter_at_times() {
        assert_eq!(stalled_at(|_| 5), Some(60));
        assert_eq!(stalled_at(|second| 5 + second / 10), Some(65));
        assert_eq!(stalled_at(|second| 5 + second), Some(300));
        assert_eq!(stalled_at(|second| 500 - second / 50), None);
        assert_eq!(stalled_at(|second| 5 + second - second / 100 * 2), None);
    }
}
