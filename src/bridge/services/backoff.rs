use std::time::Duration;

use mqbridge_backoff::Exponential;

/// Counts a route's consecutive failures, and returns the delay before each retry.
#[derive(Debug)]
pub(crate) struct Backoff {
    failures: u32,
}

impl Backoff {
    pub(crate) const fn new() -> Self {
        Self { failures: 0 }
    }

    /// Returns the next delay, between half the current step and all of it. `chance` is a random number from 0 to 1.
    pub(crate) fn step(&mut self, chance: f64) -> Duration {
        self.failures = self.failures.saturating_add(1);
        Exponential::BROKER.jittered(self.failures, chance)
    }

    pub(crate) const fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delays_double_up_to_ten_seconds_and_can_be_reset() {
        let mut backoff = Backoff::new();
        let waits: Vec<_> = (0..9).map(|_| backoff.step(1.0).as_millis()).collect();
        assert_eq!(waits, [100, 200, 400, 800, 1600, 3200, 6400, 10_000, 10_000]);
        backoff.reset();
        assert_eq!(backoff.step(0.0), Duration::from_millis(50));
    }
}
