//! What a route keeps on disk about the messages that it has taken from a queue.

use std::collections::BTreeSet;
use std::time::Duration;

use connector_api::{Fault, FaultKind};
use msmq::wire::MAX_PACKET_SIZE;
use serde::{Deserialize, Serialize};

use crate::bridge::to_msmq::consuming::consumer::{CloseReason, Observation};
use crate::bridge::tracking::deliveries::Attempt;

const FIRST_PAUSE: Duration = Duration::from_secs(2);
const MAX_PAUSE: Duration = Duration::from_hours(1);
/// The default of RabbitMQ 4, which discards a message at its next return.
const DELIVERY_LIMIT: u32 = 20;
/// Returned messages are gone if none has come for this long. Until then, another consumer may hold them.
const MEMORY: Duration = Duration::from_mins(1);
const RETURNS: &str = "the same messages keep going back to the broker";
const INTERRUPTIONS: &str = "the route keeps being interrupted before a message arrives";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct History {
    /// How often the messages have gone back. It includes the end of the current channel, which may be a crash.
    pub(super) returns: u32,
    /// How many of the latest channels have ended before a delivery showed the broker's count.
    pub(super) unverified: u32,
    /// Whether a delivery has shown that they have gone back. Otherwise `returns` only counts interrupted channels.
    pub(super) has_seen_returns: bool,
    /// Whether the route has paused for them before.
    pub(super) has_paused: bool,
    /// Whether the disk did not take them.
    pub(crate) was_disk_full: bool,
    /// Whether messages have gone back at [`DELIVERY_LIMIT`], and have not come again.
    pub(crate) may_have_lost: bool,
    /// The outgoing queues that a route without a fixed destination has filled.
    pub(crate) full_queues: BTreeSet<u32>,
}

impl History {
    /// An unreadable note counts as none: the next delivery shows the broker's count.
    pub(crate) fn decode(note: Option<&[u8]>) -> Self {
        note.and_then(|note| serde_json::from_slice(note).ok()).unwrap_or_default()
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Whether more has gone back than the end of the last channel explains.
    pub(crate) const fn has_returns(&self) -> bool {
        self.returns > 1
    }

    pub(super) const fn has_many_returns(&self) -> bool {
        self.returns >= Attempt::MANY_RETURNS
    }

    /// With a fixed amount, a large window would go back once for each such part of it.
    pub(super) fn needed_space(&self, doubles: bool) -> u64 {
        let doublings = if doubles { self.returns.saturating_sub(1).min(DELIVERY_LIMIT) } else { 0 };
        if self.was_disk_full { u64::from(MAX_PACKET_SIZE) << doublings } else { 1 }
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

    pub(super) fn paused(&self, last_end: Option<&CloseReason>) -> Fault {
        let why = match last_end {
            Some(CloseReason::Lost(fault) | CloseReason::Unreachable(fault)) => &fault.redacted().reason,
            _ => "the route has restarted, or could not finish its messages",
        };
        let cause = if self.has_seen_returns { RETURNS } else { INTERRUPTIONS };
        let seconds = self.pause().as_secs();
        Fault::new(FaultKind::Other, cause, "check for lost connections and restarts; the route resumes by itself")
            .because(format!("{cause} ({why}); the route resumes once its connection has lasted for {seconds} s"))
            .edit(|it| it.effect = Some("the route pauses before messages reach a delivery limit".to_owned()))
    }

    pub(super) fn on_take(&mut self, is_queue_empty: bool) {
        self.has_paused |= !self.pause().is_zero();
        if !is_queue_empty {
            self.returns = self.returns.saturating_add(1);
            self.unverified = self.unverified.saturating_add(1);
        }
    }

    /// Takes the broker's count from the deliveries of a channel that has lasted for `age`.
    pub(super) fn observe(&mut self, observation: &Observation, before: &Self, age: Duration) {
        let Observation { tally, has_redeliveries, may_get_redelivery } = *observation;
        if tally.deliveries == 0 && has_redeliveries {
            return;
        }
        let unseen = match tally.deliveries {
            0 if age < MEMORY => before.returns,
            _ if may_get_redelivery => self.returns,
            _ => 0,
        };
        self.returns = tally.highest_returns.saturating_add(1).max(unseen);
        self.unverified = 0;
        self.has_seen_returns = self.has_returns() && (self.has_seen_returns || tally.deliveries > 0);
        self.was_disk_full = tally.is_disk_full || self.was_disk_full && has_redeliveries;
        if tally.deliveries > 0 {
            self.has_paused &= has_redeliveries;
            self.may_have_lost &= tally.highest_returns <= DELIVERY_LIMIT;
        }
    }

    /// Notes that the channel has ended.
    pub(super) const fn on_return(&mut self) {
        self.may_have_lost |= self.returns == DELIVERY_LIMIT + 1;
    }

    pub(super) const fn forget_returns(&mut self) {
        (self.returns, self.unverified, self.has_seen_returns, self.was_disk_full) = (0, 0, false, false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bridge::to_msmq::consuming::consumer::Tally;

    #[test]
    fn only_a_delivery_shows_that_messages_go_back() {
        let mut history = History::default();
        let mut after_channel = |deliveries, highest_returns| {
            let (before, mut tally) = (history.clone(), Tally::default());
            (tally.deliveries, tally.highest_returns) = (deliveries, highest_returns);
            history.on_take(false);
            let observation = Observation { tally, has_redeliveries: highest_returns > 0, may_get_redelivery: false };
            history.observe(&observation, &before, Duration::from_secs(3));
            // Two further channels end at once.
            history.on_take(false);
            history.on_take(false);
            history.paused(None).redacted().reason.starts_with(RETURNS)
        };
        let channels = [(0, 0), (0, 0), (1, 3), (0, 0), (1, 0)];
        assert_eq!(channels.map(|(count, returns)| after_channel(count, returns)), [false, false, true, true, false]);
    }

    #[test]
    fn the_pause_grows_with_the_count_of_the_broker() {
        fn pauses<const N: usize>(returns: [u32; N]) -> [u64; N] {
            let mut history = History::default();
            returns.map(|returns| {
                // The queue can look empty while another bridge holds the messages.
                history.on_take(true);
                history = History::decode(Some(&History { returns, ..history.clone() }.encode()));
                history.pause().as_secs()
            })
        }
        assert_eq!(pauses([1, 2, 3, 4, 5, 6, 6, 1]), [0, 0, 0, 2, 4, 8, 8, 0]);
        assert_eq!(pauses([4, 7, 10, 13, 16]), [2, 16, 128, 1024, 3600], "three bridges take turns");
        assert_eq!(pauses([19, u32::MAX]), [2, 3600], "one failure causes only a short pause");
    }

    #[test]
    fn after_a_full_disk_the_needed_space_doubles_with_each_return() {
        let mebibytes = |returns, doubles| {
            History { returns, was_disk_full: true, ..History::default() }.needed_space(doubles) >> 20
        };
        assert_eq!([0, 1, 2, 5].map(|returns| mebibytes(returns, true)), [4, 4, 8, 64]);
        assert_eq!(mebibytes(5, false), 4);
        assert_eq!(History { returns: 5, ..History::default() }.needed_space(true), 1);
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
