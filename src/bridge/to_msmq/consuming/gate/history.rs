//! What a route keeps on disk about the messages that it has taken from a queue.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::bridge::tracking::deliveries::Attempt;

const FIRST_PAUSE: Duration = Duration::from_secs(2);
const MAX_PAUSE: Duration = Duration::from_hours(1);
/// The default of RabbitMQ 4, which discards a message at its next return.
pub(crate) const DELIVERY_LIMIT: u32 = 20;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct History {
    /// How often the messages have gone back. It includes the end of the current channel, which may be a crash.
    pub(super) returns: u32,
    /// How many of the latest channels have ended before a delivery showed the broker's count.
    pub(super) unverified: u32,
    /// Whether the route has paused for them before.
    pub(super) has_paused: bool,
    pub(super) shortage: Option<Shortage>,
    /// Whether messages have gone back at [`DELIVERY_LIMIT`], and have not come again.
    pub(super) may_have_lost: bool,
    /// A raised prefetch. The next consumer must take all returned messages at once. It has a note of its own.
    #[serde(skip)]
    pub(crate) prefetch: Option<u16>,
}

/// Messages have not fitted into an outgoing queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Shortage {
    pub(super) queue: u32,
    /// The size of the message that waits for room, or 0 once that is stored.
    pub(super) next: u64,
    /// The size of the largest message around it.
    pub(super) largest: u64,
}

impl History {
    /// An unreadable note counts as none: the next delivery shows the broker's count.
    pub(crate) fn decode(note: Option<&[u8]>, prefetch: Option<u16>) -> Self {
        Self { prefetch, ..note.and_then(|note| serde_json::from_slice(note).ok()).unwrap_or_default() }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Returns a note of the size of the message that did not fit. A disk can be full although it shows free space.
    pub(crate) fn encode_as_probe(&self) -> Option<Vec<u8>> {
        let size = usize::try_from(self.shortage?.largest).ok()?;
        let mut note = self.encode();
        note.resize(note.len().max(size), b' ');
        Some(note)
    }

    /// Whether the route has nothing to look after.
    pub(super) const fn is_clear(&self) -> bool {
        self.returns <= 1 && self.shortage.is_none() && !self.may_have_lost
    }

    pub(super) const fn has_many_returns(&self) -> bool {
        self.returns >= Attempt::MANY_RETURNS
    }

    /// Returns how long process and connection have to last before the next channel. That doubles with each return, and so
    /// ends up above the time between failures that keep coming. The first pause is short, whoever has caused the returns.
    pub(super) fn pause(&self) -> Duration {
        // A route that keeps missing the count assumes that two other bridges return the messages as often.
        let by_others = self.unverified.saturating_sub(2).saturating_mul(2);
        match self.returns.saturating_add(by_others).checked_sub(Attempt::MANY_RETURNS + 1) {
            None => Duration::ZERO,
            Some(_) if !self.has_paused => FIRST_PAUSE,
            Some(excess) => FIRST_PAUSE.saturating_mul(2_u32.saturating_pow(excess)).min(MAX_PAUSE),
        }
    }

    pub(super) fn on_take(&mut self, is_queue_empty: bool) {
        self.has_paused |= !self.pause().is_zero();
        if !is_queue_empty {
            self.returns = self.returns.saturating_add(1);
            self.unverified = self.unverified.saturating_add(1);
        }
    }

    /// Notes that the channel has ended.
    pub(super) const fn on_return(&mut self) {
        self.may_have_lost |= self.returns == DELIVERY_LIMIT + 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_grows_with_the_count_of_the_broker() {
        fn pauses<const N: usize>(returns: [u32; N]) -> [u64; N] {
            let mut history = History::default();
            returns.map(|returns| {
                // The queue can look empty while another bridge holds the messages.
                history.on_take(true);
                history = History::decode(Some(&History { returns, ..history }.encode()), None);
                history.pause().as_secs()
            })
        }
        assert_eq!(pauses([1, 2, 3, 4, 5, 6, 6, 1]), [0, 0, 0, 2, 4, 8, 8, 0]);
        assert_eq!(pauses([4, 7, 10, 13, 16]), [2, 16, 128, 1024, 3600], "three bridges take turns");
        assert_eq!(pauses([19, u32::MAX]), [2, 3600], "one failure causes only a short pause");
    }

    #[test]
    fn the_pause_grows_faster_while_no_delivery_shows_the_count() {
        let mut history = History::default();
        let pauses = [(); 5].map(|()| {
            history.on_take(false);
            history.pause().as_secs()
        });
        assert_eq!(pauses, [0, 0, 2, 32, 256]);
    }
}
