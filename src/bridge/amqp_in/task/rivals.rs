//! Notices a second consumer on the queue of a route that is not shared.
//!
//! A quorum queue does not count the consumers behind its single active one. So a count of one says nothing to a consumer
//! that has found another and has had no delivery. It has nothing to return, and opens a new channel to look again.

use std::time::Duration;

use crate::mqqb::Moment;

const RECHECK_INTERVAL: Duration = Duration::from_mins(1);

/// Outlives the channels of a route.
#[derive(Debug, Default)]
pub(super) struct Rivals {
    /// How many channels in a row have found a consumer. The first may have found the route's own lost connection.
    sightings: u32,
    opened_at: Moment,
    pub(super) exist: bool,
}

impl Rivals {
    pub(super) const fn on_open(&mut self, found_consumer: bool, now: Moment) {
        self.sightings = if found_consumer { self.sightings.saturating_add(1) } else { 0 };
        (self.opened_at, self.exist) = (now, self.exist && found_consumer);
    }

    /// Whether the queue has to be asked even while messages flow.
    pub(super) const fn are_suspected(&self) -> bool {
        self.exist || self.sightings > 0
    }

    /// Returns whether the channel has to be reopened.
    pub(super) fn on_count(&mut self, consumers: u32, has_had_delivery: bool, now: Moment) -> bool {
        if has_had_delivery || consumers > 1 {
            self.sightings = 0;
        }
        self.exist = consumers > 1 || self.sightings > 1;
        self.sightings == 1 || self.sightings > 1 && now >= self.opened_at + RECHECK_INTERVAL
    }
}
