//! Decides what a route from a broker does during the life of one channel. A state machine without I/O.

mod admission;
mod flow;
mod lookahead;
mod progress;
mod queue_watch;
mod rivals;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use connector_api::{Delivery, Fault, FaultKind, IncomingMessage, Receipt};
use msmq::Moment;
use msmq::sequence::SequencePosition;
use msmq::wire::MessageId;

use self::admission::{BacklogWait, Inflow};
pub(crate) use self::flow::{Flow, FlowAction};
use self::lookahead::Lookahead;
pub(crate) use self::progress::{Observation, Tally};
pub(crate) use self::queue_watch::QueueWatch;
pub(crate) use self::rivals::Rivals;
use super::sharing::{Sharing, SharingAction, SharingEvent};
use crate::bridge::services::backoff::Backoff;
use crate::bridge::tracking::deliveries::tracker::{ChannelId, ChannelOptions, DeliveryTracker, EntryNumber};
use crate::bridge::tracking::deliveries::{Attempt, DeliveryIdentity};
use crate::bridge::tracking::queues::outgoing::stall::MAX_ACK_DELAY;
use crate::store::QueueId;

/// The most bytes that may be waiting for a store commit.
const MAX_STORING_BYTES: usize = 8 << 20;
/// Bytes of deliveries that a blocked route holds. Beyond this it stops receiving, which stalls its connection.
pub(super) const MAX_BACKLOG_BYTES: usize = 32 << 20;
/// After being blocked this long, a route drops the buffered bodies and receives again. The broker must redeliver
/// those.
const OVERFLOW_TIMEOUT: Duration = Duration::from_secs(5);
/// A channel counts as healthy after this long without a failure, even if nothing has arrived.
const PROBATION: Duration = Duration::from_millis(500);
/// The longer probation after a full queue or disk, which tends to fill up again as soon as it has a little space.
const PROBATION_AFTER_FULL: Duration = Duration::from_secs(5);
/// A "confirmed" route requeues its deliveries when none has completed for this long. Below RabbitMQ's consumer
/// timeout.
const STALL_TIMEOUT: Duration = Duration::from_mins(2);
/// It does so sooner if it can't connect to the destination, because another bridge may be able to.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug)]
pub(crate) struct ConsumerOptions {
    pub(crate) channel: ChannelOptions,
    /// How long a blocked route keeps its deliveries.
    pub(crate) blocked_timeout: Duration,
    /// How long to wait for the acknowledgment of sent messages before closing the channel.
    pub(crate) drain_timeout: Duration,
    /// Jitter for retries, from 0 to 1.
    pub(crate) jitter: f64,
}

/// A new delivery that has to be translated.
#[derive(Debug)]
pub(crate) struct TranslationJob {
    pub(crate) number: EntryNumber,
    pub(crate) message: IncomingMessage,
    /// Whether nothing shows if the message was sent before.
    pub(crate) may_be_duplicate: bool,
    /// Whether the broker has counted a return of it towards a delivery limit.
    pub(crate) has_gone_back: bool,
    since: Moment,
}

/// A translated message, ready to be stored. `content` is opaque to the state machine.
#[derive(Debug)]
pub(crate) struct PreparedMessage<P> {
    pub(crate) number: EntryNumber,
    pub(crate) queue: QueueId,
    pub(crate) bytes: usize,
    pub(crate) content: P,
}

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "the large variant is the common one")]
pub(crate) enum Event<P> {
    Delivered(Delivery, DeliveryIdentity),
    Prepared(PreparedMessage<P>),
    /// The message can never be sent, for this reason.
    Invalid(EntryNumber, String),
    /// The message can't be translated yet, for example without its destination's key.
    Deferred(Box<TranslationJob>),
    /// This many messages are stored, with this total size.
    Stored {
        count: usize,
        bytes: usize,
    },
    StoreFailed(PreparedMessage<P>),
    /// The answer to a [`FlowAction`].
    Flow(Flow),
    ChannelLost(Fault),
    /// The destination of a "confirmed" route has been unreachable for this long.
    Unreachable(Fault, Duration),
    /// The broker has answered a round trip.
    RoundTrip,
    Sharing(SharingEvent),
    /// A message can't be translated yet for its resend.
    ResendDeferred(Box<TranslationJob>),
    /// The channel has to make way for another. Nothing has failed, so it first settles what it has admitted: another
    /// bridge would send that again.
    Reopen,
    Stop,
}

