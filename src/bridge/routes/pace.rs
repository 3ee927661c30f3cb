//! Whether a route's broker confirms soon enough for senders to wait for it.

use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

/// How often in a row the route's head had to be written; more than any count while the route does not forward.
#[derive(Debug)]
pub(crate) struct Pace(AtomicU8);

/// From this count on, messages are written at once. A broker's short stall stays below it.
const SLOW: u8 = 4;
const STOPPED: u8 = u8::MAX;

impl Pace {
    /// A message that is confirmed this soon after it came would not have needed its row.
    pub(crate) const SOON: Duration = Duration::from_millis(25);

    pub(crate) const fn new() -> Self {
        Self(AtomicU8::new(STOPPED))
    }

    pub(crate) fn keeps_up(&self) -> bool {
        self.0.load(Ordering::Relaxed) < SLOW
    }

    /// The route begins to forward.
    pub(crate) fn started(&self, has_backlog: bool) {
        self.0.store(if has_backlog { SLOW } else { 0 }, Ordering::Relaxed);
    }

    pub(crate) fn stopped(&self) {
        self.0.store(STOPPED, Ordering::Relaxed);
    }

    /// The broker is the better bet again: it has confirmed a message soon, or the disk takes nothing.
    pub(crate) fn prefer_broker(&self) {
        self.0.update(Ordering::Relaxed, Ordering::Relaxed, |count| if count == STOPPED { STOPPED } else { 0 });
    }

    /// The head had to be written.
    pub(crate) fn missed(&self) {
        self.0.update(Ordering::Relaxed, Ordering::Relaxed, |count| count + u8::from(count < SLOW));
    }
}
