//! The decisions of an intake during the life of one channel. A state machine without I/O.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use connector_api::{Delivery, Incoming};

use crate::bridge::deliveries::Identity;
use crate::bridge::deliveries::ledger::{ChannelId, ChannelOptions, Ledger, Number};
use crate::bridge::running::backoff::Backoff;
use crate::mqqb::Moment;

/// Bytes on their way to the disk.
const MAX_STORING_BYTES: usize = 8 << 20;
/// Bytes of deliveries that a blocked route holds. Beyond this it consumes again with a lower prefetch.
const MAX_BACKLOG_BYTES: usize = 32 << 20;
/// After so many small messages in a row, a lowered prefetch is restored.
const SMALL_RUN: usize = 1024;
/// A channel that has not failed for so long is healthy, even if nothing has arrived.
const PROBATION: Duration = Duration::from_millis(500);
/// The same after a full queue, which is full again as soon as it has had a little space.
const PROBATION_AFTER_FULL: Duration = Duration::from_secs(5);
/// A "confirmed" route returns its deliveries when none has completed for so long. Below RabbitMQ's consumer timeout.
const STALL_TIMEOUT: Duration = Duration::from_mins(2);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Options {
    pub(crate) channel: ChannelOptions,
    /// `from.prefetch`. The channel's may be lower.
    pub(crate) max_prefetch: u16,
    /// How long a blocked route keeps its deliveries.
    pub(crate) blocked_timeout: Duration,
    /// How long to wait for the acknowledgment of sent messages before closing the channel.
    pub(crate) drain_timeout: Duration,
    /// Jitter for retries, from 0 to 1.
    pub(crate) jitter: f64,
}

/// A new message, to be translated.
#[derive(Debug)]
pub(crate) struct Job {
    pub(crate) number: Number,
    pub(crate) message: Incoming,
    since: Moment,
}

/// A translated message. The content is the caller's.
#[derive(Debug)]
pub(crate) struct Parcel<P> {
    pub(crate) number: Number,
    pub(crate) bytes: usize,
    pub(crate) content: P,
}

#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "the large variant is the common one")]
pub(crate) enum Event<P> {
    Delivered(Delivery, Identity),
    Prepared(Parcel<P>),
    /// The message can never be sent.
    Invalid(Number),
    /// The message can't be translated yet, for example without its destination's key.
    Deferred(Box<Job>),
    Stored {
        bytes: usize,
    },
    StoreFailed(Parcel<P>),
    ChannelLost(String),
    /// The destination of a "confirmed" route can't be reached.
    Unreachable(String),
    Stop,
}

#[derive(Debug)]
pub(crate) enum Action<P> {
    /// Answer with `Prepared`, `Invalid` or `Deferred` before polling again.
    Prepare(Box<Job>),
    /// Answer with `Stored` or `StoreFailed`. After a failure, every later parcel must fail until the next `Retry`.
    Store(Parcel<P>),
    /// Like `Store`, for parcels that have failed.
    Retry(Vec<Parcel<P>>),
    CountRepeat,
    ReportHealthy,
    /// Close the channel. This is the last action.
    Close(End<P>),
}

/// Why a channel ends.
#[derive(Debug)]
pub(crate) enum End<P> {
    Stopped,
    Lost(String),
    Unreachable(String),
    /// The destination accepts sessions but acknowledges nothing.
    Stalled,
    /// Consume again once the obstacle is gone: each return counts against a quorum queue's delivery limit.
    Blocked(Obstacle<P>),
    /// Consume again with this prefetch.
    Resize(u16),
}

#[derive(Debug)]
pub(crate) enum Obstacle<P> {
    Deferred(Box<Job>),
    /// The first parcel that could not be stored, and the bytes of all.
    NoSpace(P, u64),
}

#[derive(Debug)]
pub(crate) struct Consumer<P> {
    options: Options,
    channel: ChannelId,
    backlog: VecDeque<(Delivery, Identity, Moment)>,
    backlog_bytes: usize,
    small_run: usize,
    prepared: Option<Parcel<P>>,
    deferred: Option<Box<Job>>,
    failed: BTreeMap<Number, Parcel<P>>,
    storing: usize,
    storing_bytes: usize,
    backoff: Backoff,
    retry_at: Option<Moment>,
    blocked_since: Option<Moment>,
    /// When to report the route as healthy; `None` once reported.
    healthy_at: Option<Moment>,
    was_full: bool,
    /// Set while draining, with the deadline.
    end: Option<(End<P>, Moment)>,
}