#[derive(Debug)]
pub(crate) enum Action<P> {
    /// Answer with `Prepared`, `Invalid` or `Deferred` before polling again.
    Prepare(Box<TranslationJob>),
    /// Answer with `Stored` or `StoreFailed`. After a failure, every later message must fail until the next `Retry`.
    Store(PreparedMessage<P>),
    /// Like `Store`, for messages that failed to be stored.
    Retry(Vec<PreparedMessage<P>>),
    /// Send a message with the id and position that another bridge has recorded for it, in the name of that bridge.
    Resend(Box<TranslationJob>, MessageId, SequencePosition),
    /// Begin a round trip on the channel, and answer with `RoundTrip` when it ends.
    RoundTrip,
    Flow(FlowAction),
    Sharing(SharingAction),
    /// Log a duplicate delivery, with its `message-id`.
    ReportRepeat(Option<String>),
    ReportHealthy,
    /// Close the channel. This is the last action.
    Close(CloseReason),
}

/// Why a channel ends.
#[derive(Debug)]
pub(crate) enum CloseReason {
    Stopped,
    Lost(Fault),
    Unreachable(Fault),
    /// The destination accepts sessions but acknowledges nothing.
    Stalled,
    /// This message has waited too long to be translated.
    Deferred(Arc<TranslationJob>),
    /// Messages have waited too long for the disk.
    NoSpace,
    /// Deliveries did not fit into memory.
    Overflow(DroppedDeliveries),
    /// The consumer was cancelled at a full quota, and has settled all its deliveries.
    Cancelled,
    /// Consume again at once.
    Reopened,
}

/// The deliveries whose bodies were dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DroppedDeliveries {
    pub(crate) count: usize,
    pub(crate) bytes: u64,
}

/// Deliveries whose bodies were dropped. Once one is dropped, so are all later ones, which must not overtake it.
#[derive(Debug, Default)]
struct OverflowedDeliveries {
    deliveries: Vec<(Receipt, DeliveryIdentity)>,
    bytes: u64,
}

impl OverflowedDeliveries {
    fn push(&mut self, delivery: Delivery, identity: DeliveryIdentity) {
        self.bytes += size(&delivery.message) as u64;
        self.deliveries.push((delivery.receipt, identity));
    }
}

/// The deliveries that wait to be admitted.
#[derive(Debug)]
struct Backlog {
    deliveries: VecDeque<(Delivery, DeliveryIdentity, Moment)>,
    bytes: usize,
    inflow: Inflow,
    lookahead: Lookahead,
    waits_for: Option<BacklogWait>,
}

/// The messages that could not be translated or stored, and the timer for retrying them.
#[derive(Debug)]
struct Blockage<P> {
    deferred: Option<Box<TranslationJob>>,
    failed: BTreeMap<EntryNumber, PreparedMessage<P>>,
    backoff: Backoff,
    retry_at: Option<Moment>,
    since: Option<Moment>,
}

impl<P> Blockage<P> {
    fn exists(&self) -> bool {
        self.deferred.is_some() || !self.failed.is_empty()
    }

    fn give_up(&mut self) -> Option<CloseReason> {
        let no_space = (!self.failed.is_empty()).then_some(CloseReason::NoSpace);
        no_space.or_else(|| self.deferred.take().map(|job| CloseReason::Deferred(job.into())))
    }
}

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct Consumer<P> {
    options: ConsumerOptions,
    channel: ChannelId,
    backlog: Backlog,
    blockage: Blockage<P>,
    flow: Flow,
    /// Whether a quota is full.
    is_full: bool,
    /// Whether a quota was full since the last poll. The tracker then holds the settlements until a pause has ended.
    has_filled: bool,
    stop_requested_at: Option<Moment>,
    sharing: Option<Sharing>,
    is_in_round_trip: bool,
    is_reopening: bool,
    overflow: Option<OverflowedDeliveries>,
    prepared: Option<PreparedMessage<P>>,
    storing: usize,
    storing_bytes: usize,
    /// When to report the route as healthy; `None` once reported.
    healthy_at: Option<Moment>,
    was_full: bool,
    /// Why the channel ends, and the deadline for draining. Set while draining.
    end: Option<(CloseReason, Moment)>,
    /// Whether the unsent rows of the draining channel were discarded at least once.
    has_discarded: bool,
    is_closed: bool,
    tally: Tally,
}

