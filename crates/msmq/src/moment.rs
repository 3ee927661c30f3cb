use std::ops::{Add, Sub};
use std::time::Duration;

/// A point in monotonic time, measured from an arbitrary origin.
///
/// The protocol code never reads a clock: [`net::Clock`](crate::net::Clock) derives moments from the operating system's
/// monotonic clock, and tests construct them directly.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Moment(Duration);

impl Moment {
    /// The origin.
    pub const ZERO: Self = Self(Duration::ZERO);

    /// Returns the moment `since_start` after [`Moment::ZERO`].
    pub const fn from_start(since_start: Duration) -> Self {
        Self(since_start)
    }

    /// Returns the time elapsed since [`Moment::ZERO`].
    pub const fn since_start(self) -> Duration {
        self.0
    }

    /// Returns the milliseconds since [`Moment::ZERO`] modulo 2^32, for `EstablishConnectionHeader.TimeStamp`.
    pub const fn as_timestamp(self) -> u32 {
        self.0.as_millis() as u32
    }

    /// Returns the time elapsed since `earlier`, or zero if `earlier` is later.
    pub const fn saturating_since(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

impl Add<Duration> for Moment {
    type Output = Self;

    fn add(self, wait: Duration) -> Self {
        Self(self.0.saturating_add(wait))
    }
}

impl Sub for Moment {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        self.saturating_since(earlier)
    }
}
