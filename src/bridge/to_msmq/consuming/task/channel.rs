//! Does the I/O for the [`Consumer`] of one channel, and for the route's gate while that channel lasts.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use connector_api::{Delivery, Fault, Inlet, InletError, QueueCounts};
use futures_util::future::{BoxFuture, OptionFuture};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use msmq::Moment;
use msmq::net::Stop;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::timeout;

use super::burst::{Burst, StoreCompletion, StoredBurst};
use super::signing::{Batch, Packet, SigningQueue};
use super::{ConsumerTask, LedgerClient, LedgerLink, OpenChannel, RouteRun};
use crate::bridge::routes::sharing::Conflict;
use crate::bridge::services::fairness;
use crate::bridge::services::route_state::RouteState;
use crate::bridge::services::store_fault::hung_disk;
use crate::bridge::to_msmq::consuming::broker_fault;
use crate::bridge::to_msmq::consuming::consumer::{
    Action, CloseReason, Consumer, Event, Flow, FlowAction, PreparedMessage, QueueWatch, Rivals,
};
use crate::bridge::to_msmq::consuming::gate::Hold;
use crate::bridge::to_msmq::consuming::sharing::SharingAction;
use crate::bridge::tracking::deliveries::Attempt;
use crate::bridge::tracking::deliveries::tracker::DeliveryTracker;
use crate::config::Destination;
use crate::telemetry::wait::Awaited;

/// How long the broker may take to confirm the end of a channel.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// A close that takes longer is not trusted: the connector may have stopped waiting for its settlements to take effect.
const PROMPT_CLOSE: Duration = Duration::from_secs(2);
/// While it stores a backlog, a route reads its shared ledger after this many messages, so that the first ones are sent.
const LEDGER_INTERVAL: u32 = 32;
/// Deliveries that have gone back this often are a problem.
const NEAR_LIMIT: u32 = 2 * Attempt::MANY_RETURNS;

type Outages = mpsc::Receiver<(Fault, Duration)>;

/// The result of something that a channel waits for beside its messages.
enum Answer {
    Stop,
    DiskHung,
    Outage(Option<(Fault, Duration)>, Outages),
    RoundTrip,
    Counts(Option<QueueCounts>),
    Inspected(Option<Fault>),
    Subscribed(Result<Box<dyn Inlet>, Fault>),
}

struct Channel<'a> {
    task: &'a ConsumerTask,
    run: &'a mut RouteRun,
    consumer: Consumer<Packet>,
    /// `None` while the bridge stands by, and once the deliveries have gone back because the disk hangs.
    inlet: Option<Box<dyn Inlet>>,
    link: Option<LedgerLink>,
    connection: watch::Receiver<connector_api::Status>,
    has_former_records: bool,
    answers: FuturesUnordered<BoxFuture<'a, Answer>>,
    /// The answer to the last [`FlowAction`].
    flow: Option<BoxFuture<'static, Flow>>,
    signing: SigningQueue,
    stored: u32,
    watch: QueueWatch,
    wakeups: watch::Receiver<()>,
    own_wakeups: Arc<Notify>,
    /// The route's progress before this channel, and the channel's own when it was last noted.
    progress: (u64, u64),
}

impl ConsumerTask {
    /// Runs a channel until it ends. Returns whether the broker has caused that.
    pub(super) async fn consume(&self, opened: OpenChannel, run: &mut RouteRun, mut stop: Stop) -> bool {
        let mut channel = Channel::new(self, opened, run);
        let (burst, mut completions) = Burst::new(self, channel.consumer.channel());
        let (outages, probe) = self.probe_destination();
        channel.answers.extend([
            async move { stop.requested().await }.map(|()| Answer::Stop).boxed(),
            self.services.disk.until(true).map(|()| Answer::DiskHung).boxed(),
            next_outage(outages).boxed(),
        ]);
        let end = burst.around(Box::pin(channel.run(&burst, &mut completions))).await;
        drop(probe);
        Box::pin(channel.end(end)).await
    }
}

