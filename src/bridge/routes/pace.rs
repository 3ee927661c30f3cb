//! Tracks whether a route's broker confirms fast enough for senders to wait for the confirm instead of a disk write.

use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

/// Counts how often in a row a route's in-memory messages had to be written to disk; `STOPPED` while the route is not
/// forwarding.
#[derive(Debug)]
pub(crate) struct ConfirmPace(AtomicU8);

/// From this count on, messages are written at once. A broker's short stall stays below it.
const SLOW: u8 = 4;
const STOPPED: u8 = u8::MAX;
/// Senders wait for a broker that takes at least this many bytes a second. Writing to disk would slow a faster one.
const SLOWEST_RATE: u64 = 16 << 20;

impl ConfirmPace {
    /// A message confirmed within this time of its arrival would not have needed a disk write.
    pub(crate) const SOON: Duration = Duration::from_millis(25);

    /// Returns the additional time that a healthy broker may need for this many bytes.
    pub(crate) const fn transfer_time(bytes: u64) -> Duration {
        Duration::from_millis(bytes / (SLOWEST_RATE / 1000))
    }

    pub(crate) const fn new() -> Self {
        Self(AtomicU8::new(STOPPED))
    }

    pub(crate) fn keeps_up(&self) -> bool {
        self.0.load(Ordering::Relaxed) < SLOW
    }

    /// Records that the route started forwarding.
    pub(crate) fn started(&self, has_backlog: bool) {
        self.0.store(if has_backlog { SLOW } else { 0 }, Ordering::Relaxed);
    }

    pub(crate) fn stopped(&self) {
        self.0.store(STOPPED, Ordering::Relaxed);
    }

    /// Resets the count, because the broker confirmed a message quickly or the disk is failing.
    pub(crate) fn prefer_broker(&self) {
        self.0.update(Ordering::Relaxed, Ordering::Relaxed, |count| if count == STOPPED { STOPPED } else { 0 });
    }

    /// Records that overdue messages had to be written to disk.
    pub(crate) fn missed(&self) {
        self.0.update(Ordering::Relaxed, Ordering::Relaxed, |count| count + u8::from(count < SLOW));
    }
}
