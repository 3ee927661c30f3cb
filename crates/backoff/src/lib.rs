//! Exponential back-off. It uses no clock and no random number generator, so that simulations stay deterministic.

use std::time::Duration;

/// A delay that doubles with each consecutive failure, up to a limit.
#[derive(Clone, Copy, Debug)]
pub struct Exponential {
    /// The delay after the first failure.
    pub first: Duration,
    /// The maximum delay.
    pub longest: Duration,
}

impl Exponential {
    /// The back-off for retrying anything at a broker.
    pub const BROKER: Self = Self { first: Duration::from_millis(100), longest: Duration::from_secs(10) };

    /// Returns the delay after this many consecutive failures; zero counts as one.
    pub fn delay(self, failures: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(failures.saturating_sub(1))).min(self.longest)
    }

    /// Returns between half of the [`delay`](Self::delay) and all of it, so that clients do not retry in lockstep.
    /// `random` is a number from 0 to 1.
    pub fn jittered(self, failures: u32, random: f64) -> Duration {
        self.delay(failures).mul_f64(0.5 + random.clamp(0.0, 1.0) / 2.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_up_to_the_limit() {
        let delays = [0, 1, 2, 3, 7, 8, 33, u32::MAX].map(|failures| Exponential::BROKER.delay(failures).as_millis());
        assert_eq!(delays, [100, 100, 200, 400, 6400, 10_000, 10_000, 10_000]);
    }

    #[test]
    fn jitter_subtracts_up_to_half() {
        let delays = [-1.0, 0.0, 0.5, 1.0, 2.0].map(|random| Exponential::BROKER.jittered(8, random).as_millis());
        assert_eq!(delays, [5000, 5000, 7500, 10_000, 10_000]);
    }
}
