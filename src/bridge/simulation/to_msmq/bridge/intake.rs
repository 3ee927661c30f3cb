//! Connects a route's gate and its [`Consumer`] to the simulated broker and disk.

use std::time::Duration;

use msmq::Moment;
use msmq::wire::{FormatName, Guid, MessageId, UserMessage};
use rand::RngExt;

use super::gatekeeping::RouteGate;
use super::ledger_link::TakeoverSession;
use super::{Io, LedgerLink, Refusal, Route, Write};
use crate::bridge::routes::outgoing_marks::OutgoingMarks;
use crate::bridge::routes::replies::OwnQueues;
use crate::bridge::simulation::to_msmq::broker::place;
use crate::bridge::simulation::to_msmq::disk::{Disk, queue_of_gone_client};
use crate::bridge::simulation::to_msmq::{World, number};
use crate::bridge::to_msmq::consuming::consumer::{
    Action, CloseReason, Consumer, ConsumerOptions, Event, Flow, FlowAction, PreparedMessage, TranslationJob,
};
use crate::bridge::to_msmq::consuming::gate::{GateOptions, Hold};
use crate::bridge::to_msmq::consuming::sharing::SharingAction;
use crate::bridge::tracking::deliveries::Fingerprinter;
use crate::bridge::tracking::deliveries::tracker::{ChannelOptions, DeliveryTracker};
use crate::bridge::translate::{TranslationContext, encode, with_endpoints};
use crate::config::ReturnRoute;
use crate::store::{DeliveryRecord, QueueId, RowKey, Stream};

#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct Intake {
    queue: QueueId,
    route: ReturnRoute,
    fingerprinter: Fingerprinter,
    gate: RouteGate,
    /// When the process has started.
    started_at: Moment,
    /// `None` while it does not consume.
    channel: Option<u64>,
    /// Whether the gate has permitted a subscription that has not begun yet.
    is_subscribing: bool,
    /// The state that the inlet is to report, and the earliest time for that.
    awaited_flow: Option<(Flow, Moment)>,
    /// Whether the broker has refused the channel, and the connection has lasted since.
    is_refused: bool,
    /// When a standby next asks for the queue's counts.
    asks_at: Moment,
    /// The session of the gate's unfinished takeover.
    unfinished: Option<TakeoverSession>,
    consumer: Option<Consumer<Box<UserMessage>>>,
    link: Option<LedgerLink>,
    stream: Stream,
    /// Whether the copy of a delivery is being written. The real task handles no event meanwhile.
    is_keeping: bool,
    wants_stop: bool,
}

pub(super) struct Submission {
    pub(super) prepared_message: PreparedMessage<Box<UserMessage>>,
    marks: u8,
    record: DeliveryRecord,
    stream: Stream,
    row: Option<RowKey>,
    is_full: bool,
}

impl Submission {
    pub(super) fn commit(&mut self, disk: &mut Disk) {
        if !self.stream.is_broken() {
            self.row = disk.store(
                self.prepared_message.queue,
                (encode(&self.prepared_message.content).unwrap(), self.prepared_message.bytes as u64),
                self.marks,
                self.record,
            );
        }
        self.is_full = disk.is_at_quota(self.prepared_message.queue);
        if self.row.is_none() {
            self.stream.break_off();
        }
    }
}

impl Intake {
    pub(super) fn new(
        queue: QueueId,
        Route { config: route, .. }: Route,
        tracker: &mut DeliveryTracker,
        disk: &Disk,
        world: &mut World,
    ) -> Self {
        let World { scenario, now, .. } = *world;
        let fingerprinter = Fingerprinter::new(&route, route.from.ledger.as_deref());
        tracker.on_route_started(fingerprinter.source(), now);
        let gate_options = GateOptions {
            source: fingerprinter.source(),
            is_confirmed: scenario.settle_after.is_none(),
            jitter: world.rng.random(),
        };
        Self {
            queue,
            route,
            fingerprinter,
            gate: RouteGate::load(queue, gate_options, disk, world),
            started_at: now,
            channel: None,
            is_subscribing: false,
            awaited_flow: None,
            is_refused: false,
            asks_at: now,
            unfinished: None,
            consumer: None,
            link: None,
            stream: Stream::new(),
            is_keeping: false,
            wants_stop: false,
        }
    }

