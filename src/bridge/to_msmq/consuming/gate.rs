//! Decides when a route consumes. A state machine without I/O, which outlives the route's channels.
//!
//! A full quota only [pauses](super::consumer::Flow) a route. Anything else returns its messages, which a broker counts
//! towards its delivery limit. So the route consumes only when it sees that the cause has ended:
//!
//! * After a full disk, there must be room for the largest message, and twice as much with each further return.
//! * A message that could not be prepared must now succeed.
//! * After [many returns](History::has_many_returns), the route must have its keys, and process and connection must have
//!   lasted for a [pause](History::pause). A "confirmed" route must also have an acknowledgment for what it has sent.
//!
//! The [`History`] is on disk before a channel opens, so a crash counts as any other return.

mod history;

use std::sync::Arc;
use std::time::Duration;

use connector_api::{Fault, FaultKind, QueueCounts};
use msmq::Moment;
use msmq::wire::MessageId;

pub(crate) use self::history::History;
use super::consumer::{CloseReason, Observation, TranslationJob};
use super::sharing::Sharing;
use crate::bridge::services::backoff::Backoff;
use crate::bridge::tracking::deliveries::Source;
use crate::bridge::tracking::deliveries::tracker::DeliveryTracker;
use crate::bridge::tracking::queues::outgoing::stall::MAX_ACK_DELAY;
use crate::store::QueueId;

/// The time between inspections. After a full quota it begins shorter, because a busy queue has room again at once.
const INTERVAL: Duration = Duration::from_secs(1);
const FIRST_INTERVAL: Duration = Duration::from_millis(25);

#[derive(Clone, Copy, Debug)]
pub(crate) struct GateOptions {
    pub(crate) source: Source,
    pub(crate) is_confirmed: bool,
    /// Jitter for retries, from 0 to 1.
    pub(crate) jitter: f64,
}

/// What has to work before the route consumes, besides its disk.
#[derive(Debug)]
pub(crate) struct Inspection {
    pub(crate) needs_keys: bool,
    /// The message that could not be prepared.
    pub(crate) job: Option<Arc<TranslationJob>>,
}

#[derive(Debug)]
pub(crate) struct Conditions {
    /// Why the inspection has failed.
    pub(crate) obstacle: Option<Fault>,
    /// The quota that is full, or the lack of [`Gate::needed_space`].
    pub(crate) lack_of_room: Option<Fault>,
    /// Whether the connection to the broker is down, or was since the last inspection.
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
    /// A takeover waits, another bridge is active, or an acknowledgment or an inspection is still to come.
    Quiet,
}

#[derive(Debug)]
pub(crate) struct Gate {
    options: GateOptions,
    history: History,
    /// `None` if the route may consume.
    hold: Option<Hold>,
    /// The history before the current channel, and when that began. `None` while the route has no consumer.
    taken: Option<(History, Moment)>,
    /// `None` during an inspection.
    inspect_at: Option<Moment>,
    interval: Duration,
    backoff: Backoff,
    /// Why the last consumer has ended. `None` after a start.
    last_end: Option<CloseReason>,
    takeover: Option<(MessageId, Option<String>)>,
    /// Since when process and connection have lasted. `None` once a reload or a refused consumer has ended the pause.
    stable_since: Option<Moment>,
    /// Since when it waits for the destination to acknowledge what was sent.
    unanswered_since: Option<Moment>,
    /// Whether the broker has last reported neither messages nor a consumer that may hold some.
    is_queue_empty: bool,
}

impl Gate {
    pub(crate) fn new(options: GateOptions, mut history: History, now: Moment) -> Self {
        history.on_return();
        Self {
            options,
            history,
            hold: Some(Hold::Quiet),
            taken: None,
            inspect_at: Some(now),
            interval: INTERVAL,
            backoff: Backoff::new(),
            last_end: None,
            takeover: None,
            stable_since: Some(now),
            unanswered_since: None,
            is_queue_empty: false,
        }
    }

    pub(crate) const fn hold(&self) -> Option<&Hold> {
        self.hold.as_ref()
    }

    pub(crate) const fn history(&self) -> &History {
        &self.history
    }

    /// Returns the [takeover](Sharing::waiting_takeover) of an earlier channel. Its session goes on, and shows when the
    /// destination answers again.
    pub(crate) const fn takeover(&self) -> Option<&(MessageId, Option<String>)> {
        self.takeover.as_ref()
    }

    /// Returns the bytes that the disk must have room for. A reload ends the doubling, as it ends a pause.
    pub(crate) fn needed_space(&self) -> Option<u64> {
        self.taken.is_none().then(|| self.history.needed_space(self.stable_since.is_some()))
    }

    /// Returns the latest time at which to poll again.
    pub(crate) fn deadline(&self) -> Option<Moment> {
        self.inspect_at.filter(|_| self.taken.is_none() || self.hold.is_some() || self.history.may_have_lost)
    }

    /// Returns an inspection that is due. Answer with [`Self::on_inspected`], unless the channel ends first.
    pub(crate) fn poll(&mut self, now: Moment) -> Option<Inspection> {
        self.deadline().filter(|at| *at <= now)?;
        self.inspect_at = None;
        let job = if let Some(CloseReason::Deferred(job)) = &self.last_end { Some(Arc::clone(job)) } else { None };
        let needs_keys = self.taken.is_none() && (job.is_some() || self.history.has_many_returns());
        Some(Inspection { needs_keys, job })
    }

