//! Takes the next delivery from a consumer's backlog: as a new message, as a repeat, or to resend it for another bridge.

use std::collections::HashSet;
use std::time::Duration;

use connector_api::Delivery;
use msmq::Moment;
use msmq::wire::MessageId;

use super::{
    Action, Consumer, Lookahead, MAX_BACKLOG_BYTES, OVERFLOW_TIMEOUT, Sharing, TranslationJob, deduct_waiting, size,
};
use crate::bridge::to_msmq::consuming::sharing::Resend;
use crate::bridge::tracking::deliveries::DeliveryIdentity;
use crate::bridge::tracking::deliveries::ledger::SentMessage;
use crate::bridge::tracking::deliveries::tracker::{Admission, DeliveryTracker, Evidence};
use crate::bridge::tracking::queues::outgoing::stall::MAX_ACK_DELAY;

/// A broker sends its redeliveries together, so a pause ends them.
const REDELIVERY_PAUSE: Duration = Duration::from_secs(2);

/// Whether the broker has more deliveries for a consumer that needs one to decide about those that it has. If it stops
/// waiting too early, these are sent twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Inflow {
    /// The time of the last delivery. During the wait, only redeliveries count.
    Since(Moment),
    /// A round trip has to show that the pause is not a failure of the connection.
    Paused,
    Ended,
}

/// Why the first delivery of the backlog can't be admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BacklogWait {
    /// It can only be judged by a further delivery.
    Delivery,
    Takeover,
}

impl<P> Consumer<P> {
    pub(super) fn admit_next(&mut self, tracker: &mut DeliveryTracker, now: Moment) -> Option<Action<P>> {
        if self.backlog.deliveries.is_empty() || self.sharing.as_ref().is_some_and(|sharing| !sharing.is_active()) {
            return None;
        }
        let is_complete = self.backlog.inflow == Inflow::Ended || self.backlog.bytes >= MAX_BACKLOG_BYTES;
        let (first, identity, _) = self.backlog.deliveries.front()?;
        let bytes = size(&first.message);
        if self.is_taking_over() && !matches!(tracker.evidence(self.channel, identity), Evidence::Elsewhere(..)) {
            let next = self.sharing.as_ref()?.own_to_resend(tracker).next();
            if next.is_some_and(|next| self.move_to_front(&next, tracker)) {
                return self.admit_next(tracker, now);
            }
            return self.wait_for_takeover(tracker, now);
        }
        let identities = self.backlog.deliveries.iter().map(|(_, identity, _)| identity);
        let Some(evidence) = self.backlog.lookahead.next(tracker, self.channel, identities, is_complete) else {
            return self.wait_for_delivery();
        };
        if !matches!(evidence, Evidence::Repeat(_) | Evidence::Elsewhere(..)) {
            // Rule 7 of the ledger: a new message would begin a new sequence.
            let own: Vec<_> = self.sharing.iter().flat_map(|sharing| sharing.own_to_resend(tracker)).collect();
            if !own.is_empty() {
                self.backlog.lookahead = Lookahead::default();
                return self.admit_earlier(&own, is_complete, tracker, now);
            }
            if !tracker.may_begin_sequence(self.options.channel.source) {
                self.backlog.lookahead = Lookahead::default();
                return self.wait_for_takeover(tracker, now);
            }
        }
        let mut resend = None;
        if let (Evidence::Elsewhere(number, id), Some(sharing)) = (evidence, &mut self.sharing) {
            match sharing.resend((id, self.options.channel.source), bytes, tracker) {
                Resend::At(position) => resend = Some((number, id, position)),
                Resend::After(earlier) => return self.admit_earlier(&earlier, is_complete, tracker, now),
                Resend::Wait => return self.wait_for_takeover(tracker, now),
            }
        }
        let (Delivery { message, receipt }, identity, since) = self.backlog.deliveries.pop_front()?;
        self.backlog.bytes -= bytes;
        let is_unknown = evidence == Evidence::New
            && identity.attempt.redelivered == Some(true)
            && self.sharing.as_ref().is_some_and(Sharing::is_first);
        let admission = tracker.admit(self.channel, (identity, evidence), receipt, now);
        let has_gone_back = identity.attempt.returns > 0;
        let job = |message, number, may_be_duplicate| {
            deduct_waiting(Box::new(TranslationJob { number, message, may_be_duplicate, has_gone_back, since }), now)
        };
        Some(match (admission, resend) {
            (Admission::New { number, may_be_duplicate }, _) => {
                Action::Prepare(job(message, number, may_be_duplicate || is_unknown))
            }
            (Admission::Repeat, Some((number, id, position))) => {
                Action::Resend(job(message, number, false), id, position)
            }
            (Admission::Repeat, None) => Action::ReportRepeat(message.message_id),
        })
    }