impl<'a> Channel<'a> {
    fn new(task: &'a ConsumerTask, opened: OpenChannel, run: &'a mut RouteRun) -> Self {
        let now = task.services.clock.now();
        let (inlet, shared) = match opened {
            OpenChannel::Alone(inlet) => (Some(inlet), None),
            OpenChannel::Shared(shared) => (None, Some(*shared)),
        };
        let (sharing, link) = shared.unzip();
        let has_round_trips = inlet.as_ref().is_none_or(|inlet| inlet.round_trip().is_some());
        let options = task.options(has_round_trips);
        let (mut consumer, has_former_records, copies) = task.deliveries.with(|tracker, now| {
            let consumer = Consumer::new(options, sharing, tracker, now);
            (consumer, tracker.has_records_of(options.channel.former_source), tracker.take_copies())
        });
        task.ack_receiver.keep_copies(copies);
        let mut watch = QueueWatch::of_standby(now);
        if inlet.is_some() {
            consumer.on_subscribed(now);
            watch = QueueWatch::new(now);
        }
        let wait = &task.route.counters.wait;
        if !run.rivals.are_suspected() {
            wait.begin(None, now);
        }
        run.rivals.on_open(task.route.needs_queue_alone() && inlet.as_ref().is_some_and(|it| it.found_consumer()), now);
        if run.rivals.are_suspected() {
            watch.hurry(if let Some(Awaited::Delivery(ready)) = wait.read().awaited { ready } else { 0 }, now);
        }
        run.takeover.iter().for_each(|session| session.set_paused(false));
        let mut channel = Self {
            task,
            run,
            inlet,
            link,
            connection: task.connector.inlet_status(),
            has_former_records,
            answers: FuturesUnordered::new(),
            flow: None,
            signing: SigningQueue::default(),
            stored: 0,
            watch,
            wakeups: task.deliveries.wakeups(),
            own_wakeups: task.deliveries.wakeups_of(consumer.channel()),
            progress: (wait.read().progress, 0),
            consumer,
        };
        channel.connection.mark_unchanged();
        channel.show_rivals();
        channel
    }

    async fn run(
        &mut self,
        burst: &Burst<'_>,
        completions: &mut mpsc::UnboundedReceiver<StoreCompletion>,
    ) -> CloseReason {
        let task = self.task;
        let mut event = None;
        loop {
            let mut deadline = None;
            let action = task.deliveries.with(|tracker, now| {
                if let Some(event) = event.take() {
                    self.consumer.handle(event, tracker, now);
                }
                let action = self.consumer.poll(tracker, now);
                if action.is_none() {
                    self.run.gate.observe(&self.consumer.observation(tracker), now);
                    deadline = self.prepare_to_wait(tracker, now);
                }
                action
            });
            match action {
                None => event = self.wait(burst, completions, deadline).await,
                Some(Action::Prepare(job)) => {
                    event = Some(self.perform(pin!(task.prepare(job)), Some(Awaited::Preparation)).await);
                }
                Some(Action::Store(message)) => event = self.store(message, burst).await,
                Some(Action::Retry(messages)) => {
                    self.perform(pin!(burst.retry(messages)), Some(Awaited::Preparation)).await;
                }
                Some(Action::Resend(job, id, position)) => {
                    let Some(mut link) = self.link.take() else { continue };
                    let resending = link.resend(&task.preparer, job, id, position);
                    event = self.perform(Box::pin(resending).as_mut(), Some(Awaited::Takeover)).await.err();
                    self.link = Some(link);
                }
                Some(Action::RoundTrip) => self.begin_round_trip(),
                Some(Action::Flow(action)) => self.change_flow(action),
                Some(Action::Sharing(action)) => self.share(action).await,
                Some(Action::ReportRepeat(id)) => task.report_repeat(id.as_deref()),
                Some(Action::ReportHealthy) => self.report_healthy(),
                Some(Action::Close(end)) => return end,
            }
        }
    }

