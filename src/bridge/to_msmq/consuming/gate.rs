//! Decides when a route takes messages, and how many. A state machine without I/O, which outlives the route's channels.
//!
//! A broker counts each return towards its delivery limit. So **a route takes only what it can finish or keep.** Before it
//! consumes, it must see room for its next message, and that a message which could not be prepared now can be. If the rest
//! of its window may not fit, it tries once, and then waits for more room.
//!
//! After [many returns](History::has_many_returns) it must also see:
//!
//! * the keys that it needs;
//! * on a "confirmed" route, that the destination has acknowledged what was sent;
//! * that process and connection have lasted for a [pause](History::pause).
//!
//! Each condition is read from the current state, so the route resumes however the cause has ended. The [`History`] is on
//! disk before a channel opens, so a crash counts as any other return.
//!
//! A quorum queue puts returned messages behind those that were returned earlier, so returning only a part changes their
//! order. The prefetch is therefore lowered only for a window that keeps exceeding the room, and such a channel holds its
//! deliveries until they fit.

mod history;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use connector_api::{Fault, FaultKind, QueueCounts};

pub(crate) use self::history::History;
use self::history::{DELIVERY_LIMIT, Shortage};
use super::consumer::{CloseReason, MAX_BACKLOG_BYTES, Observation, Subscription, Tally, TranslationJob, WindowLimits};
use super::sharing::Sharing;
use crate::bridge::services::backoff::Backoff;
use crate::bridge::services::store_fault::store_fault;
use crate::bridge::tracking::deliveries::tracker::DeliveryTracker;
use crate::bridge::tracking::deliveries::{Attempt, Source};
use crate::bridge::tracking::queues::outgoing::stall::MAX_ACK_DELAY;
use crate::mqqb::Moment;
use crate::mqqb::wire::MessageId;
use crate::store::{QueueId, StoreError};

/// The time between inspections.
const INTERVAL: Duration = Duration::from_secs(1);
/// A nearly full queue takes what fits if its room has not grown for this long: a reader may leave messages unread forever.
const MAX_ROOM_WAIT: Duration = Duration::from_mins(30);
/// A lack of space is over when all messages have fitted for this long, and returns are when no message has come.
const MEMORY: Duration = Duration::from_mins(1);
const RETURNS: &str = "the same messages keep going back to the broker";
const INTERRUPTIONS: &str = "the route keeps being interrupted before a message arrives";
const TOO_LARGE: &str = "a message was larger than the room that the bridge has left";
const LITTLE_ROOM: &str = "the bridge may have room for only some of the waiting messages";

#[derive(Clone, Copy, Debug)]
pub(crate) struct GateOptions {
    pub(crate) source: Source,
    /// `from.prefetch`, and the most bytes that the outgoing queue can hold.
    pub(crate) limits: WindowLimits,
    pub(crate) adapts_prefetch: bool,
    pub(crate) is_confirmed: bool,
    /// Jitter for retries, from 0 to 1.
    pub(crate) jitter: f64,
}

#[derive(Debug)]
pub(crate) struct Inspection {
    /// The queue that was full, for a route without a fixed destination.
    pub(crate) queue: Option<QueueId>,
    pub(crate) needs_keys: bool,
    /// The message that could not be prepared.
    pub(crate) job: Option<Arc<TranslationJob>>,
}

#[derive(Debug)]
pub(crate) struct Conditions {
    /// Why the disk or the inspection's message does not work.
    pub(crate) obstacle: Option<Fault>,
    /// The bytes that the outgoing queue holds, and that it can still take.
    pub(crate) used: u64,
    pub(crate) free: u64,
    /// The error that more than `free` would cause.
    pub(crate) limit: StoreError,
}

/// What has happened since the last inspection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Changes {
    /// Whether the connection to the broker is or was down.
    pub(crate) has_connection_failed: bool,
    pub(crate) has_reloaded: bool,
    /// Whether the destination has acknowledged the [unfinished takeover](Gate::takeover), or an operator has given it up.
    pub(crate) has_takeover_ended: bool,
}

/// Why a route does not consume.
#[derive(Clone, Debug)]
pub(crate) enum Hold {
    Fault(Fault),
    /// Another route to the same queue has to complete a restore. That is a problem only if it lasts.
    OtherRoute,
    /// A takeover waits, another bridge is active, or an acknowledgment or the first inspection is still to come.
    Quiet,
}