    fn wait_for_takeover(&mut self, tracker: &DeliveryTracker, now: Moment) -> Option<Action<P>> {
        self.backlog.waits_for = Some(BacklogWait::Takeover);
        if self.overflows_at(tracker).is_some_and(|at| at <= now) {
            self.begin_overflow();
        }
        None
    }

    /// Returns when a full backlog behind a takeover is dropped. Until then it stalls the other routes of the connection.
    pub(super) fn overflows_at(&self, tracker: &DeliveryTracker) -> Option<Moment> {
        let is_stalled =
            self.backlog.waits_for == Some(BacklogWait::Takeover) && self.backlog.bytes >= MAX_BACKLOG_BYTES;
        is_stalled.then(|| {
            let progress_at = tracker.waiting_since(self.channel).unwrap_or_default().max(self.tally.last_at);
            progress_at + self.extended(OVERFLOW_TIMEOUT / 2, tracker).min(MAX_ACK_DELAY)
        })
    }

    const fn wait_for_delivery(&mut self) -> Option<Action<P>> {
        self.backlog.waits_for = Some(BacklogWait::Delivery);
        None
    }

    pub(super) fn check_for_pause(&mut self, tracker: &DeliveryTracker, now: Moment) -> Option<Action<P>> {
        self.pause_begins(tracker).filter(|at| *at <= now)?;
        (self.backlog.inflow, self.is_in_round_trip) = (Inflow::Paused, true);
        Some(Action::RoundTrip)
    }

    /// Returns when a consumer that may still get a redelivery begins to check for a pause.
    pub(super) fn pause_begins(&self, tracker: &DeliveryTracker) -> Option<Moment> {
        let Inflow::Since(since) = self.backlog.inflow else { return None };
        let is_waiting = self.backlog.waits_for == Some(BacklogWait::Delivery)
            || self.tally.expects_redelivery && self.is_idle(tracker);
        (is_waiting && !self.is_in_round_trip).then_some(since + REDELIVERY_PAUSE)
    }

    /// Restores the recorded order, which a queue with priorities does not keep. Messages that do not come have left the
    /// broker, or come too late for their position.
    fn admit_earlier(
        &mut self,
        earlier: &[SentMessage],
        is_complete: bool,
        tracker: &mut DeliveryTracker,
        now: Moment,
    ) -> Option<Action<P>> {
        if self.move_to_front(earlier.first()?, tracker) {
            return self.admit_next(tracker, now);
        }
        if !is_complete {
            return self.wait_for_delivery();
        }
        let delivered: HashSet<_> =
            self.backlog.deliveries.iter().filter_map(|(_, identity, _)| self.recorded_id(identity, tracker)).collect();
        let missing = earlier.iter().map(|sent| sent.id).take_while(|id| !delivered.contains(id));
        self.sharing.as_mut()?.make_void(missing, tracker);
        None
    }

    /// Makes the delivery of a record the next to be admitted. Returns `false` if the backlog does not have it.
    fn move_to_front(&mut self, sent: &SentMessage, tracker: &DeliveryTracker) -> bool {
        let index = self.backlog.deliveries.iter().position(|(_, identity, _)| {
            identity.fingerprint == sent.fingerprint && self.recorded_id(identity, tracker) == Some(sent.id)
        });
        let Some(delivery) = index.and_then(|index| self.backlog.deliveries.remove(index)) else { return false };
        self.backlog.deliveries.push_front(delivery);
        self.backlog.lookahead = Lookahead::default();
        true
    }

    fn recorded_id(&self, identity: &DeliveryIdentity, tracker: &DeliveryTracker) -> Option<MessageId> {
        match tracker.evidence(self.channel, identity) {
            Evidence::Elsewhere(_, id) => Some(id),
            _ => None,
        }
    }

    /// Passes the deliveries of a draining channel to the tracker, which acknowledges the repeats and requeues the others.
    pub(super) fn admit_rest(&mut self, tracker: &mut DeliveryTracker, now: Moment) {
        let overflow = self.overflow.take().into_iter().flat_map(|overflow| overflow.deliveries);
        let backlog = self.backlog.deliveries.drain(..).map(|(delivery, identity, _)| (delivery.receipt, identity));
        let (receipts, identities): (Vec<_>, Vec<_>) = overflow.chain(backlog).unzip();
        let is_active = self.sharing.as_ref().is_none_or(Sharing::is_active);
        let mut lookahead = Lookahead::default();
        for (index, (receipt, identity)) in receipts.into_iter().zip(&identities).enumerate() {
            match lookahead.next(tracker, self.channel, identities.iter().skip(index), true) {
                Some(evidence @ (Evidence::New | Evidence::Requeued | Evidence::Repeat(_))) if is_active => {
                    tracker.admit(self.channel, (*identity, evidence), receipt, now);
                }
                _ => tracker.requeue(self.channel, receipt),
            }
        }
    }
}