    pub(super) const fn is_closed(&self) -> bool {
        self.consumer.is_none()
    }

    pub(super) fn reports(&self, words: &str) -> bool {
        matches!(self.gate.gate.hold(), Some(Hold::Fault(fault)) if fault.redacted().reason.contains(words))
    }

    /// Ends the connection to the broker.
    pub(super) fn cut(&mut self, world: &mut World) {
        self.gate.has_connection_failed = true;
        self.is_refused = false;
        self.cut_channel(world);
    }

    fn cut_channel(&self, world: &mut World) {
        if self.is_keeping {
            // The consumer notices the cut only after the write, and its stored messages may be sent until then.
            world.audit.in_doubt[self.queue.0 as usize].extend(world.broker.unsettled(self.channel()));
        }
        world.broker.cut(self.channel(), &mut world.audit);
    }

    pub(super) fn channel(&self) -> u64 {
        self.channel.unwrap_or(0)
    }

    /// Ends the channel and the connection to the shared ledger.
    pub(super) fn close(&mut self, world: &mut World) {
        self.cut_channel(world);
        self.channel = None;
        self.is_subscribing = false;
        self.awaited_flow = None;
        if let Some(link) = self.link.take() {
            link.close(world);
        }
    }

    pub(super) fn takeover(&mut self) -> Option<&mut TakeoverSession> {
        self.link.as_mut()?.takeover.as_mut().or(self.unfinished.as_mut())
    }

    pub(super) fn stop(&mut self, tracker: &mut DeliveryTracker, now: Moment) {
        if self.is_keeping {
            self.wants_stop = true;
        } else if let Some(consumer) = self.consumer.as_mut().filter(|consumer| !consumer.is_draining()) {
            consumer.handle(Event::Stop, tracker, now);
        }
    }

    pub(super) fn on_kept(&mut self, refusal: Refusal, io: &mut Io<'_>) {
        self.is_keeping = false;
        self.consumer.as_mut().unwrap().handle(refusal.into_event(), io.tracker, io.world.now);
        if std::mem::take(&mut self.wants_stop) {
            self.stop(io.tracker, io.world.now);
        }
    }

    pub(super) fn on_committed(
        &mut self,
        Submission { prepared_message, row, is_full, .. }: Submission,
        io: &mut Io<'_>,
    ) {
        let event = if let Some(row) = row {
            if is_full {
                io.tracker.on_full(self.consumer.as_ref().unwrap().channel());
                self.gate.gate.on_full(io.world.scenario.has_replies.then_some(row.0), io.world.now);
                self.consumer.as_mut().unwrap().set_full(true, io.world.now);
            }
            io.tracker.on_stored(prepared_message.number, row, io.world.now);
            Event::Stored { count: 1, bytes: prepared_message.bytes }
        } else {
            Event::StoreFailed(prepared_message)
        };
        self.consumer.as_mut().unwrap().handle(event, io.tracker, io.world.now);
    }