/// The prefetch of one channel.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Prefetch {
    pub(crate) count: u16,
    pub(crate) is_lowered: bool,
    /// Whether the route may raise it.
    may_grow: bool,
}

#[derive(Debug)]
pub(crate) struct Gate {
    options: GateOptions,
    history: History,
    saved: History,
    hold: Option<Hold>,
    /// The history before the current channel, and its prefetch. `None` while the route does not consume.
    taken: Option<(History, Prefetch)>,
    /// `None` during an inspection.
    inspect_at: Option<Moment>,
    backoff: Backoff,
    /// Why the last channel with deliveries has ended. `None` after a start.
    last_end: Option<CloseReason>,
    takeover: Option<(MessageId, Option<String>)>,
    /// Since when process and connection have lasted. `None` once a reload or an undone attempt has ended the pause.
    stable_since: Option<Moment>,
    /// Since when it waits for the destination to acknowledge what was sent.
    unanswered_since: Option<Moment>,
    /// The room at the last inspection, and when it has last grown, a message has failed to fit, or a channel has begun.
    free: u64,
    short_at: Moment,
    /// How many channels in a row have ended for lack of space.
    overflows: u32,
    /// The broker's last answer since the last channel.
    counts: Option<QueueCounts>,
    /// Whether the process has started, or the broker's queue has become shorter, since the last channel.
    may_have_changed: bool,
    /// Whether there was a reload since the last channel began to drain.
    has_reloaded: bool,
}

impl Gate {
    pub(crate) fn new(options: GateOptions, saved: History, now: Moment) -> Self {
        let mut history = saved;
        history.on_return();
        // The route refuses such a message since its quota was lowered.
        history.shortage.take_if(|shortage| shortage.largest > options.limits.quota);
        Self {
            options,
            history,
            saved,
            hold: Some(Hold::Quiet),
            taken: None,
            inspect_at: Some(now),
            backoff: Backoff::new(),
            last_end: None,
            takeover: None,
            stable_since: Some(now),
            unanswered_since: None,
            free: 0,
            short_at: now,
            overflows: 0,
            counts: None,
            may_have_changed: true,
            has_reloaded: false,
        }
    }

    /// Returns `None` if the route may consume.
    pub(crate) const fn hold(&self) -> Option<&Hold> {
        self.hold.as_ref()
    }

    /// Returns the [takeover](Sharing::waiting_takeover) of an earlier channel. Its session goes on, and shows when the
    /// destination answers again.
    pub(crate) const fn takeover(&self) -> Option<&(MessageId, Option<String>)> {
        self.takeover.as_ref()
    }

    pub(crate) const fn may_have_lost(&self) -> bool {
        self.history.may_have_lost
    }

    /// Returns the prefetch without a lack of space.
    pub(crate) fn full_prefetch(&self) -> u16 {
        let raised = self.history.prefetch.filter(|_| self.options.adapts_prefetch);
        raised.unwrap_or_default().max(self.options.limits.base)
    }

    /// Returns the latest time at which to poll again.
    pub(crate) fn deadline(&self) -> Option<Moment> {
        self.inspect_at.filter(|_| self.taken.is_none() || !self.history.is_clear())
    }

    /// Returns the history if it has changed. Write it without waiting.
    pub(crate) fn take_unsaved(&mut self) -> Option<History> {
        (std::mem::replace(&mut self.saved, self.history) != self.history).then_some(self.history)
    }

    /// Returns an inspection that is due. Answer with [`Self::on_inspected`], unless the channel ends first.
    pub(crate) fn poll(&mut self, now: Moment) -> Option<Inspection> {
        self.deadline().filter(|at| *at <= now)?;
        self.inspect_at = None;
        let job = match &self.last_end {
            Some(CloseReason::Deferred(job)) => Some(Arc::clone(job)),
            _ => None,
        };
        let needs_keys = self.taken.is_none() && (job.is_some() || self.history.has_many_returns());
        let queue = self.history.shortage.map(|shortage| QueueId(shortage.queue));
        Some(Inspection { queue, needs_keys, job })
    }