    /// A route with a ledger waits as a standby, and so learns when another bridge completes its records.
    pub(crate) fn on_inspected(
        &mut self,
        it: Conditions,
        sharing: Option<&Sharing>,
        tracker: &DeliveryTracker,
        now: Moment,
    ) {
        if it.has_reloaded {
            self.history.may_have_lost = false;
            self.stable_since = None;
        } else if it.has_connection_failed {
            self.stable_since = self.stable_since.map(|_| now);
        }
        self.interval = INTERVAL.min(2 * self.interval);
        self.inspect_at = Some(now + self.interval);
        if it.lack_of_room.is_none() {
            self.history.full_queues.clear();
        }
        if self.taken.is_some() {
            self.hold = self.hold.take().and(it.lack_of_room.map(Hold::Fault));
        } else if let Some(fault) = it.obstacle {
            self.on_obstacle(fault, now);
        } else {
            self.last_end.take_if(|end| matches!(end, CloseReason::Deferred(_)));
            self.takeover.take_if(|(first, _)| it.has_takeover_ended || !sharing.is_some_and(|it| it.awaits(*first)));
            self.hold = it.lack_of_room.map(Hold::Fault).or_else(|| self.doubt(sharing, tracker, now));
        }
    }

    /// Holds the route, because it has filled a quota. `queue` is given if only its messages name it.
    pub(crate) fn on_full(&mut self, queue: Option<QueueId>, now: Moment) {
        self.history.full_queues.extend(queue.map(QueueId::number));
        if self.hold.is_none() {
            self.hold = Some(Hold::Quiet);
            self.interval = FIRST_INTERVAL;
            self.inspect_at = self.inspect_at.map(|_| now + FIRST_INTERVAL);
        }
    }

    /// Learns from the broker's counts whether the returned messages are still there.
    pub(crate) fn on_counts(&mut self, counts: Option<QueueCounts>) {
        let is_empty = self.taken.is_none() && counts == Some(QueueCounts { ready: 0, consumers: 0 });
        // One answer is not enough, because a busy quorum queue also reports no messages and no consumers.
        if std::mem::replace(&mut self.is_queue_empty, is_empty) && is_empty {
            self.history.forget_returns();
            self.last_end.take_if(|end| matches!(end, CloseReason::Deferred(_)));
        }
    }

    /// Returns why the messages may only go back again, although there is room for them.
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
            self.history.paused(self.last_end.as_ref())
        } else {
            return self.unanswered_since.map(|_| Hold::Quiet);
        };
        Some(if sharing.is_some_and(|it| it.roster.has_active_peer()) { Hold::Quiet } else { Hold::Fault(fault) })
    }

    pub(crate) fn on_obstacle(&mut self, fault: Fault, now: Moment) {
        self.hold = Some(Hold::Fault(fault));
        self.inspect_at = Some(now + self.backoff.step(self.options.jitter));
    }

    /// Begins to consume. Write the history, and only then subscribe.
    pub(crate) fn take(&mut self, now: Moment) {
        self.taken = Some((self.history.clone(), now));
        self.history.on_take(std::mem::take(&mut self.is_queue_empty));
        self.last_end = None;
        self.hold = None;
    }

    /// Undoes [`Self::take`], because the broker has had no consumer, so that nothing has gone back.
    pub(crate) fn on_not_consumed(&mut self) {
        if let Some((before, _)) = self.taken.take() {
            self.history = before;
            self.stable_since = None;
        }
    }

    pub(crate) const fn on_healthy(&mut self) {
        self.backoff.reset();
    }

    /// Learns from a consumer that has nothing to do.
    pub(crate) fn observe(&mut self, observation: &Observation, now: Moment) {
        if let Some((before, began)) = self.taken.as_ref().filter(|_| observation.tally.is_subscribed) {
            self.history.observe(observation, before, now.saturating_since(*began));
        }
    }

    /// Handles the end of a channel, also of one that has only stood by.
    pub(crate) fn on_close(&mut self, end: CloseReason, last: &Observation, sharing: Option<&Sharing>, now: Moment) {
        let is_planned = matches!(end, CloseReason::Cancelled | CloseReason::Reopened);
        self.inspect_at = Some(if is_planned { now } else { now + self.backoff.step(self.options.jitter) });
        self.hold = Some(Hold::Quiet);
        self.observe(last, now);
        if self.taken.take().is_none() {
            self.stable_since = self.stable_since.map(|_| now);
            return;
        }
        if matches!(end, CloseReason::Cancelled) {
            self.history.forget_returns();
        } else if !is_planned {
            self.stable_since = Some(now);
        }
        self.history.on_return();
        self.takeover = sharing.and_then(Sharing::waiting_takeover).filter(|_| self.history.has_many_returns());
        self.last_end = Some(end);
    }
}

pub(crate) fn no_acknowledgment() -> Fault {
    let cause = "the destination does not acknowledge messages";
    Fault::new(FaultKind::Destination, cause, "check the disk and the MSMQ quotas of that Windows machine")
        .because(cause)
}
