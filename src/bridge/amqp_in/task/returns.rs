//! Keeps a route from using up its messages: each return to the broker counts against a quorum queue's delivery limit.

use std::time::Duration;

use connector_api::{Fault, FaultKind, Status};

use super::ConsumerTask;
use crate::bridge::amqp_in::consumer::{CloseReason, MAX_BACKLOG_BYTES, Returned};
use crate::bridge::peers::reachability::unreachable;
use crate::bridge::services::store_fault::{disk_fault, hung_disk};
use crate::config::Destination;
use crate::mqqb::Moment;

const MAX_RETURNS: u32 = 3;
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// What has failed must work for this long to count as repaired. The time doubles with each further return.
const STEADY: Duration = Duration::from_secs(5);
const MAX_STEADY: Duration = Duration::from_mins(10);

pub(super) fn no_acknowledgment() -> Fault {
    let cause = "the destination does not acknowledge messages";
    Fault::new(FaultKind::Destination, cause, "check its disk and quotas").because(cause)
}

/// The latest channels of a route that ended with deliveries.
#[derive(Debug, Default)]
pub(super) struct Returns {
    last: Option<Returned>,
    /// How often in a row they have returned the same message first, with no progress in between.
    count: u32,
    /// How often in a row they have ended for lack of space, with or without progress.
    shortages: u32,
}

impl Returns {
    pub(super) fn on_close(&mut self, reason: &CloseReason, returned: Option<Returned>) {
        self.shortages = if reason.is_lack_of_space() { self.shortages + 1 } else { 0 };
        let Some(returned) = returned else { return };
        let is_same = self.last.is_some_and(|last| (last.first, last.finished) == (returned.first, returned.finished));
        (self.last, self.count) = (Some(returned), if is_same { self.count + 1 } else { 1 });
    }

    /// Whether the route may not consume. `finished` is the current value of [`Returned::finished`].
    pub(super) fn are_exhausted(&self, finished: u64) -> bool {
        self.count >= MAX_RETURNS && self.last.is_some_and(|last| last.finished == finished)
    }

    fn steady_time(&self) -> Duration {
        STEADY.saturating_mul(2_u32.saturating_pow(self.count.saturating_sub(MAX_RETURNS))).min(MAX_STEADY)
    }

    /// Returns a prefetch whose deliveries fit into memory and quota, if the usual one keeps overflowing them. Otherwise
    /// its last messages would go back once for every quota of messages before them.
    pub(super) fn prefetch_limit(&self, quota: u64) -> Option<u16> {
        let size = self.last.filter(|_| self.shortages >= MAX_RETURNS)?.mean_size.max(1);
        Some(u16::try_from(quota.min(MAX_BACKLOG_BYTES as u64) / 2 / size).unwrap_or(u16::MAX).max(1))
    }
}

/// Follows something that may fail and then work again.
#[derive(Clone, Copy, Debug, Default)]
struct Recovery {
    has_failed: bool,
    well_since: Option<Moment>,
}

impl Recovery {
    fn note(&mut self, is_failing: bool, is_well: bool, now: Moment) {
        self.has_failed |= is_failing;
        self.well_since = is_well.then(|| self.well_since.unwrap_or(now));
    }

    const fn is_well(self) -> bool {
        self.well_since.is_some()
    }

    fn is_complete(self, steady_time: Duration, now: Moment) -> bool {
        self.has_failed && self.well_since.is_some_and(|since| now >= since + steady_time)
    }
}

impl ConsumerTask {
    pub(super) fn finished(&self) -> u64 {
        self.deliveries.with(|tracker, _| tracker.finished(self.fingerprinter.source()))
    }

