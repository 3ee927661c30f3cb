//! Asks the broker how many consumers a queue has, and whether messages wait for one that gets none.

use std::time::Duration;

use connector_api::QueueCounts;
use futures_util::future::BoxFuture;

use super::completion;
use crate::mqqb::Moment;
use crate::telemetry::wait::{Awaited, RouteWait};

const INTERVAL: Duration = Duration::from_secs(10);
/// While messages wait. The more often it asks, the more surely it sees another consumer shorten the queue.
const BACKLOG_INTERVAL: Duration = Duration::from_secs(1);
/// A queue also grows when its consumer is merely slower than its publishers, so only a fifth of that time counts.
const EXCUSED_GROWTH: Duration = Duration::from_millis(800);

pub(super) struct QueueWatch<'a> {
    /// `None` while it waits for an answer, and for a broker that has none.
    next_at: Option<Moment>,
    answer: Option<BoxFuture<'a, Option<QueueCounts>>>,
    ready: u32,
    interval: Duration,
}

impl<'a> QueueWatch<'a> {
    pub(super) fn new(now: Moment) -> Self {
        Self { next_at: Some(now + INTERVAL), answer: None, ready: 0, interval: INTERVAL }
    }

    /// For a standby, which has to notice at once that the queue has lost its consumer.
    pub(super) const fn of_standby(now: Moment) -> Self {
        Self { next_at: Some(now), answer: None, ready: 0, interval: BACKLOG_INTERVAL }
    }

    /// Lets the first question come early. `ready` is the last answer that the previous channel has had.
    pub(super) fn hurry(&mut self, ready: u32, now: Moment) {
        (self.next_at, self.ready) = (Some(now + BACKLOG_INTERVAL), ready);
    }

    /// Starts again, because messages have moved or the consumer has some.
    pub(super) const fn restart(&mut self) {
        self.ready = 0;
    }

    /// Returns when the consumer has to look again. Nothing else wakes it when its last delivery is settled.
    pub(super) const fn deadline(&self) -> Option<Moment> {
        self.next_at
    }

    pub(super) fn ask_if_due(&mut self, ask: impl FnOnce() -> BoxFuture<'a, Option<QueueCounts>>, now: Moment) {
        if self.next_at.take_if(|at| *at <= now).is_some() {
            self.answer = Some(ask());
        }
    }

    /// Returns what an idle consumer waits for.
    pub(super) fn awaited(&self) -> Option<Awaited> {
        (self.ready > 0).then_some(Awaited::Delivery(self.ready)).or(self.answer.as_ref().map(|_| Awaited::Answer))
    }

    /// Waits for the broker's answer. Cancel safe.
    pub(super) async fn answer(&mut self) -> Option<QueueCounts> {
        completion(&mut self.answer).await
    }

    pub(super) fn on_answer(&mut self, ready: u32, wait: &RouteWait, now: Moment) {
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
    fn a_queue_is_stalled_unless_it_gets_shorter_at_times() {
        assert_eq!(stalled_at(|_| 5), Some(60));
        assert_eq!(stalled_at(|second| 5 + second / 10), Some(65));
        assert_eq!(stalled_at(|second| 5 + second), Some(300));
        assert_eq!(stalled_at(|second| 500 - second / 50), None);
        assert_eq!(stalled_at(|second| 5 + second - second / 100 * 2), None);
    }
}