    /// A route with a ledger waits as a standby, and so learns when another bridge completes its records.
    pub(crate) fn on_inspected(
        &mut self,
        conditions: Conditions,
        changes: Changes,
        sharing: Option<&Sharing>,
        tracker: &DeliveryTracker,
        now: Moment,
    ) {
        if changes.has_reloaded {
            self.history.may_have_lost = false;
            self.stable_since = None;
            self.has_reloaded = true;
        } else if changes.has_connection_failed {
            self.stable_since = self.stable_since.map(|_| now);
        }
        self.inspect_at = Some(now + INTERVAL);
        if self.taken.is_some() {
            return;
        }
        if let Some(fault) = conditions.obstacle {
            return self.on_obstacle(fault, now);
        }
        self.last_end.take_if(|end| matches!(end, CloseReason::Deferred(_)));
        self.takeover.take_if(|(first, _)| changes.has_takeover_ended || !sharing.is_some_and(|it| it.awaits(*first)));
        if conditions.free > std::mem::replace(&mut self.free, conditions.free) {
            self.short_at = now;
        }
        self.hold = self.lack_of_room(&conditions, now).map(Hold::Fault).or_else(|| self.doubt(sharing, tracker, now));
    }

    /// Learns from the broker's counts whether the messages that the route remembers are still there.
    pub(crate) fn on_counts(&mut self, counts: Option<QueueCounts>) {
        if self.taken.is_some() {
            return;
        }
        self.may_have_changed |= counts.map(|it| it.ready) < self.counts.map(|it| it.ready);
        // One answer is not enough, because a busy quorum queue also reports no messages and no consumers.
        let was_empty = self.is_queue_empty();
        self.counts = counts;
        if was_empty && self.is_queue_empty() {
            self.history = History { returns: 0, unverified: 0, shortage: None, ..self.history };
            self.last_end.take_if(|end| matches!(end, CloseReason::Deferred(_)));
            self.overflows = 0;
        }
    }

    /// Whether the queue has neither messages nor a consumer that may hold some.
    fn is_queue_empty(&self) -> bool {
        self.counts.is_some_and(|counts| counts.ready == 0 && counts.consumers == 0)
    }

    /// Returns why the next message does not fit, or why an attempt would only return most of its window again.
    fn lack_of_room(&self, Conditions { used, free, limit, .. }: &Conditions, now: Moment) -> Option<Fault> {
        let Shortage { next, largest, .. } = self.history.shortage.unwrap_or_default();
        let waiting = self.counts.filter(|counts| counts.consumers == 0).map_or(u32::MAX, |counts| counts.ready);
        let window = largest.saturating_mul(waiting.min(self.full_prefetch().into()).into());
        let is_nearly_full = *free < used / 4;
        let is_first = self.returns() <= 1;
        let has_many_returns = self.returns() >= Attempt::MANY_RETURNS;
        // Only an attempt shows whether the message that did not fit is still there.
        let may_be_gone =
            self.has_reloaded && !has_many_returns || self.may_have_changed && is_first && !is_nearly_full;
        if *free == 0 || *free < next && !may_be_gone {
            return Some(if is_nearly_full || *free == 0 { store_fault(limit) } else { reworded(limit, TOO_LARGE) });
        }
        // Room that keeps growing will soon take the whole window.
        let patience = if has_many_returns && is_nearly_full && next > 0 { MAX_ROOM_WAIT } else { MAX_ACK_DELAY };
        let is_worth_waiting = !is_first && !self.has_reloaded && now < self.short_at + patience;
        (is_worth_waiting && *free < window.min(*used)).then(|| reworded(limit, LITTLE_ROOM))
    }

    /// Returns how often the messages have gone back. A queue may count no returns.
    fn returns(&self) -> u32 {
        self.history.returns.max(self.overflows)
    }

    /// Returns why the messages may only go back again, although they would fit.
    fn doubt(&mut self, sharing: Option<&Sharing>, tracker: &DeliveryTracker, now: Moment) -> Option<Hold> {
        let source = self.options.source;
        if self.takeover.is_some() {
            return Some(Hold::Quiet);
        }
        if tracker.waits_for_other_route(source) {
            return Some(Hold::OtherRoute);
        }
        // A machine with a full disk still accepts sessions. The messages already sent are the better probe.
        let has_stalled = matches!(self.last_end, Some(CloseReason::Stalled));
        let needs_answer = self.options.is_confirmed && (self.history.has_many_returns() || has_stalled);
        let is_unanswered = || match sharing {
            Some(sharing) => sharing.open_own_records().any(|id| tracker.is_unacknowledged(source, id)),
            None => tracker.has_unacknowledged(source),
        };
        self.unanswered_since = (needs_answer && is_unanswered()).then(|| self.unanswered_since.unwrap_or(now));
        let fault = if self.unanswered_since.is_some_and(|since| has_stalled || now >= since + MAX_ACK_DELAY) {
            no_acknowledgment()
        } else if self.stable_since.is_some_and(|since| now < since + self.history.pause()) {
            paused(self.last_end.as_ref(), &self.history)
        } else {
            return self.unanswered_since.map(|_| Hold::Quiet);
        };
        Some(if sharing.is_some_and(|it| it.roster.has_active_peer()) { Hold::Quiet } else { Hold::Fault(fault) })
    }

