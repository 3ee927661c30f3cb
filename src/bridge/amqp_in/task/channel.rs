//! Does the I/O for the [`Consumer`] of one channel.

use std::pin::{Pin, pin};
use std::sync::atomic::Ordering;
use std::time::Duration;

use connector_api::{Delivery, Inlet, InletError, QueueCounts};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::burst::Burst;
use super::prefetch::Prefetch;
use super::preparation::Packet;
use super::queue_watch::QueueWatch;
use super::rivals::Rivals;
use super::shared_ledger::LedgerLink;
use super::signing::{Batch, SigningQueue};
use super::suspension::{self, UnfinishedTakeover};
use super::{ConsumerTask, History, OpenChannel, broker_fault, completion};
use crate::bridge::amqp_in::consumer::{Action, CloseReason, Consumer, Event, PreparedMessage, SharingAction};
use crate::bridge::deliveries::Attempt;
use crate::bridge::routes::sharing::Conflict;
use crate::bridge::services::fairness;
use crate::bridge::services::route_state::RouteState;
use crate::bridge::services::store_fault::hung_disk;
use crate::mqqb::Moment;
use crate::net::Stop;
use crate::telemetry::wait::Awaited;

/// How long the broker may take to confirm the end of a channel.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// A close that takes longer is not trusted: the connector may have stopped waiting for its settlements to take effect.
const PROMPT_CLOSE: Duration = Duration::from_secs(2);
/// While it stores a backlog, a route reads its shared ledger after this many messages, so that the first ones are sent.
const LEDGER_INTERVAL: u32 = 32;
/// Deliveries that have gone back this often are a problem.
const NEAR_LIMIT: u32 = 2 * Attempt::MANY_RETURNS;

struct Channel<'a> {
    task: &'a ConsumerTask,
    consumer: Consumer<Packet>,
    /// `None` while the bridge stands by, and once the deliveries have gone back because the disk hangs.
    inlet: Option<Box<dyn Inlet>>,
    has_given_back: bool,
    signing: SigningQueue,
    watch: QueueWatch<'a>,
    history: &'a mut History,
    /// The route's progress before this channel, and the channel's own when it was last noted.
    progress: (u64, u64),
}

