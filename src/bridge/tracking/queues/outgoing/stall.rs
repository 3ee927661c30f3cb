//! Detects outgoing queues whose messages wait without any being acknowledged.
//!
//! The counters are sampled, so sending a message costs nothing more. The session's state is not consulted: a machine can
//! acknowledge a session and still ignore every transactional message in it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use msmq::Moment;

use super::OutgoingQueues;
use super::queue::OutgoingQueue;

/// A working destination acknowledges within ten seconds (MS-MQQB 3.1.3.2).
pub(crate) const MAX_ACK_DELAY: Duration = Duration::from_secs(15);

/// A queue that expiry has emptied continues its stall if the next message comes within this time. Otherwise messages with
/// short time limits would hide a dead destination.
const MAX_GAP: Duration = Duration::from_mins(5);

/// A period in which a queue has had messages, and none was acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stall {
    pub(crate) duration: Duration,
    /// The start of the stall, in Unix seconds.
    pub(crate) since: u64,
    /// For how much of it the queue has been waiting for the destination, and not for a shared ledger or the disk.
    pub(crate) on_destination: Duration,
}

#[derive(Clone, Copy, Debug, Default)]
struct StallSample {
    waiting: u64,
    acknowledged: u64,
    expired: u64,
    is_held: bool,
}

#[derive(Debug, Default)]
pub(crate) struct StallTimer {
    /// The start of the stall, by the monotonic clock and by the wall clock.
    start: Option<(Moment, u64)>,
    /// The last sample in which messages waited.
    last: (Moment, StallSample),
    /// The last sample in which the bridge itself held the messages back.
    held_at: Moment,
}

impl StallTimer {
    /// Returns `None` while the queue is empty.
    fn sample(&mut self, counts: StallSample, now: Moment, unix_now: u64) -> Option<Stall> {
        let (last_at, last) = self.last;
        let is_empty = counts.waiting == 0;
        // The stall ends if the queue was purged or moved, or was emptied by expiry long ago.
        let is_over = is_empty && (counts.expired == last.expired || now.saturating_since(last_at) > MAX_GAP);
        if is_over || counts.acknowledged != last.acknowledged {
            self.start = None;
        }
        if is_empty {
            return None;
        }
        self.last = (now, counts);
        let (start, since) = *self.start.get_or_insert((now, unix_now));
        if counts.is_held {
            self.held_at = now;
        }
        let on_destination = now.saturating_since(start.max(self.held_at));
        Some(Stall { duration: now.saturating_since(start), since, on_destination })
    }
}

impl OutgoingQueues {
    /// Samples all queues, from memory. Returns the destinations that have messages waiting, however briefly.
    pub(crate) fn sample_stalls(&self) -> Vec<(String, Stall)> {
        let queues = self.all();
        let named = |queue: &OutgoingQueue| self.sample(queue).map(|it| (queue.state.destination().to_owned(), it));
        queues.iter().filter_map(|queue| named(queue)).collect()
    }

    pub(super) fn sample(&self, queue: &OutgoingQueue) -> Option<Stall> {
        let waits_for_tracker = queue.waits_for_tracker.load(Ordering::Relaxed);
        let is_stranded = queue.stranded_by().is_some();
        // Stranded messages are a problem of their own, and no acknowledgment is due for them.
        let has_only_stranded = is_stranded && !waits_for_tracker && !queue.is_awaiting_destination();
        // The counters are read under the lock, so that concurrent samples apply in order.
        let mut timer = queue.stall.lock();
        let counts = StallSample {
            waiting: if has_only_stranded { 0 } else { self.0.services.store.depth(queue.id).messages },
            acknowledged: queue.sent.load(Ordering::Relaxed),
            expired: queue.expired.load(Ordering::Relaxed),
            is_held: waits_for_tracker || !self.0.services.disk.works(),
        };
        timer.sample(counts, self.0.services.clock.now(), self.0.services.clock.unix_now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The stall in seconds after these samples of (second, waiting, acknowledged, expired).
    fn after(samples: &[(u64, u64, u64, u64)]) -> Option<u64> {
        let mut timer = StallTimer::default();
        let mut stall = None;
        for &(second, waiting, acknowledged, expired) in samples {
            let now = Moment::from_start(Duration::from_secs(second));
            stall = timer.sample(StallSample { waiting, acknowledged, expired, is_held: false }, now, 1000 + second);
            assert!(stall.is_none_or(|stall| stall.since + stall.duration.as_secs() == 1000 + second));
        }
        stall.map(|stall| stall.duration.as_secs())
    }

    #[test]
    fn a_stall_begins_with_the_first_waiting_message() {
        assert_eq!(after(&[(0, 0, 0, 0), (900, 0, 0, 0)]), None);
        assert_eq!(after(&[(0, 0, 7, 0), (900, 1, 7, 0), (1000, 5, 7, 0)]), Some(100));
    }

    #[test]
    fn each_acknowledgment_restarts_the_timer() {
        assert_eq!(after(&[(0, 9, 0, 0), (200, 9, 1, 0), (400, 9, 2, 0), (410, 9, 2, 0)]), Some(10));
    }

    #[test]
    fn the_time_that_the_bridge_holds_messages_back_is_not_the_destinations() {
        let mut timer = StallTimer::default();
        let stalls = [(0, false), (50, true), (70, false)].map(|(second, is_held)| {
            let sample = StallSample { waiting: 1, is_held, ..StallSample::default() };
            timer.sample(sample, Moment::from_start(Duration::from_secs(second)), 0)
        });
        assert_eq!(
            stalls[2].map(|stall| [stall.duration, stall.on_destination].map(|it| it.as_secs())),
            Some([70, 20])
        );
    }

    #[test]
    fn expiry_is_not_progress() {
        assert_eq!(after(&[(0, 9, 0, 0), (200, 5, 0, 4), (400, 1, 0, 8)]), Some(400));
        assert_eq!(after(&[(0, 1, 0, 0), (30, 1, 0, 0), (31, 0, 0, 1), (119, 0, 0, 1), (120, 1, 0, 1)]), Some(120));
    }

    #[test]
    fn a_purge_or_a_long_gap_ends_the_stall() {
        assert_eq!(after(&[(0, 9, 0, 0), (400, 9, 0, 0), (401, 0, 0, 0), (402, 1, 0, 0)]), Some(0));
        assert_eq!(after(&[(0, 1, 0, 0), (31, 0, 0, 1), (400, 0, 0, 1), (401, 1, 0, 1)]), Some(0));
    }
}