    pub(super) fn step(&mut self, is_stopping: bool, io: &mut Io<'_>) {
        if self.is_keeping {
            return io.world.broker.serve(self.channel(), io.world.rng.random_range(0..4), &mut io.world.audit);
        }
        let now = io.world.now;
        let is_unreachable = io.world.scenario.settle_after.is_none() && now < io.world.windows.off_until;
        if is_stopping {
            self.stop(io.tracker, now);
        } else if self.consumer.is_none() && !is_unreachable && io.world.turn() {
            self.open(io);
        }
        let Some(mut consumer) = self.consumer.take() else { return };
        if self.channel.is_some_and(|channel| !io.world.broker.seems_open(channel)) {
            let fault = connector_api::Fault::unclassified("cut");
            if consumer.is_refusal(&fault, std::mem::take(&mut self.is_refused)) {
                self.gate.gate.on_not_consumed();
            }
            consumer.handle(Event::ChannelLost(fault), io.tracker, now);
        } else if is_unreachable && !consumer.is_draining() {
            consumer.handle(
                Event::Unreachable(connector_api::Fault::unclassified("off"), Duration::MAX),
                io.tracker,
                now,
            );
        }
        io.world.broker.serve(self.channel(), io.world.rng.random_range(0..4), &mut io.world.audit);
        self.consult_gate(&mut consumer, io);
        loop {
            let action = consumer.poll(io.tracker, now);
            io.run_tracker();
            if action.is_none() {
                self.gate.gate.observe(&consumer.observation(io.tracker), now);
            }
            if let Some(Action::Prepare(job)) = &action {
                io.world.audit.taken_as_new[self.queue.0 as usize].insert(place(&job.message));
                io.world.audit.reported[self.queue.0 as usize]
                    .extend(job.may_be_duplicate.then(|| number(&job.message.body)));
            }
            match action {
                Some(Action::Prepare(job)) if io.world.is_key_missing => {
                    consumer.handle(Event::Deferred(job), io.tracker, now);
                }
                Some(Action::Prepare(job)) if io.world.scenario.is_unsendable(number(&job.message.body)) => {
                    io.writes.push_back(Write::Keep(Refusal::new(self.queue.0 as usize, job)));
                    self.is_keeping = true;
                    break;
                }
                Some(Action::Prepare(job)) => {
                    consumer.handle(Event::Prepared(self.translate(&job, io)), io.tracker, now);
                }
                Some(Action::Store(prepared_message)) => self.store(prepared_message, io),
                Some(Action::Retry(parcels)) => {
                    self.stream = Stream::new();
                    for prepared_message in parcels {
                        self.store(prepared_message, io);
                    }
                }
                Some(Action::Resend(job, ..)) if io.world.is_key_missing => {
                    consumer.handle(Event::ResendDeferred(job), io.tracker, now);
                }
                Some(Action::Resend(job, id, position)) => {
                    let message = self.message(&job, id, io);
                    self.link.as_mut().unwrap().resend(message, position, now);
                }
                Some(Action::RoundTrip) => io.world.broker.begin_round_trip(self.channel()),
                Some(Action::Flow(action)) => self.change_flow(action, io.world),
                Some(Action::Sharing(SharingAction::Subscribe)) => self.subscribe(&consumer, io),
                Some(Action::Sharing(SharingAction::Verify(_))) if !io.world.broker.works(self.channel()) => {}
                Some(Action::Sharing(action)) => {
                    if consumer.sharing().is_some_and(|sharing| sharing.must_leave(io.disk.stamp())) {
                        io.disk.begin_epoch(io.unix_now);
                    }
                    self.link.as_mut().unwrap().act(action, io.world);
                }
                Some(Action::ReportRepeat(_)) => {}
                Some(Action::ReportHealthy) => self.gate.gate.on_healthy(),
                Some(Action::Close(reason)) => return self.end(consumer, reason, io),
                None if let Some(flow) = self.reached_flow(io.world) => {
                    consumer.handle(Event::Flow(flow), io.tracker, now);
                }
                None if io.world.broker.take_answer(self.channel()) => {
                    consumer.handle(Event::RoundTrip, io.tracker, now);
                }
                None if let Some(event) = self.link.as_mut().and_then(|link| link.event(io)) => {
                    consumer.handle(Event::Sharing(event), io.tracker, now);
                }
                None if consumer.wants_delivery() && io.world.rng.random_bool(io.world.scenario.link_speed) => {
                    let Some(delivery) = io.world.broker.receive(self.channel()) else { break };
                    let identity =
                        self.fingerprinter.identify(&delivery.message, io.world.scenario.marks_redeliveries, false);
                    consumer.handle(Event::Delivered(delivery, identity), io.tracker, now);
                }
                None => break,
            }
        }
        self.consumer = Some(consumer);
    }