impl ConsumerTask {
    /// Returns why the channel has ended.
    pub(super) async fn consume(
        &self,
        (opened, prefetch): (OpenChannel, Prefetch),
        history: &mut History,
        stop: &mut Stop,
    ) -> CloseReason {
        let (clock, wait, mut connection) =
            (self.services.clock, &self.route.counters.wait, self.connector.inlet_status());
        connection.mark_unchanged();
        if !history.rivals.are_suspected() {
            wait.begin(None, clock.now());
        }
        let (inlet, (sharing, mut link)) = match opened {
            OpenChannel::Alone(inlet) => (Some(inlet), (None, None)),
            OpenChannel::Shared(shared) => (None, Some(*shared).unzip()),
        };
        let options = self.options(prefetch, inlet.as_ref().is_none_or(|inlet| inlet.round_trip().is_some()));
        let (consumer, has_former_records, copies) = self.deliveries.with(|tracker, now| {
            let consumer = Consumer::new(options, sharing, tracker, now);
            (consumer, tracker.has_records_of(options.channel.former_source), tracker.take_copies())
        });
        self.ack_receiver.keep_copies(copies);
        let id = consumer.channel();
        let (burst, mut completions) = Burst::new(self, id);
        let (mut wakeups, own_wakeups) = (self.deliveries.wakeups(), self.deliveries.wakeups_of(id));
        let mut channel = Channel::new(self, consumer, inlet, history);
        let (mut outages, probe) = self.probe_destination();
        let mut stopped = pin!(stop.requested());
        let mut hung = pin!(self.services.disk.until(true));
        let (mut event, mut round_trip, mut subscribing, mut stored) = (None, None, None, 0_u32);
        let consuming = async {
            loop {
                match channel.poll(event.take()) {
                    Ok(Action::Prepare(job)) => {
                        event = Some(channel.perform(pin!(self.prepare(job)), Some(Awaited::Preparation)).await);
                    }
                    Ok(Action::Store(message)) => {
                        channel.store(message, &burst).await;
                        stored = stored.wrapping_add(1);
                        if link.is_some() && stored.is_multiple_of(LEDGER_INTERVAL) && !channel.consumer.is_lost() {
                            event = LedgerLink::event(link.as_mut()).now_or_never();
                        }
                    }
                    Ok(Action::Retry(messages)) => {
                        channel.perform(pin!(burst.retry(messages)), Some(Awaited::Preparation)).await;
                    }
                    Ok(Action::Resend(job, id, position)) => {
                        let Some(link) = &mut link else { continue };
                        let mut resending = Box::pin(self.resend(link, job, id, position));
                        event = channel.perform(resending.as_mut(), Some(Awaited::Takeover)).await.err();
                    }
                    Ok(Action::RoundTrip) => round_trip = Some(channel.round_trip()),
                    Ok(Action::Sharing(SharingAction::Subscribe)) => subscribing = Some(self.inlet(prefetch)),
                    Ok(Action::Sharing(action)) => {
                        let Some(link) = &mut link else { continue };
                        channel.share(link, action).await;
                    }
                    Ok(Action::ReportRepeat(id)) => self.report_repeat(id.as_deref()),
                    Ok(Action::ReportHealthy) => channel.report_healthy(),
                    Ok(Action::Close(end)) => break end,
                    Err(deadline) => {
                        let Channel { consumer, inlet, signing, watch, has_given_back, .. } = &mut channel;
                        // Polling a closed channel would use up the task's budget, and so shorten its bursts.
                        let is_probing = !consumer.is_draining() && !probe.is_empty();
                        event = tokio::select! {
                            biased;
                            Some(completion) = completions.recv() => Some(self.on_completion(completion)),
                            () = &mut stopped, if !consumer.is_draining() => Some(Event::Stop),
                            Some((why, time)) = outages.recv(), if is_probing => Some(Event::Unreachable(why, time)),
                            event = LedgerLink::event(link.as_mut()), if !consumer.is_lost() => Some(event),
                            () = completion(&mut round_trip) => Some(Event::RoundTrip),
                            batch = signing.next(), if !signing.is_empty() => {
                                channel.on_signed(batch, &burst).await;
                                None
                            }
                            (received, marks_redeliveries) = receive(inlet), if consumer.wants_delivery() => {
                                Some(self.on_received(received, marks_redeliveries, has_former_records).await)
                            }
                            () = own_wakeups.notified() => None,
                            _ = wakeups.changed(), if consumer.waits_for_tracker() => None,
                            inlet = completion(&mut subscribing), if !consumer.is_draining() => {
                                connection.mark_unchanged();
                                channel.on_subscribed(inlet);
                                None
                            }
                            counts = watch.answer() => channel.on_counts(counts),
                            () = &mut hung, if !*has_given_back => {
                                Box::pin(channel.give_back()).await;
                                None
                            }
                            () = clock.sleep_until(deadline.unwrap_or_default()), if deadline.is_some() => None,
                        }
                    }
                }
            }
        };
        let end = burst.around(Box::pin(consuming)).await;
        drop((round_trip, subscribing, probe));
        channel.note_end(&end, link.as_mut());
        let is_closed = channel.close().await && !matches!(end, CloseReason::Lost(_));
        Box::pin(channel.leave(link)).await;
        if is_closed && connection.has_changed().is_ok_and(|changed| !changed) {
            self.deliveries.with(|tracker, _| tracker.on_close_confirmed(id, options.channel.source));
        }
        end
    }

    /// Not cancel safe.
    async fn on_received(
        &self,
        received: Result<Delivery, InletError>,
        marks_redeliveries: bool,
        has_former_records: bool,
    ) -> Event<Packet> {
        match received {
            Ok(delivery) => {
                // An inlet with a backlog never suspends, which would starve the sender of a new outgoing queue.
                fairness::charge(delivery.message.body.len()).await;
                let mut identity =
                    self.fingerprinter.identify(&delivery.message, marks_redeliveries, has_former_records);
                if self.route.has_unlimited_returns.load(Ordering::Relaxed) {
                    identity.attempt.returns = 0;
                }
                if !identity.has_id && self.route.ledger().is_some() {
                    self.route.sharing.view().missing_id_at = Some(self.services.clock.now());
                }
                Event::Delivered(delivery, identity)
            }
            Err(error) => Event::ChannelLost(broker_fault(&*self.connector, &error)),
        }
    }
}

impl<'a> Channel<'a> {
    fn new(
        task: &'a ConsumerTask,
        consumer: Consumer<Packet>,
        inlet: Option<Box<dyn Inlet>>,
        history: &'a mut History,
    ) -> Self {
        let (now, wait) = (task.services.clock.now(), task.route.counters.wait.read());
        let mut watch = if inlet.is_some() { QueueWatch::new(now) } else { QueueWatch::of_standby(now) };
        history.suspension.iter().for_each(|suspension| suspension.pause_takeover(false));
        let rivals = &mut history.rivals;
        rivals.on_open(task.route.needs_queue_alone() && inlet.as_ref().is_some_and(|it| it.found_consumer()), now);
        if rivals.are_suspected() {
            watch.hurry(if let Some(Awaited::Delivery(ready)) = wait.awaited { ready } else { 0 }, now);
        }
        let channel = Self {
            task,
            consumer,
            inlet,
            has_given_back: false,
            signing: SigningQueue::default(),
            watch,
            history,
            progress: (wait.progress, 0),
        };
        channel.show_rivals();
        channel
    }