    fn on_obstacle(&mut self, fault: Fault, now: Moment) {
        self.hold = Some(Hold::Fault(fault));
        self.inspect_at = Some(now + self.backoff.step(self.options.jitter));
    }

    /// Whether it has a use for [`Self::on_counts`].
    pub(crate) const fn wants_counts(&self) -> bool {
        self.hold.is_some() || self.history.returns > 1
    }

    /// Begins to consume. Write the returned history, and only then subscribe.
    ///
    /// `unconsumed` is the length of the queue, if the prefetch may grow and there is no other consumer, which would take
    /// only a part of a larger window.
    pub(crate) fn take(
        &mut self,
        unconsumed: Option<u32>,
        sharing: Option<&Sharing>,
        tracker: &DeliveryTracker,
        now: Moment,
    ) -> (History, Prefetch) {
        let before = self.history;
        // A quorum queue that is too busy to answer reports no messages and no consumers.
        if let Some(CloseReason::Resized(wanted)) = self.last_end.take()
            && (wanted < self.full_prefetch() || unconsumed > Some(0))
        {
            self.history.prefetch = (wanted > self.options.limits.base).then_some(wanted);
        }
        if let Some(sharing) = sharing {
            self.history.prefetch = sharing.ledger().prefetch().filter(|named| *named > self.options.limits.base);
        }
        let full = self.full_prefetch();
        // A takeover sends again as new what is not among its deliveries.
        let may_lower = !sharing.is_some_and(|it| it.has_records_to_resend(tracker));
        let count = self.fitting_prefetch().filter(|_| may_lower).map_or(full, |fitting| fitting.min(full));
        let prefetch = Prefetch { count, is_lowered: count < full, may_grow: unconsumed.is_some() };
        self.history.on_take(self.is_queue_empty());
        self.counts = None;
        self.saved = self.history;
        self.taken = Some((before, prefetch));
        self.hold = None;
        self.short_at = now;
        (self.history, prefetch)
    }

    /// Returns a prefetch that fits into room and memory, if the full one keeps exceeding them. Otherwise its last messages
    /// would go back once for every quota of messages before them.
    fn fitting_prefetch(&self) -> Option<u16> {
        let largest = self.history.shortage?.largest.max(1);
        let fitting = self.free.min(MAX_BACKLOG_BYTES as u64) / 2 / largest;
        (self.returns() >= Attempt::MANY_RETURNS && self.free / largest < self.full_prefetch().into())
            .then(|| u16::try_from(fitting).unwrap_or(u16::MAX).max(1))
    }

    /// Undoes [`Self::take`], because the history could not be written or the broker has refused the consumer.
    pub(crate) fn on_not_consumed(&mut self, fault: Fault, now: Moment) {
        self.history = self.taken.take().map_or(self.history, |(before, _)| before);
        self.stable_since = None;
        self.on_obstacle(fault, now);
    }

    /// On a working connection, any delivery would have come before the error. So without one, the broker has refused the
    /// consumer and nothing goes back: the queue may be missing.
    pub(crate) fn on_inlet_failed(&mut self, fault: &Fault, has_kept_connection: bool, tally: &Tally, now: Moment) {
        if has_kept_connection && fault.kind() != FaultKind::Connection && tally.deliveries == 0 {
            self.on_not_consumed(fault.clone(), now);
        }
    }

    /// Returns how the channel of the last [`Self::take`] consumes.
    pub(crate) fn subscription(&self) -> Subscription {
        let limits = self.options.limits;
        let prefetch = self.taken.map(|(_, prefetch)| prefetch);
        let window = prefetch.filter(|it| self.options.adapts_prefetch && !it.is_lowered).map(|prefetch| {
            (WindowLimits { quota: if prefetch.may_grow { limits.quota } else { 0 }, ..limits }, prefetch.count)
        });
        let is_lowered = prefetch.is_some_and(|it| it.is_lowered);
        Subscription { full_prefetch: self.full_prefetch(), quota: limits.quota, is_lowered, window }
    }

    pub(crate) const fn on_healthy(&mut self) {
        self.backoff.reset();
    }

