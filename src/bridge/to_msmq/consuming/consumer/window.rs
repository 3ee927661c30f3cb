//! Chooses the prefetch of a transactional route, so that it rarely waits for the order acknowledgment.
//!
//! A broker fixes the prefetch when a consumer starts, so a change needs a new channel. A quorum queue keeps the order of
//! returned messages only if the next consumer takes them all. The prefetch therefore falls only while nothing is open,
//! and the route stores it for its next start. A shared route never raises it, but can inherit one from version 0.6.

use std::time::Duration;

use super::MAX_BACKLOG_BYTES;
use crate::bridge::tracking::deliveries::tracker::Stall;
use crate::mqqb::Moment;

/// The window is sized to take this many times as long to send as its acknowledgment takes.
const SENDING_PER_WAITING: u32 = 8;
/// An order acknowledgment takes between 500 ms and ten seconds (MS-MQQB 3.1.3.2). Other stalls have other causes.
const ORDER_ACK_DELAY: std::ops::Range<Duration> = Duration::from_millis(250)..Duration::from_secs(15);
/// After a failure, a whole window of redeliveries without ids has to fit into the backlog.
const MAX_BYTES: u64 = MAX_BACKLOG_BYTES as u64 / 16 * 15;
/// The part of `to.quota` that a window may fill, so that the messages can grow before they overflow it.
const QUOTA_DIVISOR: u64 = 16;
/// How long a large window stays unused before it is given up. A broker has noticed a dead connection by then, and has
/// redelivered its messages.
const UNUSED: Duration = Duration::from_mins(5);

/// The limits of a prefetch that follows the destination's delay.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WindowLimits {
    /// The prefetch of an idle route. It is small enough for messages of any size.
    pub(crate) base: u16,
    /// `to.quota`, or 0 for a window that may only shrink.
    pub(crate) quota: u64,
}

#[derive(Debug)]
pub(super) struct Window {
    pub(super) limits: WindowLimits,
    prefetch: u16,
    /// The number and total size of about the last window of deliveries.
    deliveries: u64,
    bytes: u64,
    /// When more than the base prefetch was last in use.
    needed_at: Moment,
    /// Whether it waits for the last open deliveries to be settled, in order to shrink.
    is_shrinking: bool,
}

impl Window {
    pub(super) const fn new(limits: WindowLimits, prefetch: u16, now: Moment) -> Self {
        Self { limits, prefetch, deliveries: 0, bytes: 0, needed_at: now, is_shrinking: false }
    }

    pub(super) fn on_delivery(&mut self, bytes: usize, open: usize, now: Moment) {
        if self.deliveries >= 2 * u64::from(self.prefetch) {
            (self.deliveries, self.bytes) = (self.deliveries / 2, self.bytes / 2);
        }
        self.deliveries += 1;
        self.bytes += bytes as u64;
        if open >= self.limits.base.into() {
            (self.needed_at, self.is_shrinking) = (now, false);
        }
    }

    pub(super) fn wants_to_shrink(&mut self, at_once: bool, now: Moment) -> bool {
        self.is_shrinking |= self.deadline().is_some_and(|at| at_once || at <= now);
        self.is_shrinking
    }

    pub(super) fn deadline(&self) -> Option<Moment> {
        (self.prefetch > self.limits.base && !self.is_shrinking).then(|| self.needed_at + UNUSED)
    }

    pub(super) const fn waits_for_tracker(&self) -> bool {
        self.is_shrinking
    }

    /// A new channel costs a pause and a redelivery of each prefetched message, so the window at least doubles.
    pub(super) fn widened(&self, Stall { sending, waiting }: Stall) -> Option<u16> {
        if !ORDER_ACK_DELAY.contains(&waiting) {
            return None;
        }
        let prefetch = u128::from(self.prefetch);
        let by_delay = prefetch * (waiting * SENDING_PER_WAITING).as_micros() / sending.as_micros().max(1);
        let max_bytes = MAX_BYTES.min(self.limits.quota / QUOTA_DIVISOR);
        let by_size = max_bytes * self.deliveries / self.bytes.max(1);
        let wanted = by_delay.min(by_size.into()).min(u16::MAX.into());
        (wanted >= 2 * prefetch).then_some(wanted as u16)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn widened(size: usize, quota: u64, sending_ms: u64, waiting_ms: u64) -> Option<u16> {
        let mut window = Window::new(WindowLimits { base: 2048, quota }, 2048, Moment::ZERO);
        // Earlier messages of another size count less and less.
        (0..2048).for_each(|open| window.on_delivery(0, open, Moment::ZERO));
        (0..100_000).for_each(|open| window.on_delivery(size, open, Moment::ZERO));
        let stall = Stall { sending: Duration::from_millis(sending_ms), waiting: Duration::from_millis(waiting_ms) };
        window.widened(stall)
    }

    #[test]
    fn the_window_follows_the_delay() {
        assert_eq!(widened(100, 1 << 30, 1000, 500), Some(8192));
        assert_eq!(widened(100, 1 << 30, 1000, 1000), Some(16_384));
        assert_eq!(widened(100, 1 << 30, 100, 500), Some(u16::MAX));
    }

    #[test]
    fn it_stays_within_its_limit_in_bytes() {
        assert_eq!(widened(4096, 1 << 30, 100, 500), Some(7680));
        assert_eq!(widened(1024, 128 << 20, 100, 500), Some(8192));
        assert_eq!(widened(8192, 1 << 30, 100, 500), None);
    }

    #[test]
    fn it_does_not_grow_for_a_slow_link_a_prompt_destination_or_an_outage() {
        assert_eq!(widened(100, 1 << 30, 5000, 500), None);
        assert_eq!(widened(100, 1 << 30, 10, 50), None);
        assert_eq!(widened(100, 1 << 30, 100, 40_000), None);
    }
}