    /// Returns the next action, or else notes what the route waits for and returns when to poll again.
    fn poll(&mut self, event: Option<Event<Packet>>) -> Result<Action<Packet>, Option<Moment>> {
        let Self { task, consumer, inlet, watch, history, progress: (before, last), .. } = self;
        let task = *task;
        // A standby that does not ask for the queue's counts never claims the queue.
        let may_ask =
            !consumer.is_draining() && task.try_resume(&mut history.suspension, consumer.sharing().as_deref());
        let unfinished = history.suspension.as_ref().and_then(|suspension| suspension.takeover.as_ref());
        task.deliveries.with(|tracker, now| {
            if let Some(event) = event {
                consumer.handle(event, tracker, now);
            }
            consumer.poll(tracker, now).ok_or_else(|| {
                let (progress, is_idle) = (consumer.progress(tracker), consumer.is_idle(tracker));
                let has_moved = std::mem::replace(last, progress) != progress || !is_idle;
                if may_ask {
                    let config = &task.route.config;
                    let ask = || {
                        consumer.sharing().into_iter().for_each(|sharing| sharing.roster.on_query(now));
                        let as_standby = || task.connector.queue_counts(&config.name, &config.from.queue);
                        inlet.as_ref().map_or_else(as_standby, |inlet| inlet.queue_counts())
                    };
                    watch.ask_if_due(ask, now);
                }
                if has_moved {
                    watch.restart();
                }
                if let Some(sharing) = consumer.sharing() {
                    let mut view = task.route.sharing.view();
                    view.takeover = sharing.waiting_takeover().or_else(|| Some(unfinished?.waiting.clone()));
                    if let Some(changes) = sharing.roster.take_changes() {
                        (view.bridges, view.conflicts) = changes;
                    }
                }
                let awaited = if is_idle { watch.awaited() } else { consumer.awaited(tracker) };
                let awaited = unfinished.map(UnfinishedTakeover::awaited).or(awaited);
                task.route.counters.wait.note(awaited, *before + progress, now);
                let is_near_limit = consumer.returns(tracker) >= NEAR_LIMIT;
                task.route.is_near_delivery_limit.store(is_near_limit, Ordering::Relaxed);
                let next_look =
                    if may_ask && !is_near_limit { watch.deadline() } else { Some(now + suspension::POLL_INTERVAL) };
                consumer.deadline(tracker).into_iter().chain(next_look).min()
            })
        })
    }

    fn report_healthy(&mut self) {
        self.history.backoff.reset();
        if self.history.suspension.is_none() {
            self.task.services.states.set(&self.task.route.config.name, RouteState::Forwarding);
        }
    }

    /// Notes what the end of the channel means for the next one.
    fn note_end(&mut self, end: &CloseReason, link: Option<&mut LedgerLink>) {
        let Self { task, consumer, history, .. } = self;
        let now = task.services.clock.now();
        task.route.is_near_delivery_limit.store(false, Ordering::Relaxed);
        if let Some(returned) = consumer.returned(now) {
            let pause = history.returns.on_close(end, returned);
            let session = link.and_then(|link| link.takeover.take());
            let waiting =
                consumer.sharing().and_then(|it| it.waiting_takeover()).filter(|_| history.returns.are_many());
            let takeover = waiting.map(|waiting| UnfinishedTakeover { waiting, session });
            history.suspension = Some(task.suspend(end, pause, takeover));
        }
        history.suspension.iter().for_each(|suspension| suspension.pause_takeover(true));
        if matches!(end, CloseReason::Lost(_)) {
            history.suspension.iter_mut().for_each(|suspension| suspension.failed_at = now);
            if !history.rivals.exist() {
                history.rivals = Rivals::new(now + task.dead_consumer_timeout());
            }
        }
    }