    /// Starts what the gate and the watch ask for, shows the route's state, and returns when to poll again.
    fn prepare_to_wait(&mut self, tracker: &DeliveryTracker, now: Moment) -> Option<Moment> {
        self.task.save_changes(self.run);
        let Self { task, run: RouteRun { gate, takeover, .. }, consumer, inlet, answers, watch, .. } = self;
        let task = *task;
        if let Some(inspection) = gate.poll(now) {
            answers.push(task.inspect(inspection).map(Answer::Inspected).boxed());
        }
        let may_ask = !consumer.is_draining() && !matches!(gate.hold(), Some(Hold::Quiet | Hold::OtherRoute));
        if may_ask && watch.begin_question(now) {
            let config = &task.route.config;
            consumer.sharing().into_iter().for_each(|sharing| sharing.roster.on_query(now));
            let as_standby = || task.connector.queue_counts(&config.name, &config.from.queue);
            answers.push(inlet.as_ref().map_or_else(as_standby, |it| it.queue_counts()).map(Answer::Counts).boxed());
        }
        let progress = consumer.progress(tracker);
        let is_idle = consumer.is_idle(tracker);
        let (progress_before, last_progress) = &mut self.progress;
        if std::mem::replace(last_progress, progress) != progress || !is_idle {
            watch.restart();
        }
        if let Some(sharing) = consumer.sharing() {
            let mut view = task.route.sharing.view();
            view.takeover = sharing.waiting_takeover().or_else(|| gate.takeover().cloned());
            if let Some(changes) = sharing.roster.take_changes() {
                (view.bridges, view.conflicts) = changes;
            }
        }
        let awaited = match gate.hold() {
            _ if gate.takeover().is_some() && takeover.is_some() => Some(Awaited::Takeover),
            _ if gate.takeover().is_some() => Some(Awaited::Resend),
            Some(Hold::OtherRoute) => Some(Awaited::Ledger),
            _ if is_idle => watch.awaited(),
            _ => consumer.awaited(tracker),
        };
        task.route.counters.wait.note(awaited, *progress_before + progress, now);
        task.route.is_near_delivery_limit.store(consumer.returns(tracker) >= NEAR_LIMIT, Ordering::Relaxed);
        [consumer.deadline(tracker), gate.deadline(), watch.deadline().filter(|_| may_ask)].into_iter().flatten().min()
    }

    async fn wait(
        &mut self,
        burst: &Burst<'_>,
        completions: &mut mpsc::UnboundedReceiver<StoreCompletion>,
        deadline: Option<Moment>,
    ) -> Option<Event<Packet>> {
        let Self { task, consumer, inlet, link, answers, flow, signing, wakeups, own_wakeups, .. } = self;
        let is_lost = consumer.is_lost();
        let wants_delivery = consumer.wants_delivery();
        let waits_for_tracker = consumer.waits_for_tracker();
        let clock = task.services.clock;
        let woken = async {
            tokio::select! {
                biased;
                () = own_wakeups.notified() => {}
                _ = wakeups.changed(), if waits_for_tracker => {}
                () = clock.sleep_until(deadline.unwrap_or_default()), if deadline.is_some() => {}
            }
        };
        tokio::select! {
            biased;
            Some(completion) = completions.recv() => Some(self.on_completion(completion)),
            Some(answer) = OptionFuture::from(flow.as_mut()) => {
                self.flow = None;
                Some(Event::Flow(answer))
            }
            Some(answer) = answers.next() => Box::pin(self.on_answer(answer)).await,
            event = LedgerLink::event(link.as_mut()), if !is_lost => Some(event),
            batch = signing.next(), if !signing.is_empty() => {
                self.on_signed(batch, burst).await;
                None
            }
            received = receive(inlet), if wants_delivery => Some(self.on_received(received).await),
            () = woken => None,
        }
    }

    fn on_completion(&mut self, completion: StoreCompletion) -> Event<Packet> {
        let StoredBurst { count, bytes, full_queues } = match completion {
            Ok(stored) => stored,
            Err(failure) => return self.task.on_store_failed(failure.0, &failure.1),
        };
        let is_named_by_messages = self.task.route.config.to.queue == Destination::ReplyTo;
        for queue in full_queues {
            let now = self.task.services.clock.now();
            self.run.gate.on_full(is_named_by_messages.then_some(queue), now);
            self.consumer.set_full(true, now);
        }
        Event::Stored { count, bytes }
    }

    fn change_flow(&mut self, action: FlowAction) {
        let Some(inlet) = &self.inlet else { return };
        self.flow = match action {
            FlowAction::Pause => {
                self.task.route.counters.held();
                let window = inlet.pause().map(|window| window.map(|()| Flow::WindowArrived).boxed());
                window.or_else(|| Some(std::future::ready(Flow::WithoutCredit).boxed()))
            }
            FlowAction::Resume => {
                inlet.resume();
                None
            }
            FlowAction::Cancel => Some(inlet.cancel().map(|()| Flow::Cancelled).boxed()),
        };
    }