    /// Waits for evidence that the cause of the returns is gone: one of the route's messages is finished, or something
    /// that the route needs has failed and works again. A reload or `route resend` counts too. `has_failed` is whether the route has already
    /// seen such a failure.
    pub(super) async fn wait_for_evidence(&self, returns: &mut Returns, cause: &str, has_failed: bool) {
        let (clock, reloads) = (self.services.clock, self.services.counters.reloads().0);
        let (mut connection, given_up) = (self.connector.inlet_status(), self.route.sharing.given_up.subscribe());
        let (mut broker, mut all) = (Recovery::default(), Recovery { has_failed, ..Recovery::default() });
        while returns.are_exhausted(self.finished()) {
            if self.services.counters.reloads().0 != reloads || given_up.has_changed().is_ok_and(|it| it) {
                return *returns = Returns::default();
            }
            // A connection that is lost only while the route consumes, and is back at once, shows no other cause.
            let is_lost_again = broker.is_well() && connection.has_changed().is_ok_and(|has_changed| has_changed);
            let status = connection.borrow_and_update().clone();
            let (is_up, is_down) = (status.is_connected(), matches!(status, Status::Connecting { attempt: 1.., .. }));
            let (obstacle, now) = (self.find_obstacle().await, clock.now());
            let is_failing = is_lost_again || obstacle.is_some();
            broker.note(is_down, is_up && !is_lost_again, now);
            all.note(is_failing, is_up && !is_failing, now);
            if [broker, all].iter().any(|it| it.is_complete(returns.steady_time(), now)) {
                return;
            } else if let Some(fault) = obstacle {
                self.fail(fault);
            } else if !broker.has_failed && !all.has_failed {
                let returned = format!("the same messages went back to the broker {MAX_RETURNS} times");
                let effect = "the route has stopped consuming before they reach a delivery limit";
                let remedy = "remove the cause, then run mqbridge reload";
                let fault = Fault::new(FaultKind::Other, &returned, remedy)
                    .because(format!("{returned} ({cause}), so {effect}; {remedy}"));
                self.fail(fault.edit(|it| it.effect = Some(effect.to_owned())));
            }
            clock.sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns why a delivery could not get to the destination now, without taking one.
    async fn find_obstacle(&self) -> Option<Fault> {
        if !self.services.disk.works() {
            return Some(if self.services.disk.is_hung() { hung_disk() } else { disk_fault("the store failed") });
        }
        if self.route.ledger().is_some() && matches!(*self.connector.status().borrow(), Status::Blocked { .. }) {
            let cause = "the shared ledger takes no entries, because the broker has a resource alarm";
            return Some(Fault::new(FaultKind::Other, cause, "free memory or disk on the broker").because(cause));
        }
        let Destination::Fixed(name) = &self.route.config.to.queue else { return None };
        match self.connections.open(&self.connections.locator.session_key(name), name).await {
            Ok(_) => self.outgoing.is_silent(name).then(no_acknowledgment),
            Err(error) => Some(unreachable(error.fault)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bridge::amqp_in::consumer::DroppedDeliveries;

    /// Returns the state after channels that have each returned a first message, with a number of finished ones.
    fn after(reason: &CloseReason, channels: &[(u8, u64)]) -> Returns {
        let mut returns = Returns::default();
        for &(first, finished) in channels {
            returns.on_close(reason, Some(Returned { first: [first; 16], finished, mean_size: 50_000 }));
        }
        returns
    }

    #[test]
    fn three_returns_of_one_message_without_progress_stop_a_route() {
        let mut returns = after(&CloseReason::Stalled, &[(1, 7); 2]);
        returns.on_close(&CloseReason::Stalled, None);
        assert!(!returns.are_exhausted(7));
        let returns = after(&CloseReason::Stalled, &[(1, 7); 3]);
        assert!(returns.are_exhausted(7) && !returns.are_exhausted(8));
        assert!(
            !after(&CloseReason::Stalled, &[(1, 7), (2, 7), (2, 7)]).are_exhausted(7),
            "another bridge has progressed"
        );
        assert!(!after(&CloseReason::Stalled, &[(1, 6), (1, 7), (1, 7)]).are_exhausted(7), "equal messages");
    }

    #[test]
    fn what_keeps_failing_must_work_for_ever_longer() {
        let seconds = [3, 4, 5, 100].map(|count| Returns { count, ..Returns::default() }.steady_time().as_secs());
        assert_eq!(seconds, [5, 10, 20, 600]);
    }

    #[test]
    fn a_window_that_keeps_overflowing_shrinks_to_what_fits() {
        let overflow = CloseReason::Overflow(DroppedDeliveries { queue: None, count: 1, bytes: 1 });
        assert_eq!(after(&overflow, &[(1, 1), (2, 2)]).prefetch_limit(1 << 20), None);
        let returns = after(&overflow, &[(1, 1), (2, 2), (3, 3)]);
        assert_eq!([1 << 20, 1 << 30, 1].map(|quota| returns.prefetch_limit(quota)), [Some(10), Some(335), Some(1)]);
    }
}