    fn round_trip(&self) -> BoxFuture<'static, ()> {
        let answer = self.inlet.as_ref().and_then(|inlet| inlet.round_trip());
        answer.unwrap_or_else(|| std::future::ready(()).boxed())
    }

    async fn store(&mut self, message: PreparedMessage<Packet>, burst: &Burst<'_>) {
        if message.content.signing.is_none() && self.signing.is_empty() {
            return self.perform(pin!(burst.add(message)), Some(Awaited::Preparation)).await;
        }
        self.signing.push(message);
        if self.signing.is_full() {
            let batch = self.signing.next().await;
            self.on_signed(batch, burst).await;
        }
    }

    async fn on_signed(&mut self, batch: Batch, burst: &Burst<'_>) {
        match batch {
            Batch::Signed(messages) => {
                for message in messages {
                    self.perform(pin!(burst.add(message)), Some(Awaited::Preparation)).await;
                }
            }
            // The channel ends without a retry, and the broker delivers these messages again.
            Batch::Failed(fault, messages) => self.task.deliveries.with(|tracker, now| {
                for event in messages.into_iter().map(Event::StoreFailed).chain([Event::ChannelLost(fault)]) {
                    self.consumer.handle(event, tracker, now);
                }
            }),
        }
    }

    fn on_subscribed(&mut self, inlet: Box<dyn Inlet>) {
        (self.inlet, self.watch) = (Some(inlet), QueueWatch::new(self.task.services.clock.now()));
        self.consumer.sharing().into_iter().for_each(|sharing| sharing.roster.on_subscribed());
    }

    fn on_counts(&mut self, counts: Option<QueueCounts>) -> Option<Event<Packet>> {
        let (route, now) = (&self.task.route, self.task.services.clock.now());
        if let Some(sharing) = self.consumer.sharing() {
            sharing.roster.on_counts(counts, self.task.dead_consumer_timeout(), now);
        }
        let QueueCounts { ready, consumers } = counts?;
        // The length of the queue says nothing about a consumer that has deliveries.
        let is_idle = self.task.deliveries.with(|tracker, _| self.consumer.is_idle(tracker));
        self.watch.on_answer(if is_idle { ready } else { 0 }, &route.counters.wait, now);
        if !route.needs_queue_alone() || self.consumer.is_draining() {
            return None;
        }
        let must_reopen = self.history.rivals.on_count(consumers, self.consumer.has_had_delivery(), now);
        self.show_rivals();
        must_reopen.then_some(Event::Reopen)
    }

    fn show_rivals(&self) {
        self.task.route.sharing.view().conflicts =
            Vec::from_iter(self.history.rivals.exist().then_some(Conflict::SecondConsumer));
    }

    async fn share(&mut self, link: &mut LedgerLink, action: SharingAction) {
        let rollback = &self.task.rollback;
        if self.consumer.sharing().zip(rollback.committed_stamp()).is_some_and(|(it, stamp)| it.must_leave(stamp)) {
            rollback.begin_epoch();
        }
        if let (SharingAction::Verify(entry), Some(inlet)) = (&action, &self.inlet) {
            inlet.append(&link.name, entry.clone());
        }
        // What a timer causes must not restart the time for which the route has been waiting.
        let is_periodic = matches!(action, SharingAction::Announce(_));
        let awaited = (!is_periodic).then_some(Awaited::Ledger);
        self.perform(Box::pin(self.task.share(link, action)).as_mut(), awaited).await;
    }

    /// Carries out an action. It may wait for the disk, so the deliveries can go back meanwhile.
    async fn perform<T>(&mut self, mut action: Pin<&mut impl Future<Output = T>>, awaited: Option<Awaited>) -> T {
        let task = self.task;
        let hung = async {
            if awaited.is_some() {
                task.route.counters.wait.begin(awaited, task.services.clock.now());
            }
            task.services.disk.until(true).await;
        };
        tokio::select! {
            biased;
            output = &mut action => return output,
            () = hung => Box::pin(self.give_back()).await,
        }
        action.await
    }

    /// Ends the channel without waiting for the hung disk, so that another bridge can take over.
    async fn give_back(&mut self) {
        self.task.deliveries.with(|tracker, now| self.consumer.abandon(hung_disk(), tracker, now));
        self.has_given_back = true;
        self.task.fail(hung_disk());
        self.close().await;
    }

    /// Tells the other bridges that this one no longer takes part.
    async fn leave(&mut self, link: Option<LedgerLink>) {
        let Some((link, sharing)) = link.zip(self.consumer.sharing()) else { return };
        link.close(sharing.farewell()).await;
        let mut view = self.task.route.sharing.view();
        (view.bridges, view.conflicts, view.takeover) = (Vec::new(), Vec::new(), sharing.waiting_takeover());
    }

    /// Returns whether the broker has promptly confirmed the end of the channel.
    async fn close(&mut self) -> bool {
        let (Some(inlet), clock) = (self.inlet.take(), self.task.services.clock) else { return false };
        let prompt_until = clock.now() + PROMPT_CLOSE;
        tokio::time::timeout(CLOSE_TIMEOUT, inlet.close()).await.is_ok() && clock.now() < prompt_until
    }
}

/// Returns the next delivery, and whether the inlet marks redeliveries. Never resolves without an inlet. Cancel safe.
async fn receive(inlet: &mut Option<Box<dyn Inlet>>) -> (Result<Delivery, InletError>, bool) {
    let Some(inlet) = inlet else { return std::future::pending().await };
    (inlet.receive().await, inlet.marks_redeliveries())
}
