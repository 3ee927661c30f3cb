//! Measures the time from storing a message to its confirm by the broker.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use msmq::Moment;
use parking_lot::{Mutex, MutexGuard};

/// A histogram of the time from storing a message to its confirm by the broker.
///
/// The store records only whole seconds. Recent arrival times are therefore tracked here, to two milliseconds; older
/// messages, and those from before the last start, are timed in whole seconds.
#[derive(Debug, Default)]
pub(crate) struct Latency {
    arrivals: Mutex<VecDeque<ArrivalRange>>,
    /// One count per bucket of [`Latency::BOUNDS`], and a last one for longer times.
    counts: [AtomicU64; Latency::BOUNDS.len() + 1],
    /// The sum of all latencies, in microseconds.
    sum: AtomicU64,
}

/// A range of arrival numbers of messages that were stored at about the same time.
#[derive(Clone, Copy, Debug)]
struct ArrivalRange {
    first: u64,
    last: u64,
    at: Moment,
}

/// A snapshot of the latency histogram.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LatencyReading {
    /// The cumulative count up to each of [`Latency::BOUNDS`], followed by the total count.
    pub cumulative: Vec<u64>,
    /// The sum of all latencies, in seconds.
    pub sum: f64,
}

/// Messages stored within this interval share one arrival time.
const GRAIN: Duration = Duration::from_millis(2);
/// The most arrival ranges tracked: four seconds of a continuously busy route.
const MAX_ARRIVAL_RANGES: usize = 2048;

impl Latency {
    /// The upper bounds of the buckets, in seconds.
    pub(crate) const BOUNDS: [f64; 14] =
        [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 10.0, 60.0, 600.0, 3600.0, 86_400.0];

    /// Records when the message with this arrival number was stored. Call it in arrival order.
    pub(crate) fn stored(&self, arrival: u64, now: Moment) {
        let mut arrivals = self.locked();
        match arrivals.back_mut() {
            Some(last) if now.saturating_since(last.at) < GRAIN => last.last = last.last.max(arrival),
            _ => {
                if arrivals.len() >= MAX_ARRIVAL_RANGES {
                    arrivals.pop_front();
                }
                arrivals.push_back(ArrivalRange { first: arrival, last: arrival, at: now });
            }
        }
    }

    /// Records the latency of confirmed messages. Each is given by its arrival number and its age in whole seconds,
    /// which is the fallback.
    pub(crate) fn confirmed(&self, messages: impl IntoIterator<Item = (u64, Duration)>, now: Moment) {
        let arrivals = self.locked();
        for (arrival, roughly) in messages {
            let behind = arrivals.partition_point(|known| known.first <= arrival);
            let known = behind.checked_sub(1).and_then(|place| arrivals.get(place));
            let exactly = known.filter(|known| arrival <= known.last).map(|known| now.saturating_since(known.at));
            self.took(exactly.unwrap_or(roughly));
        }
    }

    /// Returns a lower bound on a message's age, by the monotonic clock. An untracked message is at least as old as the
    /// next tracked one. Returns `None` if neither it nor a later one is tracked.
    pub(crate) fn at_least(&self, arrival: u64, now: Moment) -> Option<Duration> {
        let arrivals = self.locked();
        let place = arrivals.partition_point(|known| known.last < arrival);
        arrivals.get(place).map(|known| now.saturating_since(known.at))
    }

    /// Returns a snapshot of the histogram.
    pub(crate) fn read(&self) -> LatencyReading {
        let mut so_far = 0;
        let cumulative = self.counts.iter().map(|count| {
            so_far += count.load(Ordering::Relaxed);
            so_far
        });
        let cumulative = cumulative.collect();
        LatencyReading { cumulative, sum: Duration::from_micros(self.sum.load(Ordering::Relaxed)).as_secs_f64() }
    }

    fn took(&self, time: Duration) {
        let seconds = time.as_secs_f64();
        let bucket = Self::BOUNDS.partition_point(|bound| *bound < seconds);
        if let Some(count) = self.counts.get(bucket) {
            count.fetch_add(1, Ordering::Relaxed);
        }
        self.sum.fetch_add(u64::try_from(time.as_micros()).unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    fn locked(&self) -> MutexGuard<'_, VecDeque<ArrivalRange>> {
        // Poisoning is harmless, because each change is a single step.
        self.arrivals.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(millis: u64) -> Moment {
        Moment::from_start(Duration::from_millis(millis))
    }

    #[test]
    fn recent_messages_are_timed_exactly_and_older_ones_to_the_second() {
        let latency = Latency::default();
        latency.stored(10, at(1000));
        latency.stored(12, at(1001));
        latency.stored(20, at(1500));
        // 11 belongs to another queue and is not confirmed here; 15 was not tracked, and 5 was stored before the start.
        let roughly = Duration::from_secs(30);
        latency.confirmed([(10, roughly), (12, roughly), (20, roughly), (15, roughly), (5, roughly)], at(1600));
        let LatencyReading { cumulative, sum } = latency.read();
        let up_to = |bound: f64| cumulative[Latency::BOUNDS.partition_point(|known| *known < bound)];
        assert_eq!((up_to(0.05), up_to(0.1), up_to(0.5), up_to(1.0), up_to(60.0)), (0, 1, 1, 3, 5));
        assert_eq!(cumulative.last(), Some(&5));
        assert!((sum - (0.6 + 0.6 + 0.1 + 60.0)).abs() < 1e-6, "{sum}");
    }

    #[test]
    fn a_message_is_at_least_as_old_as_later_arrivals() {
        let latency = Latency::default();
        assert_eq!(latency.at_least(1, at(1000)), None);
        latency.stored(10, at(1000));
        latency.stored(20, at(5000));
        let seconds = |arrival| latency.at_least(arrival, at(9000)).map(|here| here.as_secs());
        assert_eq!([1, 10, 11, 20, 21].map(seconds), [Some(8), Some(8), Some(4), Some(4), None]);
    }

    #[test]
    fn bucket_bounds_are_inclusive_and_tracking_is_bounded() {
        let latency = Latency::default();
        for number in 0..10_000 {
            latency.stored(number, at(5 * number));
        }
        assert_eq!(latency.locked().len(), MAX_ARRIVAL_RANGES);
        latency.confirmed([(9999, Duration::ZERO)], at(5 * 9999 + 5));
        assert_eq!(latency.read().cumulative.first(), Some(&1));
        latency.confirmed([(0, Duration::from_hours(48))], at(50_000));
        let counted = latency.read().cumulative;
        assert_eq!(counted[counted.len() - 2..], [1, 2], "longer than all bounds");
    }
}