    fn change_flow(&mut self, action: FlowAction, World { scenario, broker, now, .. }: &World) {
        self.awaited_flow = match action {
            FlowAction::Pause if scenario.has_credit => {
                broker.set_credit(self.channel(), false);
                Some((Flow::WithoutCredit, *now))
            }
            FlowAction::Pause => Some((Flow::WindowArrived, *now + Duration::from_secs(1))),
            FlowAction::Resume => {
                broker.set_credit(self.channel(), true);
                None
            }
            FlowAction::Cancel => {
                broker.cancel(self.channel());
                Some((Flow::Cancelled, *now))
            }
        };
    }

    fn reached_flow(&mut self, World { scenario, broker, audit, now, .. }: &mut World) -> Option<Flow> {
        let channel = self.channel();
        let is_reached = |(flow, at): &mut (Flow, Moment)| match flow {
            _ if *now < *at => false,
            Flow::WindowArrived => scenario.flaws.cancels_at_once || broker.has_window_arrived(channel, audit),
            Flow::Cancelled => broker.is_cancelled(channel),
            _ => true,
        };
        self.awaited_flow.take_if(is_reached).map(|(flow, _)| flow)
    }

    /// Runs the gate's inspections, and lets a standby look for its turn.
    fn consult_gate(&mut self, consumer: &mut Consumer<Box<UserMessage>>, io: &mut Io<'_>) {
        let queue = self.queue.0 as usize;
        let now = io.world.now;
        self.unfinished.iter_mut().for_each(|session| session.send(queue, io));
        let is_answered = self.unfinished.as_ref().is_some_and(|session| session.is_answered(queue, io.world));
        let may_consume = self.gate.inspect(consumer.sharing().as_deref(), is_answered, io);
        self.unfinished.take_if(|_| self.gate.gate.takeover().is_none());
        if std::mem::take(&mut self.is_subscribing) {
            return self.open_channel(consumer, io);
        }
        if self.channel.is_some() {
            return consumer.set_full(!may_consume, now);
        }
        if !may_consume || consumer.is_draining() || now < self.asks_at {
            return;
        }
        self.asks_at = now + Duration::from_secs(1);
        let Some(sharing) = consumer.sharing().filter(|_| io.world.scenario.takes_turns) else {
            return self.subscribe(consumer, io);
        };
        sharing.roster.on_query(now);
        sharing.roster.on_counts(Some(io.world.broker.counts(queue)), Duration::from_mins(1), now);
    }

    fn subscribe(&mut self, consumer: &Consumer<Box<UserMessage>>, io: &Io<'_>) {
        if !consumer.is_draining() {
            self.gate.take(io);
            self.is_subscribing = true;
        }
    }

    fn open_channel(&mut self, consumer: &mut Consumer<Box<UserMessage>>, io: &mut Io<'_>) {
        self.gate.save(io);
        let world = &mut *io.world;
        let channel = *self.channel.insert(world.broker.open(self.queue.0 as usize, world.scenario.prefetch));
        self.is_refused = world.broker.refuses_consumers;
        if self.is_refused {
            world.broker.cut(channel, &mut world.audit);
        }
        consumer.on_subscribed(world.now);
    }

    fn end(&mut self, mut consumer: Consumer<Box<UserMessage>>, reason: CloseReason, io: &mut Io<'_>) {
        if io.world.broker.works(self.channel()) {
            io.world.broker.serve(self.channel(), usize::MAX, &mut io.world.audit);
            io.tracker.on_close_confirmed(consumer.channel(), self.fingerprinter.source());
        }
        self.gate.gate.on_close(reason, &consumer.observation(io.tracker), consumer.sharing().as_deref(), io.world.now);
        self.gate.save_changes(io);
        let session = self.link.as_mut().and_then(|link| link.takeover.take()).or(self.unfinished.take());
        self.unfinished = session.filter(|_| self.gate.gate.takeover().is_some());
        self.close(io.world);
        if let Some(sharing) = consumer.sharing() {
            io.world.streams[self.queue.0 as usize].append(0, sharing.farewell());
        }
    }