impl<P> Consumer<P> {
    pub(crate) fn new(options: Options, ledger: &mut Ledger, now: Moment) -> Self {
        Self {
            options,
            channel: ledger.open_channel(options.channel, now),
            backlog: VecDeque::new(),
            backlog_bytes: 0,
            small_run: 0,
            prepared: None,
            deferred: None,
            failed: BTreeMap::new(),
            storing: 0,
            storing_bytes: 0,
            backoff: Backoff::new(),
            retry_at: None,
            blocked_since: None,
            healthy_at: Some(now + PROBATION),
            was_full: false,
            end: None,
        }
    }

    pub(crate) const fn channel(&self) -> ChannelId {
        self.channel
    }

    pub(crate) const fn is_draining(&self) -> bool {
        self.end.is_some()
    }

    /// A blocked or draining consumer keeps receiving: it notices a lost channel, and does not stall a shared connection.
    pub(crate) fn wants_delivery(&self) -> bool {
        match &self.end {
            Some((end, _)) => !matches!(end, End::Lost(_)),
            None => self.backlog.is_empty() || self.is_blocked(),
        }
    }

    /// When to poll again at the latest.
    pub(crate) fn deadline(&self, ledger: &Ledger) -> Option<Moment> {
        if let Some((_, deadline)) = &self.end {
            return (self.storing == 0).then_some(*deadline);
        }
        let healthy_at = self.healthy_at.filter(|_| !self.is_blocked() && self.blocked_since.is_none());
        [self.retry_at, healthy_at, self.stalled_at(ledger)].into_iter().flatten().min()
    }

    pub(crate) fn handle(&mut self, event: Event<P>, ledger: &mut Ledger, now: Moment) {
        match event {
            Event::Delivered(delivery, identity) => {
                let bytes = size(&delivery.message);
                let is_small = bytes <= MAX_BACKLOG_BYTES / usize::from(self.options.max_prefetch.max(1));
                self.small_run = if is_small { self.small_run.saturating_add(1) } else { 0 };
                self.backlog_bytes += bytes;
                self.backlog.push_back((delivery, identity, now));
            }
            Event::Prepared(parcel) => {
                self.blocked_since = None;
                self.prepared = Some(parcel);
            }
            Event::Invalid(number) => {
                ledger.reject(number);
                self.on_progress(now);
            }
            Event::Deferred(job) => {
                self.deferred = Some(job);
                self.healthy_at = Some(now + PROBATION);
            }
            Event::Stored { bytes } => {
                self.end_storing(bytes);
                self.on_progress(now);
            }
            Event::StoreFailed(parcel) => {
                self.end_storing(parcel.bytes);
                self.failed.insert(parcel.number, parcel);
                (self.was_full, self.healthy_at) = (true, Some(now + PROBATION_AFTER_FULL));
            }
            Event::ChannelLost(reason) => self.drain(End::Lost(reason), ledger, now),
            Event::Unreachable(reason) => self.drain(End::Unreachable(reason), ledger, now),
            Event::Stop => self.drain(End::Stopped, ledger, now),
        }
    }

    pub(crate) fn poll(&mut self, ledger: &mut Ledger, now: Moment) -> Option<Action<P>> {
        if let Some(parcel) = self.prepared.take() {
            self.begin_storing(&parcel);
            return Some(Action::Store(parcel));
        }
        if self.end.is_none()
            && let Some(end) = self.reason_to_end(ledger, now)
        {
            self.drain(end, ledger, now);
        }
        if self.end.is_some() {
            return self.poll_draining(ledger, now);
        }
        if self.is_blocked() {
            return self.poll_retry(now);
        }
        if self.blocked_since.is_none() && self.healthy_at.take_if(|at| *at <= now).is_some() {
            self.was_full = false;
            return Some(Action::ReportHealthy);
        }
        let is_retrying = self.blocked_since.is_some();
        if is_retrying || self.storing_bytes >= MAX_STORING_BYTES {
            return None;
        }
        let (Delivery { message, receipt }, identity, since) = self.backlog.pop_front()?;
        self.backlog_bytes -= size(&message);
        Some(match ledger.admit(self.channel, identity, receipt, now) {
            Some(number) => prepare(Box::new(Job { number, message, since }), now),
            None => Action::CountRepeat,
        })
    }