    /// Learns from a consumer that has nothing to do. Returns whether its channel has to make way for one with the full
    /// prefetch.
    pub(crate) fn observe(&mut self, observation: &Observation, now: Moment) -> bool {
        let Observation { tally, has_redeliveries, .. } = *observation;
        // Until the subscription, the history of `take` may not be written yet, and would overwrite a later one.
        let Some((before, prefetch)) = self.taken.filter(|_| tally.quota.is_some()) else { return false };
        self.has_reloaded &= observation.is_draining;
        // The history knows more while a redelivery with a higher count may still be in transit.
        if tally.deliveries > 0 || !has_redeliveries {
            let is_partial = has_redeliveries && tally.expects_redelivery && tally.deliveries < prefetch.count.into();
            // Without a delivery, another consumer may hold the messages, and return them again.
            let may_be_held = tally.deliveries == 0 && now < self.short_at + MEMORY;
            let remembered = if is_partial { self.history.returns } else { before.returns * u32::from(may_be_held) };
            self.history.returns = tally.highest_returns.saturating_add(1).max(remembered);
            self.history.unverified = 0;
        }
        if tally.deliveries > 0 {
            self.history.has_paused &= has_redeliveries;
            self.history.may_have_lost &= tally.highest_returns <= DELIVERY_LIMIT;
        }
        if let Some((queue, next)) = tally.unstored {
            // With a lowered prefetch, larger messages can still wait in the broker.
            let largest = self.history.shortage.filter(|_| prefetch.is_lowered).map_or(0, |it| it.largest);
            self.history.shortage = Some(Shortage { queue: queue.number(), next, largest });
            self.short_at = now;
        }
        let Some(shortage) = &mut self.history.shortage else { return false };
        shortage.largest = shortage.largest.max(tally.largest);
        if tally.unstored.is_none() && tally.deliveries > 0 && !observation.is_storing {
            shortage.next = 0;
        }
        // Silence does not prove that the returned messages are done, and a new channel could change their order.
        let may_reorder = has_redeliveries || prefetch.is_lowered && tally.expects_redelivery;
        if may_reorder || observation.has_overflowed || now < self.short_at + MEMORY {
            return false;
        }
        self.history.shortage = None;
        prefetch.is_lowered
    }

    /// Handles the end of a channel, also of one that has only stood by.
    pub(crate) fn on_close(&mut self, end: CloseReason, last: &Observation, sharing: Option<&Sharing>, now: Moment) {
        let is_planned = matches!(end, CloseReason::Resized(_) | CloseReason::Reopened);
        let delay = if is_planned { Duration::ZERO } else { self.backoff.step(self.options.jitter) };
        self.inspect_at = Some(now + delay);
        self.hold = Some(Hold::Quiet);
        self.observe(last, now);
        if self.taken.take().is_none() {
            self.stable_since = self.stable_since.map(|_| now);
            return;
        }
        self.history.on_return();
        self.may_have_changed = false;
        self.overflows = if end.is_lack_of_space() { self.overflows.saturating_add(1) } else { 0 };
        self.takeover = sharing.and_then(Sharing::waiting_takeover).filter(|_| self.history.has_many_returns());
        // Neither says anything about the connection, and after a first lack of space a lower prefetch prevents the next.
        if !is_planned && self.overflows != 1 {
            self.stable_since = Some(now);
        }
        self.last_end = Some(end);
    }
}

pub(crate) fn no_acknowledgment() -> Fault {
    let cause = "the destination does not acknowledge messages";
    Fault::new(FaultKind::Destination, cause, "check the disk and the MSMQ quotas of that Windows machine")
        .because(cause)
}

fn reworded(limit: &StoreError, cause: &str) -> Fault {
    store_fault(limit).because(cause).edit(|it| cause.clone_into(&mut it.cause))
}

fn paused(last_end: Option<&CloseReason>, history: &History) -> Fault {
    let why = match last_end {
        Some(CloseReason::Lost(fault) | CloseReason::Unreachable(fault)) => &fault.redacted().reason,
        _ => "the route has restarted, or could not finish its messages",
    };
    let cause = if history.returns.saturating_sub(history.unverified) > 1 { RETURNS } else { INTERRUPTIONS };
    let seconds = history.pause().as_secs();
    Fault::new(FaultKind::Other, cause, "check for lost connections and restarts; the route resumes by itself")
        .because(format!("{cause} ({why}); the route resumes once its connection has lasted for {seconds} s"))
        .edit(|it| it.effect = Some("the route pauses before messages reach a delivery limit".to_owned()))
}
