//! What a consumer reports of its progress: what it waits for, and what it has returned to the broker.

use super::Consumer;
use crate::bridge::deliveries::tracker::DeliveryTracker;
use crate::telemetry::wait::Awaited;

/// The deliveries that were open when a channel began to close.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Returned {
    /// The fingerprint of the oldest.
    pub(crate) first: [u8; 16],
    /// [`DeliveryTracker::finished`] at the end of the channel.
    pub(crate) finished: u64,
    /// The mean size of the channel's deliveries.
    pub(crate) mean_size: u64,
}

#[derive(Debug, Default)]
pub(super) struct Tally {
    deliveries: u64,
    bytes: u64,
    /// [`DeliveryTracker::finished`] at the start of the channel.
    finished_before: u64,
    first_open: Option<[u8; 16]>,
}

impl Tally {
    pub(super) fn new(finished_before: u64) -> Self {
        Self { finished_before, ..Self::default() }
    }

    pub(super) const fn on_delivery(&mut self, bytes: usize) {
        self.deliveries += 1;
        self.bytes += bytes as u64;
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
        self.end.is_none() && self.backlog.deliveries.is_empty() && tracker.open_deliveries(self.channel) == 0
    }

    /// Returns what its deliveries wait for. Those in an outgoing queue are left to that queue.
    pub(crate) fn awaited(&self, tracker: &DeliveryTracker) -> Option<Awaited> {
        let is_unadmitted = !self.backlog.deliveries.is_empty() && tracker.open_deliveries(self.channel) == 0;
        let own =
            if self.is_in_round_trip { Some(Awaited::Answer) } else { is_unadmitted.then_some(Awaited::Preparation) };
        self.sharing.as_ref().and_then(super::Sharing::awaited).or(own)
    }

    /// Returns `None` if the channel has ended without a delivery.
    pub(crate) fn returned(&self, tracker: &DeliveryTracker) -> Option<Returned> {
        let (finished, mean_size) =
            (tracker.finished(self.options.channel.source), self.tally.bytes / self.tally.deliveries.max(1));
        Some(Returned { first: self.tally.first_open?, finished, mean_size })
    }

    pub(super) fn note_first_open(&mut self, tracker: &DeliveryTracker) {
        let overflow = self.overflow.iter().flat_map(|overflow| &overflow.deliveries).map(|(_, identity)| identity);
        let unadmitted = overflow.chain(self.backlog.deliveries.iter().map(|(_, identity, _)| identity)).next();
        let first = tracker.first_open(self.channel).or(unadmitted.map(|identity| identity.fingerprint));
        self.tally.first_open = self.tally.first_open.or(first);
    }
}
