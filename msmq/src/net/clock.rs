use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::Moment;

/// The one place that reads the operating system's clocks.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    start: tokio::time::Instant,
    /// By how many seconds its wall clock is off.
    off_by: Option<&'static AtomicI64>,
}

impl Clock {
    /// A clock whose moments count from now.
    #[expect(clippy::disallowed_methods, reason = "this is where time comes in")]
    pub fn start() -> Self {
        Self { start: tokio::time::Instant::now(), off_by: None }
    }

    /// The same with a wall clock that is off by so many seconds, which may change: what happens when somebody sets the
    /// clock of the machine can then be seen.
    #[must_use]
    pub const fn off_by(self, seconds: &'static AtomicI64) -> Self {
        Self { off_by: Some(seconds), ..self }
    }

    /// Monotonic time, for the protocol's timers.
    #[expect(clippy::disallowed_methods, reason = "this is where time comes in")]
    pub fn now(&self) -> Moment {
        Moment::from_start(tokio::time::Instant::now().saturating_duration_since(self.start))
    }

    /// The runtime's instant for a moment, for its sleeps.
    pub fn instant(&self, moment: Moment) -> tokio::time::Instant {
        self.start + moment.since_start()
    }

    /// Sleeps until a moment. Cancel safe.
    pub async fn sleep_until(&self, moment: Moment) {
        tokio::time::sleep_until(self.instant(moment)).await;
    }

    /// Sleeps for a while. Cancel safe.
    pub async fn sleep(&self, wait: Duration) {
        tokio::time::sleep(wait).await;
    }

    /// Wall clock time: seconds since 1970 (UTC). Zero for a clock before that.
    pub fn unix_now(&self) -> u64 {
        self.since_epoch().as_secs()
    }

    /// [`Self::unix_now`] with fractions of a second.
    #[expect(clippy::disallowed_methods, reason = "this is where time comes in")]
    pub fn since_epoch(&self) -> Duration {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let offset = self.off_by.map_or(0, |seconds| seconds.load(Ordering::Relaxed));
        Duration::new(now.as_secs().saturating_add_signed(offset), now.subsec_nanos())
    }
}
