//! Deadlines of outgoing messages, and the schedule of scans for expired ones.

use std::time::Duration;

use msmq::Moment;

use crate::store::Depth;

/// Schedules the scans for expired messages in a queue that cannot send. A scan runs only once a message has expired,
/// and a long queue is scanned less often. Expiry uses the wall clock, which can jump; the pause between scans uses the
/// monotonic clock.
#[derive(Debug, Default)]
pub(super) struct ExpiryScanSchedule {
    /// The earliest deadline among the messages scanned.
    first: Option<u64>,
    /// The earliest time for the next full scan.
    not_before: Moment,
}

impl ExpiryScanSchedule {
    /// The pause for each message and each mebibyte that the next scan has to read. A scan's own duration is no measure,
    /// because it includes waits for the disk and for operators.
    const PAUSE_PER_MESSAGE: Duration = Duration::from_micros(100);
    const PAUSE_PER_MIB: Duration = Duration::from_millis(40);
    const MIN_PAUSE: Duration = Duration::from_secs(2);

    /// Whether a full scan is due: a message has expired by `unix_now`, and the pause is over.
    pub(super) fn is_due(&self, unix_now: u64, now: Moment) -> bool {
        now >= self.not_before && self.first.is_some_and(|first| unix_now > first)
    }

    /// Returns when the next full scan is due, unless the wall clock jumps. `None` if no message can expire.
    pub(super) fn due_at(&self, unix_now: u64, now: Moment) -> Option<Moment> {
        let left = self.first?.saturating_add(1).saturating_sub(unix_now);
        Some(self.not_before.max(now + Duration::from_secs(left)))
    }

    /// Records the start of a full scan.
    pub(super) const fn begin(&mut self) {
        self.first = None;
    }

    /// Records the deadline of a message that has not expired yet.
    pub(super) fn saw(&mut self, deadline: Option<u64>) {
        if let Some(deadline) = deadline {
            self.first = Some(self.first.map_or(deadline, |first| first.min(deadline)));
        }
    }

    /// Records the end of a scan, and starts the pause. `left` is what remains in the queue.
    pub(super) fn ended(&mut self, left: Depth, now: Moment) {
        let times = |pause: Duration, count: u64| pause * u32::try_from(count).unwrap_or(u32::MAX);
        let pause = times(Self::PAUSE_PER_MESSAGE, left.messages) + times(Self::PAUSE_PER_MIB, left.bytes >> 20);
        self.not_before = now + pause.max(Self::MIN_PAUSE);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_that_cannot_send_needs_no_timer_before_its_first_deadline() {
        let at = |seconds| Moment::from_start(Duration::from_secs(seconds));
        let mut sweeps = ExpiryScanSchedule::default();
        sweeps.saw(None);
        assert_eq!(sweeps.due_at(100, at(0)), None);
        sweeps.saw(Some(150));
        assert_eq!(sweeps.due_at(100, at(0)), Some(at(51)));
        assert!(sweeps.is_due(151, at(51)));
        sweeps.ended(Depth::default(), at(60));
        assert_eq!(sweeps.due_at(160, at(60)), Some(at(62)), "a message that had to stay waits for the pause");
    }

    #[test]
    fn an_expiry_scan_runs_only_after_a_deadline_and_is_rate_limited() {
        let at = |seconds| Moment::from_start(Duration::from_secs(seconds));
        let mut sweeps = ExpiryScanSchedule::default();
        assert!(!sweeps.is_due(100, at(0)));
        sweeps.saw(None);
        sweeps.saw(Some(150));
        sweeps.saw(Some(170));
        assert!(!sweeps.is_due(150, at(50)), "the last second is the message's own");
        assert!(sweeps.is_due(151, at(51)));
        sweeps.begin();
        sweeps.saw(Some(170));
        sweeps.ended(Depth { messages: 1_000_000, bytes: 2500 << 20 }, at(61));
        assert!(!sweeps.is_due(360, at(260)), "a long queue rests for long");
        assert!(sweeps.is_due(361, at(261)));
        sweeps.begin();
        sweeps.ended(Depth { messages: 300, bytes: 1 << 20 }, at(261));
        assert!(!sweeps.is_due(10_000, at(10_000)));
        sweeps.saw(Some(170));
        assert!(sweeps.is_due(171, at(263)), "the wall clock was set back");
    }
}
