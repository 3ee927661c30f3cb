//! What a consumer reports of its progress: what it waits for, and what it has returned to the broker.

use std::time::Duration;

use connector_api::{Fault, FaultKind};
use msmq::Moment;

use super::Consumer;
use super::admission::Inflow;
use crate::bridge::tracking::deliveries::Attempt;
use crate::bridge::tracking::deliveries::tracker::DeliveryTracker;
use crate::telemetry::wait::Awaited;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Tally {
    pub(crate) is_subscribed: bool,
    pub(crate) deliveries: u64,
    /// [`DeliveryTracker::finished`] at the start of the channel.
    pub(super) finished_before: u64,
    /// When the last delivery came.
    pub(super) last_at: Moment,
    /// A broker delivers returned messages first, so more of them can be in transit until another message has come.
    pub(super) expects_redelivery: bool,
    pub(crate) highest_returns: u32,
    /// Whether the disk has refused a message, and deliveries still wait or go back because of that.
    pub(crate) is_disk_full: bool,
}

/// What the route's gate learns from a consumer.
pub(crate) struct Observation {
    pub(crate) tally: Tally,
    /// Whether it holds returned messages or may get some, or is about to return its own.
    pub(crate) has_redeliveries: bool,
    /// Whether more returned messages may be in transit, with a higher count.
    pub(crate) may_get_redelivery: bool,
}

impl Tally {
    pub(super) fn on_delivery(&mut self, attempt: Attempt, now: Moment) {
        self.deliveries += 1;
        self.last_at = now;
        self.expects_redelivery = attempt.redelivered == Some(true);
        self.highest_returns = self.highest_returns.max(attempt.returns);
    }
}

impl<P> Consumer<P> {
    /// Returns a number that grows whenever a message of the route moves, on this bridge or on the active one.
    pub(crate) fn progress(&self, tracker: &DeliveryTracker) -> u64 {
        let admitted = self.tally.deliveries - self.backlog.deliveries.len() as u64;
        let finished = tracker.finished(self.options.channel.source).saturating_sub(self.tally.finished_before);
        admitted + finished + self.sharing.as_ref().map_or(0, |sharing| sharing.foreign_changes)
    }

    pub(crate) const fn tally(&self) -> &Tally {
        &self.tally
    }

    /// Whether the broker has refused the consumer, so that nothing goes back: the queue may be missing. On a working
    /// connection, any delivery would have come before the error.
    pub(crate) fn is_refusal(&self, fault: &Fault, has_kept_connection: bool) -> bool {
        has_kept_connection && fault.kind() != FaultKind::Connection && self.tally.deliveries == 0
    }

    /// Forgets the returns of redeliveries that are done, and returns its state.
    pub(crate) fn observation(&mut self, tracker: &DeliveryTracker) -> Observation {
        let has_redeliveries = self.is_draining() || self.may_have_redeliveries(tracker);
        if !has_redeliveries {
            self.tally.highest_returns = 0;
        }
        let has_whole_window = self.tally.deliveries >= self.options.channel.prefetch.into();
        let may_get_redelivery = has_redeliveries && self.tally.expects_redelivery && !has_whole_window;
        Observation { tally: self.tally, has_redeliveries, may_get_redelivery }
    }

    /// Whether it holds no delivery.
    pub(crate) fn is_idle(&self, tracker: &DeliveryTracker) -> bool {
        self.end.is_none()
            && self.overflow.is_none()
            && self.backlog.deliveries.is_empty()
            && tracker.open_deliveries(self.channel) == 0
    }

    /// Returns what its deliveries wait for. Those in an outgoing queue are left to that queue.
    pub(crate) fn awaited(&self, tracker: &DeliveryTracker) -> Option<Awaited> {
        let is_unadmitted = !self.backlog.deliveries.is_empty() && tracker.open_deliveries(self.channel) == 0;
        let own =
            if self.is_in_round_trip { Some(Awaited::Answer) } else { is_unadmitted.then_some(Awaited::Preparation) };
        self.sharing.as_ref().and_then(super::Sharing::awaited).or(own)
    }

    /// Returns how often the oldest deliveries that it holds have gone back.
    pub(crate) fn returns(&self, tracker: &DeliveryTracker) -> u32 {
        if self.tally.highest_returns == 0 {
            return 0;
        }
        let overflow = self.overflow.iter().flat_map(|overflow| &overflow.deliveries).map(|(_, identity)| identity);
        let unadmitted = overflow.chain(self.backlog.deliveries.iter().map(|(_, identity, _)| identity)).take(1);
        let attempts = unadmitted.map(|identity| identity.attempt).chain(tracker.first_open(self.channel));
        attempts.map(|attempt| attempt.returns).max().unwrap_or(0)
    }

    /// Doubles a timeout for each time that the deliveries have gone back, so that it can't use up a delivery limit.
    pub(super) fn extended(&self, timeout: Duration, tracker: &DeliveryTracker) -> Duration {
        timeout * 2_u32.pow(self.returns(tracker).min(16))
    }

    /// Whether it holds returned messages, or may still get some.
    fn may_have_redeliveries(&self, tracker: &DeliveryTracker) -> bool {
        self.tally.expects_redelivery && !self.has_had_all(tracker) || self.returns(tracker) > 0
    }

    /// Whether it has finished all that the broker has for it.
    pub(super) fn has_had_all(&self, tracker: &DeliveryTracker) -> bool {
        self.backlog.inflow == Inflow::Ended && self.is_idle(tracker)
    }
}