    fn reason_to_end(&mut self, ledger: &mut Ledger, now: Moment) -> Option<End<P>> {
        if self.stalled_at(ledger).is_some_and(|at| at <= now) {
            return Some(End::Stalled);
        }
        if self.small_run >= SMALL_RUN && self.options.channel.prefetch < self.options.max_prefetch {
            return Some(End::Resize(self.options.max_prefetch));
        }
        if !self.is_blocked() {
            return None;
        }
        if self.backlog_bytes > MAX_BACKLOG_BYTES && self.options.channel.prefetch > 1 {
            return Some(End::Resize(u16::try_from(self.backlog.len() / 2).unwrap_or(u16::MAX).max(1)));
        }
        let has_just_failed = self.storing == 0 && self.retry_at.is_none();
        if !has_just_failed || now < *self.blocked_since.get_or_insert(now) + self.options.blocked_timeout {
            return None;
        }
        // What is stored is due by now. Discarded, it would only make space to fetch it again.
        ledger.on_tick(now);
        let bytes = self.failed.values().map(|parcel| parcel.bytes as u64).sum();
        let no_space = self.failed.pop_first().map(|(_, first)| Obstacle::NoSpace(first.content, bytes));
        no_space.or_else(|| self.deferred.take().map(Obstacle::Deferred)).map(End::Blocked)
    }

    fn poll_retry(&mut self, now: Moment) -> Option<Action<P>> {
        if self.storing > 0 || now < *self.retry_at.get_or_insert_with(|| now + self.backoff.step(self.options.jitter))
        {
            return None;
        }
        self.retry_at = None;
        if self.failed.is_empty() {
            return self.deferred.take().map(|job| prepare(job, now));
        }
        let parcels: Vec<_> = std::mem::take(&mut self.failed).into_values().collect();
        for parcel in &parcels {
            self.begin_storing(parcel);
        }
        Some(Action::Retry(parcels))
    }

    fn drain(&mut self, end: End<P>, ledger: &mut Ledger, now: Moment) {
        let can_complete = matches!(end, End::Stopped | End::Blocked(_) | End::Resize(_));
        self.end = Some((end, if can_complete { now + self.options.drain_timeout } else { now }));
        ledger.drain_channel(self.channel);
    }

    fn poll_draining(&mut self, ledger: &mut Ledger, now: Moment) -> Option<Action<P>> {
        // They go back to the broker, but the ledger must learn which of them equal earlier messages.
        for (delivery, identity, _) in self.backlog.drain(..) {
            ledger.admit(self.channel, identity, delivery.receipt, now);
        }
        if self.storing > 0 {
            return None;
        }
        let (end, _) = self.end.take_if(|(_, deadline)| *deadline <= now || ledger.is_drained(self.channel))?;
        ledger.close_channel(self.channel, now);
        Some(Action::Close(end))
    }

    fn on_progress(&mut self, now: Moment) {
        self.blocked_since = None;
        self.backoff.reset();
        if !self.was_full {
            self.healthy_at = self.healthy_at.map(|_| now);
        }
    }

    fn stalled_at(&self, ledger: &Ledger) -> Option<Moment> {
        let is_confirmed = self.options.channel.settle_after.is_none();
        ledger.waiting_since(self.channel).filter(|_| is_confirmed).map(|since| since + STALL_TIMEOUT)
    }

    fn is_blocked(&self) -> bool {
        self.deferred.is_some() || !self.failed.is_empty()
    }

    const fn begin_storing(&mut self, parcel: &Parcel<P>) {
        self.storing += 1;
        self.storing_bytes += parcel.bytes;
    }

    const fn end_storing(&mut self, bytes: usize) {
        self.storing -= 1;
        self.storing_bytes -= bytes;
    }
}

/// The broker does not count the time that a delivery waits here, so it is deducted from the expiration.
fn prepare<P>(mut job: Box<Job>, now: Moment) -> Action<P> {
    let waited = u64::try_from(now.saturating_since(job.since).as_millis()).unwrap_or(u64::MAX);
    job.message.expiration = job.message.expiration.map(|left| left.saturating_sub(waited));
    job.since = now;
    Action::Prepare(job)
}

fn size(message: &Incoming) -> usize {
    message.body.len() + message.headers.table_size()
}
