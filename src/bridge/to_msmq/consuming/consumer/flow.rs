//! Stops the deliveries at a full quota without returning any. The route stores those that are on their way.
//!
//! Over AMQP 0-9-1, each settlement brings a further delivery, and a consumer can only be cancelled once none is on its
//! way. So the settlements are withheld until then.

use msmq::Moment;

use super::{Action, Consumer, PROBATION_AFTER_FULL};
use crate::bridge::tracking::deliveries::tracker::{DeliveryTracker, SettlementHold};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flow {
    Open,
    /// The connector gives the broker no further credit, which needs nothing else.
    WithoutCredit,
    /// Deliveries may be on their way.
    Pausing,
    WindowArrived,
    Cancelling,
    /// The last delivery has come. The channel ends when all are settled.
    Cancelled,
}

/// What to ask of the inlet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FlowAction {
    /// Answer with [`Flow::WithoutCredit`] or [`Flow::WindowArrived`], unless `Resume` comes first.
    Pause,
    Resume,
    /// Answer with [`Flow::Cancelled`].
    Cancel,
}

impl<P> Consumer<P> {
    /// Notes whether a quota is full.
    pub(crate) fn set_full(&mut self, is_full: bool, now: Moment) {
        self.has_filled |= is_full;
        if std::mem::replace(&mut self.is_full, is_full) != is_full {
            self.was_full = true;
            self.healthy_at = (!is_full).then(|| now + PROBATION_AFTER_FULL);
        }
    }

    pub(super) fn poll_flow(&mut self, tracker: &mut DeliveryTracker) -> Option<Action<P>> {
        let has_filled = std::mem::take(&mut self.has_filled);
        let (flow, action) = match (self.flow, self.is_full || self.stop_requested_at.is_some()) {
            (Flow::Open, must_stop) if must_stop || has_filled => (Flow::Pausing, FlowAction::Pause),
            (Flow::WithoutCredit | Flow::Pausing | Flow::WindowArrived, false) => (Flow::Open, FlowAction::Resume),
            (Flow::WindowArrived, true) if self.may_cancel(tracker) => {
                self.sharing.iter_mut().for_each(|sharing| sharing.roster.on_cancel());
                (Flow::Cancelling, FlowAction::Cancel)
            }
            _ => return None,
        };
        self.set_flow(flow, tracker);
        Some(Action::Flow(action))
    }

    pub(super) fn set_flow(&mut self, flow: Flow, tracker: &mut DeliveryTracker) {
        self.flow = flow;
        let hold = match flow {
            Flow::Open => SettlementHold::AtQuota,
            Flow::Pausing | Flow::WindowArrived | Flow::Cancelling => SettlementHold::Now,
            Flow::WithoutCredit | Flow::Cancelled => SettlementHold::Never,
        };
        tracker.hold_settlements(self.channel, hold);
    }

    /// Returns when a requested stop begins to drain the channel. It lets a pause finish first: the withheld settlements
    /// would bring further deliveries, which would go back.
    pub(super) fn stops_at(&self) -> Option<Moment> {
        // A "confirmed" route would return what came just before its cancellation, behind what the broker took back then.
        let has_ended = self.flow == Flow::WithoutCredit || self.flow == Flow::Cancelled && self.is_safe();
        let has_all = has_ended && self.backlog.deliveries.is_empty();
        let at = self.stop_requested_at?;
        Some(if has_all || self.blockage.exists() { at } else { at + self.options.drain_timeout / 2 })
    }

    const fn is_safe(&self) -> bool {
        self.options.channel.settle_after.is_some()
    }

    /// The broker gives later messages to the next consumer. So a route keeps its place until a failure can no longer return
    /// a message that is still to be sent: until all are on its disk, or with "confirmed" at the destination.
    fn may_cancel(&self, tracker: &mut DeliveryTracker) -> bool {
        self.backlog.deliveries.is_empty()
            && if self.is_safe() { self.storing == 0 } else { tracker.is_finished(self.channel) }
    }
}
