//! Notices a second consumer on the queue of a route that is not shared. A state machine without I/O.
//!
//! A quorum queue does not count the consumers behind its single active one. So a count of one says nothing to a consumer
//! that has found another and has had no delivery. It has nothing to return, and opens a new channel to look again.

use std::time::Duration;

use msmq::Moment;

const RECHECK_INTERVAL: Duration = Duration::from_mins(1);

/// Outlives the channels of a route.
#[derive(Debug)]
pub(crate) struct Rivals {
    sighting: Option<Sighting>,
    /// Until then, another consumer may be the route's own on a connection that it has lost.
    doubted_until: Moment,
}

#[derive(Clone, Copy, Debug)]
enum Sighting {
    AtOpening(Moment),
    InCount(Moment),
}

impl Rivals {
    pub(crate) const fn new(doubted_until: Moment) -> Self {
        Self { sighting: None, doubted_until }
    }

    pub(crate) fn on_open(&mut self, found_consumer: bool, now: Moment) {
        self.sighting = found_consumer.then_some(Sighting::AtOpening(now));
    }

    pub(crate) const fn are_suspected(&self) -> bool {
        self.sighting.is_some()
    }

    pub(crate) fn exist(&self) -> bool {
        matches!(self.sighting, Some(Sighting::AtOpening(at) | Sighting::InCount(at)) if at >= self.doubted_until)
    }

    /// Returns whether the channel has to be reopened.
    pub(crate) fn on_count(&mut self, consumers: u32, has_had_delivery: bool, now: Moment) -> bool {
        if let Some(Sighting::AtOpening(at)) = self.sighting.filter(|_| consumers <= 1 && !has_had_delivery) {
            return now >= if self.exist() { at + RECHECK_INTERVAL } else { self.doubted_until };
        }
        self.sighting = (consumers > 1).then_some(Sighting::InCount(now));
        false
    }
}
