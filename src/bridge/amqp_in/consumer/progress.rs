//! What a consumer reports of its progress: what it waits for, and what it has returned to the broker.

use std::time::Duration;

use super::Consumer;
use crate::bridge::deliveries::tracker::DeliveryTracker;
use crate::mqqb::Moment;
use crate::telemetry::wait::Awaited;

/// A dead connection shows within this time. So if the last delivery is older, no other was in transit behind it.
const IN_TRANSIT: Duration = Duration::from_mins(3);

/// What a channel has returned to the broker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Returned {
    /// How often these messages had gone back before, by the broker's count.
    pub(crate) count: u32,
    /// The mean size of the channel's deliveries.
    pub(crate) mean_size: u64,
}

#[derive(Debug, Default)]
pub(super) struct Tally {
    deliveries: u64,
    bytes: u64,
    /// [`DeliveryTracker::finished`] at the start of the channel.
    finished_before: u64,
    /// When the last delivery came, and how often it had gone back.
    pub(super) last_at: Moment,
    last_returns: u32,
    /// Saves looking at the deliveries while all is well.
    has_had_returns: bool,
    /// [`Consumer::returns`] when the channel began to close.
    pub(super) returns_at_end: u32,
}

impl Tally {
    pub(super) fn new(finished_before: u64) -> Self {
        Self { finished_before, ..Self::default() }
    }

    pub(super) const fn on_delivery(&mut self, bytes: usize, returns: u32, now: Moment) {
        self.deliveries += 1;
        self.bytes += bytes as u64;
        self.last_at = now;
        self.last_returns = returns;
        self.has_had_returns |= returns > 0;
    }
}

impl<P> Consumer<P> {
    /// Returns a number that grows whenever a message of the route moves, on this bridge or on the active one.
    pub(crate) fn progress(&self, tracker: &DeliveryTracker) -> u64 {
        let admitted = self.tally.deliveries - self.backlog.deliveries.len() as u64;
        let finished = tracker.finished(self.options.channel.source).saturating_sub(self.tally.finished_before);
        admitted + finished + self.sharing.as_ref().map_or(0, |sharing| sharing.foreign_changes)
    }

    pub(crate) const fn has_had_delivery(&self) -> bool {
        self.tally.deliveries > 0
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
        if !self.tally.has_had_returns {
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

    /// Returns `None` if the channel has ended without a delivery.
    pub(crate) fn returned(&self, now: Moment) -> Option<Returned> {
        let Tally { deliveries, bytes, last_at, last_returns, returns_at_end, .. } = self.tally;
        let in_transit = if now < last_at + IN_TRANSIT { last_returns } else { 0 };
        Some(Returned { count: returns_at_end.max(in_transit), mean_size: bytes.checked_div(deliveries)? })
    }
}