impl<P> Consumer<P> {
    /// `sharing` must have caught up with the stream.
    pub(crate) fn new(
        options: ConsumerOptions,
        mut sharing: Option<Sharing>,
        tracker: &mut DeliveryTracker,
        now: Moment,
    ) -> Self {
        let channel = tracker.open_channel(options.channel, now);
        if let Some(sharing) = &mut sharing {
            sharing.attach(channel, tracker);
        }
        Self {
            options,
            channel,
            backlog: Backlog {
                deliveries: VecDeque::new(),
                bytes: 0,
                inflow: Inflow::Since(now),
                lookahead: Lookahead::default(),
                waits_for: None,
            },
            blockage: Blockage {
                deferred: None,
                failed: BTreeMap::new(),
                backoff: Backoff::new(),
                retry_at: None,
                since: None,
            },
            flow: Flow::Open,
            is_full: false,
            has_filled: false,
            stop_requested_at: None,
            sharing,
            is_in_round_trip: false,
            is_reopening: false,
            overflow: None,
            prepared: None,
            storing: 0,
            storing_bytes: 0,
            healthy_at: Some(now + PROBATION),
            was_full: false,
            end: None,
            has_discarded: false,
            is_closed: false,
            tally: Tally { finished_before: tracker.finished(options.channel.source), ..Tally::default() },
        }
    }

    pub(crate) const fn channel(&self) -> ChannelId {
        self.channel
    }

    pub(crate) const fn sharing(&mut self) -> Option<&mut Sharing> {
        self.sharing.as_mut()
    }

    pub(crate) const fn is_draining(&self) -> bool {
        self.end.is_some() || self.is_closed
    }

    /// Whether the channel can't be used any more.
    pub(crate) const fn is_lost(&self) -> bool {
        matches!(self.end, Some((CloseReason::Lost(_), _)))
    }

    /// Whether it waits for the tracker's `Wake`.
    pub(crate) fn waits_for_tracker(&self) -> bool {
        self.end.is_some()
            || self.overflow.is_some()
            || self.is_reopening
            || self.backlog.waits_for == Some(BacklogWait::Takeover)
            || matches!(self.flow, Flow::WindowArrived | Flow::Cancelled)
    }

    /// Whether to receive another delivery. A blocked or draining consumer keeps receiving, to notice a lost channel
    /// and not stall a shared connection.
    pub(crate) fn wants_delivery(&self) -> bool {
        if self.is_draining() {
            return !self.is_lost();
        }
        let is_waiting = self.blockage.exists()
            || self.is_reopening
            || self.backlog.waits_for.is_some()
            || self.sharing.as_ref().is_some_and(|sharing| !sharing.is_active() || sharing.is_taking_over());
        self.backlog.deliveries.is_empty() || is_waiting && self.backlog.bytes < MAX_BACKLOG_BYTES
    }