    fn open(&mut self, io: &mut Io<'_>) {
        let source = self.fingerprinter.source();
        let mut sharing = None;
        if self.gate.gate.deadline().is_some_and(|at| io.world.now < at) {
            return;
        }
        if self.route.from.ledger.is_none() {
            if !self.gate.inspect(None, false, io) {
                return;
            }
            self.gate.take(io);
        } else {
            let link = self.link.get_or_insert_with(|| {
                LedgerLink::open(self.queue.0 as usize, &self.fingerprinter, self.started_at, io)
            });
            let Some(state) = link.catch_up(io.world) else { return };
            assert!(io.tracker.check_ledger(source, state.ledger()));
            if state.is_stamp_taken() {
                self.link = None;
                return io.disk.begin_epoch(io.unix_now);
            }
            sharing = Some(state);
        }
        let settle_after = io.world.scenario.settle_after;
        let options = ConsumerOptions {
            channel: ChannelOptions {
                source,
                former_source: self.fingerprinter.former_source(),
                settle_after,
                prefetch: io.world.scenario.prefetch,
                has_round_trips: true,
                is_shared: sharing.is_some(),
            },
            blocked_timeout: settle_after.unwrap_or(Duration::from_mins(1)),
            drain_timeout: Duration::from_secs(5),
            jitter: io.world.rng.random(),
        };
        let mut consumer = Consumer::new(options, sharing, io.tracker, io.world.now);
        if self.route.from.ledger.is_none() {
            self.open_channel(&mut consumer, io);
        }
        self.consumer = Some(consumer);
        let copies = io.tracker.take_copies();
        for (row, _) in &copies {
            io.disk.rows.remove(row);
        }
        io.tracker.on_copies_kept(&copies);
        self.stream = Stream::new();
    }

    fn translate(&self, job: &TranslationJob, io: &mut Io<'_>) -> PreparedMessage<Box<UserMessage>> {
        io.disk.last_ordinal = io.disk.last_ordinal.wrapping_add(1);
        let fresh = MessageId { source: io.disk.guid, ordinal: io.disk.last_ordinal };
        let mut message = self.message(job, fresh, io);
        if message.id() != fresh
            && !(self.route.to.keep_message_id && io.tracker.keep_id(job.number, message.id(), Guid::NULL))
        {
            (message.user.source_queue_manager, message.user.message_id) = (fresh.source, fresh.ordinal);
        }
        let is_gone = io.world.for_gone_client.contains(&number(&job.message.body));
        PreparedMessage {
            number: job.number,
            queue: if is_gone { queue_of_gone_client(self.queue.0 as usize) } else { self.queue },
            bytes: io.world.scenario.size(number(&job.message.body)) as usize,
            content: Box::new(message),
        }
    }

    fn message(&self, job: &TranslationJob, fresh: MessageId, io: &Io<'_>) -> UserMessage {
        let acks = &FormatName::Private { machine: fresh.source, id: 1, suffix: None };
        let world = TranslationContext { fresh, now: io.unix_now, acks, leads_to: &OwnQueues::default() };
        let mut message = with_endpoints(&job.message, &self.route, &world, None).unwrap().message;
        if message.transaction().is_some() {
            (message.user.source_queue_manager, message.user.message_id) = (fresh.source, fresh.ordinal);
        }
        message
    }

    fn store(&self, prepared_message: PreparedMessage<Box<UserMessage>>, io: &mut Io<'_>) {
        let PreparedMessage { number, queue, ref content, .. } = prepared_message;
        let record = io.tracker.on_storing(number, queue, content.id()).unwrap();
        let marks = OutgoingMarks { keeps_failed: self.route.to.keep_expired, ..OutgoingMarks::default() }.to_bits();
        let stream = self.stream.clone();
        io.writes.push_back(Write::Store(Submission {
            prepared_message,
            marks,
            record,
            stream,
            row: None,
            is_full: false,
        }));
    }
}