    async fn on_answer(&mut self, answer: Answer) -> Option<Event<Packet>> {
        let task = self.task;
        match answer {
            Answer::RoundTrip => return Some(Event::RoundTrip),
            Answer::Counts(counts) => return self.on_counts(counts),
            Answer::DiskHung => self.give_back().await,
            Answer::Inspected(obstacle) => self.on_inspected(obstacle),
            Answer::Subscribed(Ok(inlet)) => {
                self.inlet = Some(inlet);
                self.watch.on_subscribed(task.services.clock.now());
                self.connection.mark_unchanged();
                self.consumer.on_subscribed(task.services.clock.now());
            }
            Answer::Subscribed(Err(fault)) => {
                self.run.gate.on_not_consumed();
                return Some(Event::ChannelLost(fault));
            }
            _ if self.consumer.is_draining() => {}
            Answer::Stop => return Some(Event::Stop),
            Answer::Outage(outage, outages) => {
                let (fault, duration) = outage?;
                self.answers.push(next_outage(outages).boxed());
                return Some(Event::Unreachable(fault, duration));
            }
        }
        None
    }

    fn on_inspected(&mut self, obstacle: Option<Fault>) {
        let task = self.task;
        let had_fault = matches!(self.run.gate.hold(), Some(Hold::Fault(_)));
        task.on_inspected(obstacle, self.run, self.consumer.sharing().as_deref());
        let hold = self.run.gate.hold();
        if self.consumer.tally().is_subscribed {
            self.consumer.set_full(hold.is_some(), task.services.clock.now());
        } else if had_fault && !matches!(hold, Some(Hold::Fault(_))) && !self.consumer.is_draining() {
            task.services.states.set(&task.route.config.name, RouteState::Forwarding);
        }
    }

    /// Not cancel safe.
    async fn on_received(&mut self, received: Result<Delivery, InletError>) -> Event<Packet> {
        let task = self.task;
        let delivery = match received {
            Ok(delivery) => delivery,
            Err(error) => return self.on_inlet_failed(broker_fault(&error)),
        };
        // An inlet with a backlog never suspends, which would starve the sender of a new outgoing queue.
        fairness::charge(delivery.message.body.len()).await;
        let marks_redeliveries = self.inlet.as_ref().is_some_and(|inlet| inlet.marks_redeliveries());
        let mut identity = task.fingerprinter.identify(&delivery.message, marks_redeliveries, self.has_former_records);
        if task.route.has_unlimited_returns.load(Ordering::Relaxed) {
            identity.attempt.returns = 0;
        }
        if !identity.has_id && self.link.is_some() {
            task.route.sharing.view().missing_id_at = Some(task.services.clock.now());
        }
        Event::Delivered(delivery, identity)
    }

    fn on_inlet_failed(&mut self, fault: Fault) -> Event<Packet> {
        if self.consumer.is_refusal(&fault, self.has_kept_connection()) {
            self.run.gate.on_not_consumed();
        }
        Event::ChannelLost(fault)
    }

    fn has_kept_connection(&self) -> bool {
        self.connection.has_changed().is_ok_and(|changed| !changed)
    }

    fn report_healthy(&mut self) {
        if !matches!(self.run.gate.hold(), Some(Hold::Fault(_))) {
            self.run.gate.on_healthy();
            self.task.services.states.set(&self.task.route.config.name, RouteState::Forwarding);
        }
    }

    fn begin_round_trip(&mut self) {
        let answer = self.inlet.as_ref().and_then(|inlet| inlet.round_trip());
        self.answers.push(OptionFuture::from(answer).map(|_| Answer::RoundTrip).boxed());
    }

