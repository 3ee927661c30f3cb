//! Tracks whether a route's broker confirms fast enough for senders to wait for the confirm instead of a disk write.

use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use tokio::sync::watch;

#[derive(Debug)]
pub(crate) struct ConfirmPace {
    /// How often in a row the route's in-memory messages had to be written to disk; `STOPPED` while it is not forwarding.
    misses: AtomicU8,
    is_forwarding: watch::Sender<bool>,
}

/// From this count on, messages are written at once. A broker's short stall stays below it.
const SLOW: u8 = 4;
const STOPPED: u8 = u8::MAX;

impl ConfirmPace {
    /// A message confirmed within this time of its arrival would not have needed a disk write.
    pub(crate) const SOON: Duration = Duration::from_millis(25);

    pub(crate) fn new() -> Self {
        Self { misses: AtomicU8::new(STOPPED), is_forwarding: watch::Sender::new(false) }
    }

    pub(crate) fn is_forwarding(&self) -> watch::Receiver<bool> {
        self.is_forwarding.subscribe()
    }

    pub(crate) fn keeps_up(&self) -> bool {
        self.misses.load(Ordering::Relaxed) < SLOW
    }

    /// Records that the route started forwarding.
    pub(crate) fn started(&self, has_backlog: bool) {
        self.misses.store(if has_backlog { SLOW } else { 0 }, Ordering::Relaxed);
        self.is_forwarding.send_replace(true);
    }

    pub(crate) fn stopped(&self) {
        self.misses.store(STOPPED, Ordering::Relaxed);
        self.is_forwarding.send_replace(false);
    }

    /// Resets the count, because the broker confirmed a message quickly or the disk is failing.
    pub(crate) fn prefer_broker(&self) {
        self.misses.update(Ordering::Relaxed, Ordering::Relaxed, |count| if count == STOPPED { STOPPED } else { 0 });
    }

    /// Records that overdue messages had to be written to disk.
    pub(crate) fn missed(&self) {
        self.misses.update(Ordering::Relaxed, Ordering::Relaxed, |count| count + u8::from(count < SLOW));
    }
}