    /// Returns the latest time at which to poll again.
    pub(crate) fn deadline(&self, tracker: &DeliveryTracker) -> Option<Moment> {
        if let Some((_, deadline)) = &self.end {
            return (self.storing == 0).then_some(*deadline);
        }
        let is_flowing = !self.blockage.exists() && self.blockage.since.is_none() && self.overflow.is_none();
        let healthy_at = self.healthy_at.filter(|_| is_flowing && !self.is_full);
        let sharing = self.sharing.as_ref().and_then(Sharing::deadline);
        [
            self.blockage.retry_at,
            self.pause_begins(tracker),
            self.overflows_at(tracker),
            healthy_at,
            sharing,
            self.stalled_at(tracker),
            self.stops_at(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    pub(crate) fn handle(&mut self, event: Event<P>, tracker: &mut DeliveryTracker, now: Moment) {
        match event {
            Event::Delivered(delivery, identity) => {
                // Otherwise steady traffic would prolong the wait for a redelivery that never comes.
                if identity.attempt.redelivered != Some(false) || self.backlog.waits_for != Some(BacklogWait::Delivery)
                {
                    self.backlog.inflow = Inflow::Since(now);
                }
                self.tally.on_delivery(identity.attempt, now);
                if let Some(overflow) = &mut self.overflow {
                    overflow.push(delivery, identity);
                } else {
                    self.backlog.bytes += size(&delivery.message);
                    self.backlog.deliveries.push_back((delivery, identity, now));
                }
            }
            Event::Prepared(prepared_message) => {
                self.blockage.since = None;
                self.prepared = Some(prepared_message);
            }
            Event::Invalid(number, reason) => {
                tracker.reject(number, &reason);
                self.on_progress(now);
            }
            Event::Deferred(job) => {
                self.blockage.deferred = Some(job);
                self.healthy_at = Some(now + PROBATION);
            }
            Event::Stored { count, bytes } => {
                self.end_storing(count, bytes);
                self.tally.is_disk_full &= self.overflow.is_some();
                self.on_progress(now);
            }
            Event::StoreFailed(prepared_message) => {
                self.end_storing(1, prepared_message.bytes);
                self.tally.is_disk_full = true;
                self.blockage.failed.insert(prepared_message.number, prepared_message);
                (self.was_full, self.healthy_at) = (true, Some(now + PROBATION_AFTER_FULL));
            }
            Event::Flow(_) if self.is_draining() => {}
            Event::Flow(flow) => self.set_flow(flow, tracker),
            Event::ChannelLost(fault) => self.drain(CloseReason::Lost(fault), tracker, now),
            Event::Unreachable(fault, outage) => {
                if self.is_idle(tracker) || outage >= self.extended(OUTAGE_TIMEOUT, tracker) {
                    self.drain(CloseReason::Unreachable(fault), tracker, now);
                }
            }
            Event::RoundTrip => {
                self.is_in_round_trip = false;
                if self.backlog.inflow == Inflow::Paused {
                    self.backlog.inflow = Inflow::Ended;
                }
                tracker.on_round_trip(self.channel, now);
                self.on_verified(tracker, now);
            }
            Event::Sharing(SharingEvent::Read(entry))
                if self.sharing.as_ref().is_some_and(|it| it.is_proof(&entry)) =>
            {
                self.on_verified(tracker, now);
            }
            Event::Sharing(event) => {
                if let Some(Err(reason)) = self.sharing.as_mut().map(|it| it.handle(event, tracker, now)) {
                    self.drain(CloseReason::Lost(ledger_fault(&reason)), tracker, now);
                }
            }
            Event::ResendDeferred(job) => self.drain(CloseReason::Deferred(job.into()), tracker, now),
            Event::Reopen => self.is_reopening = true,
            Event::Stop => {
                self.stop_requested_at.get_or_insert(now);
                if self.flow == Flow::Open {
                    self.drain(CloseReason::Stopped, tracker, now);
                }
            }
        }
    }

    pub(crate) fn on_subscribed(&mut self, now: Moment) {
        self.backlog.inflow = Inflow::Since(now);
        self.tally.is_subscribed = true;
        self.tally.expects_redelivery = true;
        if let Some(sharing) = &mut self.sharing {
            sharing.roster.on_subscribed();
        }
    }

    /// Requeues all deliveries at once, even while messages are being stored. The channel then counts as lost.
    pub(crate) fn abandon(&mut self, fault: Fault, tracker: &mut DeliveryTracker, now: Moment) {
        self.drain(CloseReason::Lost(fault), tracker, now);
        self.admit_rest(tracker, now);
        tracker.abandon_channel(self.channel);
    }

    /// Handles a proof that the channel is still open.
    fn on_verified(&mut self, tracker: &mut DeliveryTracker, now: Moment) {
        if let Some(sharing) = self.sharing.as_mut().filter(|_| self.end.is_none()) {
            sharing.on_round_trip(tracker, now);
        }
    }

    pub(crate) fn poll(&mut self, tracker: &mut DeliveryTracker, now: Moment) -> Option<Action<P>> {
        if let Some(prepared_message) = self.prepared.take() {
            self.begin_storing(&prepared_message);
            return Some(Action::Store(prepared_message));
        }
        self.backlog.waits_for = None;
        if let Some(action) = self.poll_broker(tracker, now) {
            return Some(action);
        }
        if self.end.is_none()
            && let Some(end) = self.reason_to_end(tracker, now)
        {
            self.drain(end, tracker, now);
        }
        if self.end.is_some() {
            return self.poll_draining(tracker, now);
        }
        if let Some(action) = self.poll_flow(tracker) {
            return Some(action);
        }
        if self.blockage.exists() {
            return self.poll_retry(now);
        }
        if self.overflow.is_some() {
            return None;
        }
        if self.blockage.since.is_none() && !self.is_full && self.healthy_at.take_if(|at| *at <= now).is_some() {
            self.was_full = false;
            return Some(Action::ReportHealthy);
        }
        let is_retrying = self.blockage.since.is_some();
        if is_retrying || self.is_reopening || self.storing_bytes >= MAX_STORING_BYTES {
            return None;
        }
        self.admit_next(tracker, now).or_else(|| self.check_for_pause(tracker, now))
    }

    /// Returns what has to be asked of the broker or told to it, also while the channel drains.
    fn poll_broker(&mut self, tracker: &mut DeliveryTracker, now: Moment) -> Option<Action<P>> {
        if self.is_lost() {
            return None;
        }
        if !self.is_in_round_trip
            && (self.sharing.as_mut().is_some_and(|it| it.begin_round_trip(now))
                || tracker.begin_round_trip(self.channel))
        {
            self.is_in_round_trip = true;
            return Some(Action::RoundTrip);
        }
        let source = self.options.channel.source;
        if tracker.is_restoring(source) && self.has_resent_own(tracker) {
            tracker.on_restored(source);
        }
        let has_delivery = self.end.is_none() && !self.backlog.deliveries.is_empty();
        match self.sharing.as_mut()?.poll(has_delivery, tracker, now) {
            Ok(action) => action.map(Action::Sharing),
            Err(reason) => {
                self.drain(CloseReason::Lost(ledger_fault(&reason)), tracker, now);
                None
            }
        }
    }

    fn reason_to_end(&mut self, tracker: &mut DeliveryTracker, now: Moment) -> Option<CloseReason> {
        if self.stops_at().is_some_and(|at| at <= now) {
            return Some(CloseReason::Stopped);
        }
        if self.stalled_at(tracker).is_some_and(|at| at <= now) {
            // A route that is blocked for this long must not blame its destination.
            return self.blockage.give_up().or(Some(CloseReason::Stalled));
        }
        if self.is_reopening && tracker.is_settled(self.channel) {
            return Some(CloseReason::Reopened);
        }
        if !self.blockage.exists() && self.overflow.is_none() {
            let has_ended = self.flow == Flow::Cancelled && self.backlog.deliveries.is_empty();
            return (has_ended && tracker.is_settled(self.channel)).then_some(CloseReason::Cancelled);
        }
        if !self.blockage.exists() {
            // Closing earlier would discard what is stored, and the route would fetch the same messages again and again.
            let OverflowedDeliveries { deliveries, bytes } =
                self.overflow.as_ref().filter(|_| self.storing == 0 && !self.is_taking_over())?;
            let dropped = DroppedDeliveries { count: deliveries.len(), bytes: *bytes };
            return tracker.is_settled(self.channel).then_some(CloseReason::Overflow(dropped));
        }
        let has_just_failed = self.storing == 0 && self.blockage.retry_at.is_none();
        if !has_just_failed {
            return None;
        }
        let blocked_for = now.saturating_since(*self.blockage.since.get_or_insert(now));
        if blocked_for < self.extended(self.options.blocked_timeout, tracker) {
            let may_overflow = blocked_for >= self.extended(OVERFLOW_TIMEOUT, tracker).min(MAX_ACK_DELAY);
            if may_overflow && self.backlog.bytes >= MAX_BACKLOG_BYTES {
                self.begin_overflow();
            }
            return None;
        }
        // Settle the stored messages, which are due by now. Discarding them would only free space to fetch them again.
        tracker.on_tick(now);
        self.blockage.give_up()
    }

    fn begin_overflow(&mut self) {
        let overflow = self.overflow.get_or_insert_default();
        for (delivery, identity, _) in self.backlog.deliveries.drain(..) {
            overflow.push(delivery, identity);
        }
        (self.backlog.bytes, self.backlog.lookahead) = (0, Lookahead::default());
    }

    fn poll_retry(&mut self, now: Moment) -> Option<Action<P>> {
        if self.storing > 0
            || now
                < *self.blockage.retry_at.get_or_insert_with(|| now + self.blockage.backoff.step(self.options.jitter))
        {
            return None;
        }
        self.blockage.retry_at = None;
        if self.blockage.failed.is_empty() {
            return self.blockage.deferred.take().map(|job| Action::Prepare(deduct_waiting(job, now)));
        }
        let parcels: Vec<_> = std::mem::take(&mut self.blockage.failed).into_values().collect();
        for prepared_message in &parcels {
            self.begin_storing(prepared_message);
        }
        Some(Action::Retry(parcels))
    }

    fn drain(&mut self, end: CloseReason, tracker: &mut DeliveryTracker, now: Moment) {
        let can_complete = !matches!(
            end,
            CloseReason::Lost(_) | CloseReason::Unreachable(_) | CloseReason::Stalled | CloseReason::Overflow(_)
        );
        let deadline = self.stop_requested_at.unwrap_or(now) + self.options.drain_timeout;
        self.end = Some((end, if can_complete { deadline } else { now }));
        tracker.drain_channel(self.channel);
    }

    fn poll_draining(&mut self, tracker: &mut DeliveryTracker, now: Moment) -> Option<Action<P>> {
        // Discarding looks at every open delivery, and a further one adds nothing to discard.
        let may_skip = self.has_discarded && !self.backlog.deliveries.is_empty();
        self.admit_rest(tracker, now);
        if self.storing > 0 {
            return None;
        }
        if !self.has_discarded && self.flow != Flow::Open {
            // Discarding them would only make room to fetch them again, at the cost of a return.
            tracker.settle_stored(self.channel, now);
        } else if !self.has_discarded && self.tally.highest_returns >= Attempt::MANY_RETURNS {
            // Keeps the stored messages that are due, also if no channel lasts until the next tick.
            tracker.on_tick(now);
        }
        if !may_skip {
            tracker.discard_unsent(self.channel);
            self.has_discarded = true;
        }
        let (end, _) = self.end.take_if(|(_, deadline)| *deadline <= now || tracker.is_drained(self.channel))?;
        tracker.close_channel(self.channel, now);
        self.is_closed = true;
        Some(Action::Close(end))
    }

    fn on_progress(&mut self, now: Moment) {
        self.blockage.since = None;
        self.blockage.backoff.reset();
        if !self.was_full {
            self.healthy_at = self.healthy_at.map(|_| now);
        }
    }

    fn stalled_at(&self, tracker: &DeliveryTracker) -> Option<Moment> {
        let is_confirmed = self.options.channel.settle_after.is_none();
        // A takeover keeps its deliveries. Without them, nothing would ask the destination for an acknowledgment.
        let may_stall = is_confirmed && !self.is_taking_over();
        let taken_over_at = self.sharing.as_ref().map_or(Moment::ZERO, |sharing| sharing.taken_over_at);
        let since = tracker.waiting_since(self.channel).filter(|_| may_stall)?.max(taken_over_at);
        Some(since + STALL_TIMEOUT.max(self.extended(OUTAGE_TIMEOUT, tracker)))
    }

    fn is_taking_over(&self) -> bool {
        self.sharing.as_ref().is_some_and(Sharing::is_taking_over)
    }

    /// Whether no message that the bridge has recorded before its restore waits for a takeover.
    fn has_resent_own(&self, tracker: &DeliveryTracker) -> bool {
        let is_missing = |id| !tracker.is_sent_from_here(id);
        self.has_had_all(tracker) || !self.sharing.iter().flat_map(Sharing::open_own_records).any(is_missing)
    }

    const fn begin_storing(&mut self, prepared_message: &PreparedMessage<P>) {
        self.storing += 1;
        self.storing_bytes += prepared_message.bytes;
    }

    const fn end_storing(&mut self, count: usize, bytes: usize) {
        self.storing -= count;
        self.storing_bytes -= bytes;
    }
}

fn ledger_fault(reason: &str) -> Fault {
    Fault::new(
        FaultKind::Other,
        reason,
        "the route tries again; if this lasts, check the broker and the ledger's stream",
    )
    .because(reason)
}

/// The broker does not count the time that a delivery waits here, so it is deducted from the expiration.
fn deduct_waiting(mut job: Box<TranslationJob>, now: Moment) -> Box<TranslationJob> {
    let waited = u64::try_from(now.saturating_since(job.since).as_millis()).unwrap_or(u64::MAX);
    job.message.expiration = job.message.expiration.map(|left| left.saturating_sub(waited));
    job.since = now;
    job
}

fn size(message: &IncomingMessage) -> usize {
    message.body.len() + message.headers.table_size()
}