    async fn store(&mut self, message: PreparedMessage<Packet>, burst: &Burst<'_>) -> Option<Event<Packet>> {
        if message.content.frame.finished().is_some() && self.signing.is_empty() {
            self.perform(pin!(burst.add(message)), Some(Awaited::Preparation)).await;
        } else {
            self.signing.push(message);
            if self.signing.is_full() {
                let batch = self.signing.next().await;
                self.on_signed(batch, burst).await;
            }
        }
        self.stored = self.stored.wrapping_add(1);
        let link =
            self.link.as_mut().filter(|_| self.stored.is_multiple_of(LEDGER_INTERVAL) && !self.consumer.is_lost())?;
        LedgerLink::event(Some(link)).now_or_never()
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

    fn on_counts(&mut self, counts: Option<QueueCounts>) -> Option<Event<Packet>> {
        let route = &self.task.route;
        let now = self.task.services.clock.now();
        self.run.gate.on_counts(counts);
        // A standby whose roster gets no counts never claims the queue.
        let may_consume = self.run.gate.hold().is_none();
        if let Some(sharing) = self.consumer.sharing().filter(|_| may_consume) {
            sharing.roster.on_counts(counts, self.task.dead_consumer_timeout(), now);
        }
        self.watch.end_question();
        let QueueCounts { ready, consumers } = counts?;
        // The length of the queue says nothing about a consumer that has deliveries.
        let is_idle = self.task.deliveries.with(|tracker, _| self.consumer.is_idle(tracker));
        self.watch.on_answer(if is_idle && may_consume { ready } else { 0 }, &route.counters.wait, now);
        if !route.needs_queue_alone() || self.consumer.is_draining() {
            return None;
        }
        let must_reopen = self.run.rivals.on_count(consumers, self.consumer.tally().deliveries > 0, now);
        self.show_rivals();
        must_reopen.then_some(Event::Reopen)
    }

    fn show_rivals(&self) {
        self.task.route.sharing.view().conflicts =
            Vec::from_iter(self.run.rivals.exist().then_some(Conflict::SecondConsumer));
    }

    async fn share(&mut self, action: SharingAction) {
        let task = self.task;
        if matches!(action, SharingAction::Subscribe) {
            if !self.consumer.is_draining() {
                let subscribing = task.subscribe(self.run);
                self.answers.push(subscribing.map(Answer::Subscribed).boxed());
            }
            return;
        }
        let Some(mut link) = self.link.take() else { return };
        let LedgerClient { name, rollback, .. } = &*link.client;
        if self.consumer.sharing().zip(rollback.committed_stamp()).is_some_and(|(it, stamp)| it.must_leave(stamp)) {
            rollback.begin_epoch();
        }
        if let (SharingAction::Verify(entry), Some(inlet)) = (&action, &self.inlet) {
            inlet.append(name, entry.clone());
        }
        // What a timer causes must not restart the time for which the route has been waiting.
        let is_periodic = matches!(action, SharingAction::Announce(_));
        let awaited = (!is_periodic).then_some(Awaited::Ledger);
        self.perform(Box::pin(link.perform(action)).as_mut(), awaited).await;
        self.link = Some(link);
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
        self.task.fail(hung_disk());
        self.close().await;
    }

    /// Returns whether the broker has ended the channel.
    async fn end(mut self, end: CloseReason) -> bool {
        let task = self.task;
        self.answers.clear();
        self.flow = None;
        task.route.is_near_delivery_limit.store(false, Ordering::Relaxed);
        let is_lost = matches!(end, CloseReason::Lost(_));
        if is_lost && !self.run.rivals.exist() {
            self.run.rivals = Rivals::new(task.services.clock.now() + task.dead_consumer_timeout());
        }
        let has_broker_failed = task.report_end(&end);
        let last = task.deliveries.with(|tracker, _| self.consumer.observation(tracker));
        if self.inlet.as_ref().is_some_and(|inlet| !inlet.has_opened()) {
            self.run.gate.on_not_consumed();
        }
        self.run.gate.on_close(end, &last, self.consumer.sharing().as_deref(), task.services.clock.now());
        task.save_changes(self.run);
        let session = self.link.as_mut().and_then(|link| link.takeover.take()).or(self.run.takeover.take());
        self.run.takeover = session.filter(|_| self.run.gate.takeover().is_some()).inspect(|it| it.set_paused(true));
        let is_closed = self.close().await && !is_lost;
        if let Some((link, sharing)) = self.link.take().zip(self.consumer.sharing()) {
            link.close(sharing.farewell()).await;
            let mut view = task.route.sharing.view();
            (view.bridges, view.conflicts, view.takeover) = (Vec::new(), Vec::new(), sharing.waiting_takeover());
        }
        if is_closed && self.has_kept_connection() {
            let source = task.fingerprinter.source();
            task.deliveries.with(|tracker, _| tracker.on_close_confirmed(self.consumer.channel(), source));
        }
        has_broker_failed
    }

    /// Returns whether the broker has promptly confirmed the end of the channel.
    async fn close(&mut self) -> bool {
        let Some(inlet) = self.inlet.take() else { return false };
        let clock = self.task.services.clock;
        let prompt_until = clock.now() + PROMPT_CLOSE;
        timeout(CLOSE_TIMEOUT, inlet.close()).await.is_ok() && clock.now() < prompt_until
    }
}

async fn next_outage(mut outages: Outages) -> Answer {
    Answer::Outage(outages.recv().await, outages)
}

/// Never resolves without an inlet. Cancel safe.
async fn receive(inlet: &mut Option<Box<dyn Inlet>>) -> Result<Delivery, InletError> {
    let Some(inlet) = inlet else { return std::future::pending().await };
    inlet.receive().await
}
