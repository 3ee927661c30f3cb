//! Estimates the clock skew between senders and this machine.

use parking_lot::Mutex;

/// Tracks the largest clock skew between senders and this machine over the last ten minutes, estimated from sent times.
///
/// A sent time in the future shows a clock that is ahead. One in the past proves nothing, because the message may have
/// been queued; but the youngest message of a session in each minute gives an upper bound on how far the sender's clock
/// is behind.
#[derive(Debug, Default)]
pub struct Skew(Mutex<[SkewBucket; MINUTES]>);

#[derive(Clone, Copy, Debug, Default)]
struct SkewBucket {
    number: u64,
    ahead: u64,
    behind: u64,
}

/// The number of one-minute buckets that are kept.
const MINUTES: usize = 10;
/// The length of a bucket, in seconds.
const MINUTE: u64 = 60;

/// The largest clock skew in each direction, in seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SkewReading {
    /// How far a sender's clock is ahead of this machine's.
    pub ahead: u64,
    /// An upper bound on how far a sender's clock is behind this machine's.
    pub behind: u64,
}

/// Estimates the clock skew from the messages of one session. Owned by the session's receiver.
#[derive(Debug, Default)]
pub(crate) struct SessionSkew {
    minute: u64,
    youngest: Option<u64>,
}

impl SessionSkew {
    /// Records a message's sent time by the sender's clock and its arrival time by the local one, both in Unix seconds.
    pub(crate) fn note(&mut self, all: &Skew, sent: u64, now: u64) {
        if sent > now {
            all.put(now, |minute| minute.ahead = minute.ahead.max(sent - now));
        }
        if now / MINUTE != self.minute {
            self.settle(all);
            self.minute = now / MINUTE;
        }
        let age = now.saturating_sub(sent);
        self.youngest = Some(self.youngest.map_or(age, |youngest| youngest.min(age)));
    }

    /// Adds the pending estimate to `all`. Call it at the end of a session.
    pub(crate) fn settle(&mut self, all: &Skew) {
        if let Some(youngest) = self.youngest.take().filter(|youngest| *youngest > 0) {
            all.put(self.minute * MINUTE, |minute| minute.behind = minute.behind.max(youngest));
        }
    }
}

impl Skew {
    /// Returns the largest skew of the last ten minutes. `now` is in Unix seconds.
    pub fn largest(&self, now: u64) -> SkewReading {
        let minutes = self.0.lock();
        let counts = |minute: &&SkewBucket| now / MINUTE - minute.number.min(now / MINUTE) < MINUTES as u64;
        minutes.iter().filter(counts).fold(SkewReading::default(), |largest, minute| SkewReading {
            ahead: largest.ahead.max(minute.ahead),
            behind: largest.behind.max(minute.behind),
        })
    }

    fn put(&self, now: u64, change: impl FnOnce(&mut SkewBucket)) {
        let number = now / MINUTE;
        let mut minutes = self.0.lock();
        let place = usize::try_from(number % MINUTES as u64).unwrap_or_default();
        let Some(minute) = minutes.get_mut(place) else { return };
        if minute.number < number {
            *minute = SkewBucket { number, ..SkewBucket::default() };
        }
        // Ignore an update for a minute whose bucket has since been reused.
        if minute.number == number {
            change(minute);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: u64 = 1_700_000_000;

    #[test]
    fn a_fast_clock_is_reported_at_once_and_for_ten_minutes() {
        let all = Skew::default();
        let mut session = SessionSkew::default();
        session.note(&all, NOW + 400, NOW);
        session.note(&all, NOW + 300, NOW + 1);
        assert_eq!(all.largest(NOW + 2), SkewReading { ahead: 400, behind: 0 });
        assert_eq!(all.largest(NOW + 500).ahead, 400);
        assert_eq!(all.largest(NOW + 700).ahead, 0);
    }

    /// A backlog is not mistaken for skew if a recent message arrives with it.
    #[test]
    fn a_slow_clock_is_measured_by_the_newest_message_of_a_session() {
        let all = Skew::default();
        let mut waited = SessionSkew::default();
        for age in [7200, 3600, 2] {
            waited.note(&all, NOW - age, NOW);
        }
        waited.settle(&all);
        assert_eq!(all.largest(NOW).behind, 2);
        let mut behind = SessionSkew::default();
        behind.note(&all, NOW - 900, NOW);
        behind.note(&all, NOW + 1 - 900, NOW + 1);
        assert_eq!(all.largest(NOW).behind, 2, "the minute is not over");
        behind.note(&all, NOW + 60 - 880, NOW + 60);
        assert_eq!(all.largest(NOW + 60).behind, 900);
        behind.settle(&all);
        assert_eq!(all.largest(NOW + 600).behind, 880, "the first minute is forgotten");
    }
}
