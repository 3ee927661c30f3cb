use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::Moment;

/// The source of monotonic and wall-clock time. No other code reads the operating system's clocks.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    start: tokio::time::Instant,
    /// An offset added to the wall clock, in seconds.
    off_by: Option<&'static AtomicI64>,
}

impl Clock {
    /// Creates a clock whose moments count from now.
    #[expect(clippy::disallowed_methods, reason = "the only place that reads the system's clocks")]
    pub fn start() -> Self {
        Self { start: tokio::time::Instant::now(), off_by: None }
    }

    /// Returns this clock with a variable offset on its wall clock, to simulate changes of the system time.
    #[must_use]
    pub const fn off_by(self, seconds: &'static AtomicI64) -> Self {
        Self { off_by: Some(seconds), ..self }
    }

    /// Returns the monotonic time, for the protocol's timers.
    #[expect(clippy::disallowed_methods, reason = "the only place that reads the system's clocks")]
    pub fn now(&self) -> Moment {
        Moment::from_start(tokio::time::Instant::now().saturating_duration_since(self.start))
    }

    /// Converts a moment to a tokio `Instant`.
    pub fn instant(&self, moment: Moment) -> tokio::time::Instant {
        self.start + moment.since_start()
    }

    /// Sleeps until a moment. Cancel safe.
    pub async fn sleep_until(&self, moment: Moment) {
        tokio::time::sleep_until(self.instant(moment)).await;
    }

    /// Sleeps for a duration. Cancel safe.
    pub async fn sleep(&self, wait: Duration) {
        tokio::time::sleep(wait).await;
    }

    /// Returns the wall-clock time in seconds since 1970 (UTC), or zero if the clock is set before that.
    pub fn unix_now(&self) -> u64 {
        self.since_epoch().as_secs()
    }

    /// Like [`Self::unix_now`], with fractions of a second.
    #[expect(clippy::disallowed_methods, reason = "the only place that reads the system's clocks")]
    pub fn since_epoch(&self) -> Duration {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let offset = self.off_by.map_or(0, |seconds| seconds.load(Ordering::Relaxed));
        Duration::new(now.as_secs().saturating_add_signed(offset), now.subsec_nanos())
    }
}
