//! Asks the broker whether messages wait for a consumer that gets none.

use std::time::Duration;

use connector_api::Inlet;
use futures_util::future::BoxFuture;

use super::completion;
use crate::mqqb::Moment;
use crate::telemetry::wait::{Awaited, RouteWait};

const INTERVAL: Duration = Duration::from_secs(10);
/// While messages wait. The more often it asks, the more surely it sees another consumer shorten the queue.
const BACKLOG_INTERVAL: Duration = Duration::from_secs(1);
/// A queue also grows when its consumer is merely slower than its publishers, so only a fifth of that time counts.
const EXCUSED_GROWTH: Duration = Duration::from_millis(800);

pub(super) struct QueueWatch {
    /// `None` while it waits for an answer, and for a broker that has none.
    next_at: Option<Moment>,
    answer: Option<BoxFuture<'static, Option<u32>>>,
    ready: u32,
}

impl QueueWatch {
    pub(super) fn new(now: Moment) -> Self {
        Self { next_at: Some(now + INTERVAL), answer: None, ready: 0 }
    }

    /// Starts again, because messages have moved or the consumer has some.
    pub(super) fn restart(&mut self, now: Moment) {
        (self.next_at, self.ready) = (self.next_at.map(|at| if at <= now { now + INTERVAL } else { at }), 0);
    }

    /// Returns when the consumer has to look again. Nothing else wakes it when its last delivery is settled.
    pub(super) const fn deadline(&self) -> Option<Moment> {
        self.next_at
    }

    /// Asks if that is due, and returns what an idle consumer waits for.
    pub(super) fn poll(&mut self, inlet: &dyn Inlet, now: Moment) -> Option<Awaited> {
        if self.next_at.take_if(|at| *at <= now).is_some() {
            self.answer = Some(inlet.ready_messages());
        }
        (self.ready > 0).then_some(Awaited::Delivery(self.ready)).or(self.answer.as_ref().map(|_| Awaited::Answer))
    }

    /// Waits for the broker's answer. Cancel safe.
    pub(super) async fn answer(&mut self) -> Option<u32> {
        completion(&mut self.answer).await
    }

    pub(super) fn on_answer(&mut self, ready: u32, wait: &RouteWait, now: Moment) {
        if ready < self.ready {
            wait.begin(Some(Awaited::Delivery(ready)), now);
        } else if ready > self.ready {
            wait.excuse(EXCUSED_GROWTH, now);
        }
        (self.ready, self.next_at) = (ready, Some(now + if ready > 0 { BACKLOG_INTERVAL } else { INTERVAL }));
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
    fn a_queue_is_stalled_unless_it_gets_shorter_at_times() {
        assert_eq!(stalled_at(|_| 5), Some(60));
        assert_eq!(stalled_at(|second| 5 + second / 10), Some(65));
        assert_eq!(stalled_at(|second| 5 + second), Some(300));
        assert_eq!(stalled_at(|second| 500 - second / 50), None);
        assert_eq!(stalled_at(|second| 5 + second - second / 100 * 2), None);
    }
}
