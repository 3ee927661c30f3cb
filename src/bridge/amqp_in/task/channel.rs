//! Does the I/O for the [`Consumer`] of one channel.

use std::pin::{Pin, pin};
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
use super::{ConsumerTask, OpenChannel, broker_fault, completion};
use crate::bridge::amqp_in::consumer::{
    Action, CloseReason, Consumer, Event, PreparedMessage, Returned, SharingAction,
};
use crate::bridge::routes::sharing::Conflict;
use crate::bridge::services::backoff::Backoff;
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

struct Channel<'a> {
    task: &'a ConsumerTask,
    consumer: Consumer<Packet>,
    /// `None` while the bridge stands by, and once the deliveries have gone back because the disk hangs.
    inlet: Option<Box<dyn Inlet>>,
    has_given_back: bool,
    signing: SigningQueue,
    watch: QueueWatch<'a>,
    rivals: &'a mut Rivals,
    /// The route's progress before this channel, and the channel's own when it was last noted.
    progress: (u64, u64),
}

impl ConsumerTask {
    /// Returns why the channel has ended, and what has gone back to the broker.
    pub(super) async fn consume(
        &self,
        (opened, prefetch): (OpenChannel, Prefetch),
        rivals: &mut Rivals,
        backoff: &mut Backoff,
        stop: &mut Stop,
    ) -> (CloseReason, Option<Returned>) {
        let (clock, wait, mut connection) =
            (self.services.clock, &self.route.counters.wait, self.connector.inlet_status());
        connection.mark_unchanged();
        if !rivals.are_suspected() {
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
        let (burst, mut completions) = Burst::new(self, consumer.channel());
        let (mut wakeups, own_wakeups) = (self.deliveries.wakeups(), self.deliveries.wakeups_of(consumer.channel()));
        let mut channel = Channel::new(self, consumer, inlet, rivals);
        let (mut interruption, mut hung) = (pin!(self.interruption(stop)), pin!(self.services.disk.until(true)));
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
                        event = channel.share(link, action).await;
                    }
                    Ok(Action::ReportRepeat(id)) => self.report_repeat(id.as_deref()),
                    Ok(Action::ReportHealthy) => {
                        backoff.reset();
                        self.services.states.set(&self.route.config.name, RouteState::Forwarding);
                    }
                    Ok(Action::Close(end)) => break end,
                    Err(deadline) => {
                        let Channel { consumer, inlet, signing, watch, has_given_back, .. } = &mut channel;
                        event = tokio::select! {
                            biased;
                            Some(completion) = completions.recv() => Some(self.on_completion(completion)),
                            event = &mut interruption, if !consumer.is_draining() => Some(event),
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
        drop((round_trip, subscribing, link.as_mut().map(|link| link.takeover.take())));
        let is_closed = channel.close().await && !matches!(end, CloseReason::Lost(_));
        Box::pin(channel.leave(link)).await;
        self.deliveries.with(|tracker, _| {
            if is_closed && connection.has_changed().is_ok_and(|changed| !changed) {
                tracker.on_close_confirmed(channel.consumer.channel(), self.fingerprinter.source());
            }
            (end, channel.consumer.returned(tracker))
        })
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
                let identity = self.fingerprinter.identify(&delivery.message, marks_redeliveries, has_former_records);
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
        rivals: &'a mut Rivals,
    ) -> Self {
        let (now, wait) = (task.services.clock.now(), task.route.counters.wait.read());
        let mut watch = if inlet.is_some() { QueueWatch::new(now) } else { QueueWatch::of_standby(now) };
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
            rivals,
            progress: (wait.progress, 0),
        };
        channel.show_rivals();
        channel
    }

    /// Returns the next action, or else notes what the route waits for and returns when to poll again.
    fn poll(&mut self, event: Option<Event<Packet>>) -> Result<Action<Packet>, Option<Moment>> {
        let Self { task, consumer, inlet, watch, rivals, progress: (before, last), .. } = self;
        let task = *task;
        task.deliveries.with(|tracker, now| {
            if let Some(event) = event {
                consumer.handle(event, tracker, now);
            }
            consumer.poll(tracker, now).ok_or_else(|| {
                let (progress, is_idle) = (consumer.progress(tracker), consumer.is_idle(tracker));
                let has_moved = std::mem::replace(last, progress) != progress || !is_idle;
                if !consumer.is_draining() && (!has_moved || rivals.are_suspected()) {
                    let config = &task.route.config;
                    let ask = || {
                        consumer.sharing().into_iter().for_each(|sharing| sharing.roster.on_query(now));
                        let as_standby = || task.connector.queue_counts(&config.name, &config.from.queue);
                        inlet.as_ref().map_or_else(as_standby, |inlet| inlet.queue_counts())
                    };
                    watch.ask_if_due(ask, now);
                }
                if has_moved {
                    watch.restart(now);
                }
                if let Some(sharing) = consumer.sharing() {
                    let mut view = task.route.sharing.view();
                    view.takeover = sharing.waiting_takeover();
                    if let Some(changes) = sharing.roster.take_changes() {
                        (view.bridges, view.conflicts) = changes;
                    }
                }
                let awaited = if is_idle { watch.awaited() } else { consumer.awaited(tracker) };
                task.route.counters.wait.note(awaited, *before + progress, now);
                consumer.deadline(tracker).into_iter().chain(watch.deadline()).min()
            })
        })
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
        self.consumer.sharing().into_iter().for_each(|sharing| sharing.roster.on_counts(counts, now));
        let QueueCounts { ready, consumers } = counts?;
        self.watch.on_answer(ready, &route.counters.wait, now);
        if !route.needs_queue_alone() || self.consumer.is_draining() {
            return None;
        }
        let must_reopen = self.rivals.on_count(consumers, self.consumer.has_had_delivery(), now);
        self.show_rivals();
        must_reopen.then_some(Event::Reopen)
    }

    fn show_rivals(&self) {
        self.task.route.sharing.view().conflicts =
            Vec::from_iter(self.rivals.exist.then_some(Conflict::SecondConsumer));
    }

    /// Returns the event that the action has caused, if any.
    async fn share(&mut self, link: &mut LedgerLink, action: SharingAction) -> Option<Event<Packet>> {
        if let (SharingAction::Verify(entry), Some(inlet)) = (&action, &self.inlet) {
            inlet.append(&link.name, entry.clone());
        }
        // What a timer causes must not restart the time for which the route has been waiting.
        let is_periodic = matches!(action, SharingAction::Announce(_) | SharingAction::Repeat);
        let awaited = (!is_periodic).then_some(Awaited::Ledger);
        self.perform(Box::pin(self.task.share(link, action)).as_mut(), awaited).await.err()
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
