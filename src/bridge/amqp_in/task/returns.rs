//! Keeps a route from using up the delivery limit of its messages. A state machine without I/O.
//!
//! The rule is that the more often the broker has counted a return, the longer the route waits before it risks another.

use std::time::Duration;

use crate::bridge::amqp_in::consumer::{BlockReason, CloseReason, MAX_BACKLOG_BYTES, Returned};
use crate::bridge::deliveries::Attempt;

const FIRST_PAUSE: Duration = Duration::from_secs(2);
const MAX_PAUSE: Duration = Duration::from_hours(1);

/// What the last channel with deliveries has returned.
#[derive(Debug, Default)]
pub(super) struct Returns {
    count: u32,
    pause: Duration,
    /// The mean size of the deliveries, if they went back for lack of space.
    overflowed: Option<u64>,
}

impl Returns {
    /// Returns how long the connection has to last before the route consumes again. That time grows only while the
    /// failures continue, so it ends up just above the time between them.
    pub(super) fn on_close(&mut self, reason: &CloseReason, Returned { mut count, mean_size }: Returned) -> Duration {
        let overflowed = reason.is_lack_of_space().then_some(mean_size);
        if std::mem::replace(&mut self.overflowed, overflowed).and(overflowed).is_some() {
            // A queue that counts nothing has no limit, but would still deliver the same window again and again.
            count = count.max(self.count.saturating_add(1));
        }
        // Other bridges may have returned the messages too. A count that has fallen is that of other messages.
        let factor = count.checked_sub(self.count).map_or(0, |rise| 2_u32.saturating_pow(rise));
        self.count = count;
        let has_failed = matches!(reason, CloseReason::Lost(_) | CloseReason::Blocked(BlockReason::Deferred(_)));
        self.pause = if has_failed && self.are_many() {
            self.pause.saturating_mul(factor).clamp(FIRST_PAUSE, MAX_PAUSE)
        } else {
            self.pause * factor.min(1)
        };
        if has_failed { self.pause } else { Duration::ZERO }
    }

    pub(super) const fn are_many(&self) -> bool {
        self.count >= Attempt::MANY_RETURNS
    }

    /// Returns a prefetch whose deliveries fit into memory and quota, if the usual one keeps overflowing them. Otherwise
    /// its last messages would go back once for every quota of messages before them.
    pub(super) fn prefetch_limit(&self, quota: u64) -> Option<u16> {
        let size = self.overflowed.filter(|_| self.count >= Attempt::MANY_RETURNS - 1)?.max(1);
        Some(u16::try_from(quota.min(MAX_BACKLOG_BYTES as u64) / 2 / size).unwrap_or(u16::MAX).max(1))
    }
}

#[cfg(test)]
mod tests {
    use connector_api::Fault;

    use super::*;
    use crate::store::QueueId;

    /// Returns the pauses, in seconds, after lost channels whose deliveries had these counts.
    fn pauses<const N: usize>(counts: [u32; N]) -> [u64; N] {
        let mut returns = Returns::default();
        let lost = CloseReason::Lost(Fault::unclassified("cut"));
        counts.map(|count| returns.on_close(&lost, Returned { count, mean_size: 1 }).as_secs())
    }

    #[test]
    fn the_pause_grows_with_the_count_of_the_broker() {
        assert_eq!(pauses([0, 1, 2, 3, 4, 5, 5, 0]), [0, 0, 0, 2, 4, 8, 8, 0]);
        assert_eq!(pauses([3, 6, 9, 12, 15]), [2, 16, 128, 1024, 3600], "three bridges take turns");
        assert_eq!(pauses([18, u32::MAX, 7]), [2, 3600, 2], "one failure causes only a short pause");
    }

    #[test]
    fn a_window_that_keeps_overflowing_shrinks_to_what_fits() {
        let mut returns = Returns::default();
        let full = CloseReason::Blocked(BlockReason::NoSpace(QueueId(1), 1));
        for _ in 0..3 {
            assert_eq!(returns.prefetch_limit(1 << 20), None);
            assert!(returns.on_close(&full, Returned { count: 0, mean_size: 50_000 }).is_zero());
        }
        assert_eq!([1 << 20, 1 << 30, 1].map(|quota| returns.prefetch_limit(quota)), [Some(10), Some(335), Some(1)]);
    }
}
