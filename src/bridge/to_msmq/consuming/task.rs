//! Runs one route to MSMQ: opens channels, one after the other.

mod burst;
mod channel;
mod factory;
mod inspection;
mod signing;
mod unsendable;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use connector_api::{Connector, Fault, FaultKind, Inlet, Status};
use msmq::net::Stop;
use msmq::wire::FormatName;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

pub(crate) use self::factory::ConsumerFactory;
use self::signing::Packet;
use self::unsendable::UnsendableDeliveries;
use super::consumer::{CloseReason, ConsumerOptions, Event, PreparedMessage, Rivals, TranslationJob};
use super::gate::{Gate, History, Hold, no_acknowledgment};
use super::sharing::Sharing;
use super::sharing::ledger_link::{LedgerClient, LedgerLink};
use super::sharing::resending::TakeoverSession;
use crate::bridge::routes::return_entry::ReturnEntry;
use crate::bridge::routes::sharing::SharingView;
use crate::bridge::services::Services;
use crate::bridge::services::peers::connections::Connections;
use crate::bridge::services::peers::reachability::Machines;
use crate::bridge::services::route_state::RouteState;
use crate::bridge::services::store_fault::store_fault;
use crate::bridge::to_msmq::preparing::Preparer;
use crate::bridge::tracking::acks::received::AckReceiver;
use crate::bridge::tracking::deliveries::tracker::ChannelOptions;
use crate::bridge::tracking::deliveries::{Deliveries, Fingerprinter};
use crate::bridge::tracking::queues::outgoing::OutgoingQueues;
use crate::bridge::tracking::queues::outgoing::stall::MAX_ACK_DELAY;
use crate::config::{Acknowledge, Destination};
use crate::store::{QueueId, StoreError};
use crate::telemetry::wait::{Awaited, STALL_THRESHOLD};

/// RabbitMQ 4.3 leaves the consumers of a failed node their messages for this long (`consumer_disconnected_timeout`).
const DISCONNECTED_TIMEOUT: Duration = Duration::from_mins(1);
/// How long a queue may take to drop a consumer whose connection has closed.
const CLEANUP_TIME: Duration = Duration::from_secs(1);

pub(crate) struct ConsumerTask {
    route: Arc<ReturnEntry>,
    fingerprinter: Fingerprinter,
    connector: Arc<dyn Connector>,
    services: Arc<Services>,
    deliveries: Deliveries,
    outgoing: OutgoingQueues,
    connections: Arc<Connections>,
    machines: Machines,
    ack_receiver: Arc<AckReceiver>,
    preparer: Preparer,
    unsendable: UnsendableDeliveries,
    ledger: Option<Arc<LedgerClient>>,
    shutdown_timeout: Duration,
    /// The number of the outgoing queue that the last message went to; 0 before the first.
    last_queue: AtomicU32,
}

/// What a channel begins with. A route with a shared ledger opens its inlet when it is its turn.
enum OpenChannel {
    Alone(Box<dyn Inlet>),
    Shared(Box<(Sharing, LedgerLink)>),
}

/// What a route carries from one channel to the next.
struct RouteRun {
    gate: Gate,
    /// The gate's history, as it was last written.
    saved: History,
    rivals: Rivals,
    /// The session of the gate's unfinished takeover.
    takeover: Option<TakeoverSession>,
    /// These are as the gate has last seen them.
    connection: watch::Receiver<Status>,
    reloads: u64,
}

impl ConsumerTask {
    /// Runs until `stop`, and then until the messages that were sent are settled.
    pub(crate) async fn run(self, mut stop: Stop) {
        let name = &self.route.config.name;
        let source = self.fingerprinter.source();
        self.deliveries.with(|tracker, now| tracker.on_route_started(source, now));
        self.fixed_queue().into_iter().for_each(|queue| self.note_queue(queue));
        self.services.states.set(name, RouteState::Waiting);
        self.route.counters.wait.begin(Some(Awaited::Answer), self.services.clock.now());
        if let Some(saved) = unless_stopped(&mut stop, self.load_history()).await {
            // After a power failure, the broker still has the consumer of the last run.
            let doubt = if self.services.store.follows_crash() { self.dead_consumer_timeout() } else { CLEANUP_TIME };
            let mut run = RouteRun {
                rivals: Rivals::new(self.services.clock.now() + doubt),
                takeover: None,
                connection: self.connector.inlet_status(),
                // A route that begins after the start does so because of a reload, which has to end its pause.
                reloads: 0,
                gate: self.gate(saved.clone()),
                saved,
            };
            let mut has_broker_failed = false;
            while let Some(channel) = unless_stopped(&mut stop, Box::pin(self.open(&mut run, has_broker_failed))).await
            {
                has_broker_failed = self.consume(channel, &mut run, stop.clone()).await;
            }
            // The stop may have come while it waited for the broker to accept its consumer.
            run.gate.on_not_consumed();
            self.save_changes(&mut run);
        }
        self.deliveries.with(|tracker, now| tracker.on_route_stopped(source, now));
        *self.route.sharing.view() = SharingView::default();
        self.services.states.set(name, RouteState::Stopped);
    }

    /// Opens a channel once the gate permits it. A route with a ledger opens one to stand by.
    async fn open(&self, run: &mut RouteRun, has_broker_failed: bool) -> OpenChannel {
        let Services { clock, disk, .. } = &*self.services;
        loop {
            clock.sleep_until(run.gate.deadline().unwrap_or_default()).await;
            if let Some(destination) = self.required_destination() {
                self.connections.wait_until_reachable(destination, |fault| self.fail(fault)).await;
                if let Some(ledger) = &self.ledger {
                    disk.until(false).await;
                    let shared = self.ask_broker(has_broker_failed, ledger.open(destination)).await;
                    return OpenChannel::Shared(Box::new(shared));
                }
            }
            let Some(inspection) = run.gate.poll(clock.now()) else { continue };
            let obstacle = self.inspect(inspection).await;
            self.on_inspected(obstacle, run, None);
            if let Some(hold) = run.gate.hold() {
                let awaited = if matches!(hold, Hold::OtherRoute) { Awaited::Ledger } else { Awaited::Answer };
                self.route.counters.wait.note(Some(awaited), self.route.counters.wait.read().progress, clock.now());
            }
            // A route that waits asks too, also because a connector connects only for a request.
            if run.gate.hold().is_some() || run.gate.history().has_returns() {
                let counts = self.connector.queue_counts(&self.route.config.name, &self.route.config.from.queue);
                run.gate.on_counts(self.ask_broker(has_broker_failed, counts).await);
            }
            if run.gate.hold().is_some() {
                continue;
            }
            match self.ask_broker(has_broker_failed, self.subscribe(run)).await {
                Ok(inlet) => return OpenChannel::Alone(inlet),
                Err(fault) => {
                    self.fail(fault.clone());
                    run.gate.on_not_consumed();
                    run.gate.on_obstacle(fault, clock.now());
                }
            }
        }
    }

    /// Answers [`Action::Prepare`](super::consumer::Action::Prepare).
    async fn prepare(&self, mut job: Box<TranslationJob>) -> Event<Packet> {
        let fault = match self.preparer.prepare(&job.message, job.number).await {
            Ok((prepared, queue)) => {
                self.preparer.report(&job.message, &prepared, job.may_be_duplicate);
                let bytes = prepared.packet.size();
                // AMQP 0-9-1 allows no longer id, but AMQP 1.0 has no limit.
                let foreign_id =
                    job.message.message_id.take().filter(|id| (1..=usize::from(u8::MAX)).contains(&id.len()));
                let content = Packet::new(prepared, foreign_id, self.outgoing.hold(queue));
                return Event::Prepared(PreparedMessage { number: job.number, queue, bytes, content });
            }
            Err(why) if why.is_waited_for(&self.route.config.to.queue) => return self.defer(job, why.into_fault()),
            Err(why) => why.into_fault(),
        };
        // Boxed, so that its size does not add to the future of every other message.
        match Box::pin(self.unsendable.refuse(&job, &fault)).await {
            Ok(()) => Event::Invalid(job.number, fault.reveal().reason.clone()),
            Err(why) => self.defer(job, why),
        }
    }

    /// Leaves a delivery open, to be prepared again.
    fn defer(&self, job: Box<TranslationJob>, fault: Fault) -> Event<Packet> {
        self.route.counters.held();
        self.fail(fault);
        Event::Deferred(job)
    }

    /// Reports why a channel has ended. Returns whether the broker is the cause.
    fn report_end(&self, end: &CloseReason) -> bool {
        if !matches!(end, CloseReason::Reopened) {
            self.route.counters.wait.begin(Some(Awaited::Answer), self.services.clock.now());
        }
        match end {
            CloseReason::Lost(fault) | CloseReason::Unreachable(fault) => self.fail(fault.clone()),
            CloseReason::Stalled => self.fail(no_acknowledgment()),
            CloseReason::Overflow(dropped) => tracing::warn!(
                event = "deliveries_returned", route = %self.route.config.name, count = dropped.count, bytes = dropped.bytes,
                "deliveries did not fit into memory while the route was blocked, and went back to the broker"
            ),
            _ => {}
        }
        matches!(end, CloseReason::Lost(fault) if fault.kind() != FaultKind::Disk)
    }

    /// Waits for the broker. After a minute of that, a failure of the destination or the disk no longer explains the wait,
    /// and would hide the stall.
    async fn ask_broker<T>(&self, has_broker_failed: bool, request: impl Future<Output = T>) -> T {
        let Services { states, clock, .. } = &*self.services;
        let name = &self.route.config.name;
        let state = states.of(name);
        let asked = clock.now();
        let mut request = Box::pin(request);
        tokio::select! {
            biased;
            answer = &mut request => return answer,
            () = clock.sleep(STALL_THRESHOLD), if state.reason().is_some() && !has_broker_failed => {}
        }
        if states.of(name) == state {
            states.set(name, RouteState::Waiting);
            self.route.counters.wait.withdraw_explanation(Awaited::Answer, asked, clock.now());
        }
        request.await
    }

    fn options(&self, has_round_trips: bool) -> ConsumerOptions {
        let from = &self.route.config.from;
        ConsumerOptions {
            channel: ChannelOptions {
                source: self.fingerprinter.source(),
                former_source: self.fingerprinter.former_source(),
                settle_after: self.route.config.settle_after(),
                prefetch: from.prefetch,
                has_round_trips,
                is_shared: self.route.config.from.ledger.is_some(),
            },
            blocked_timeout: from.settle_after,
            drain_timeout: self.shutdown_timeout.min(MAX_ACK_DELAY),
            jitter: (self.services.chance)(),
        }
    }

    /// The destination, if the route consumes only while it is reachable.
    fn required_destination(&self) -> Option<&FormatName> {
        match (&self.route.config.to.queue, self.route.config.from.acknowledge) {
            (Destination::Fixed(name), Acknowledge::Confirmed) => Some(name),
            _ => None,
        }
    }

    /// Returns the reports of [`Connections::report_outages`]. The probe is a separate task, because it holds the lock for
    /// connecting to the machine and must not pause with the consumer.
    fn probe_destination(&self) -> (mpsc::Receiver<(Fault, Duration)>, JoinSet<()>) {
        let (report, outages) = mpsc::channel(1);
        let mut probe = JoinSet::new();
        if let Some(destination) = self.required_destination() {
            probe.spawn(Arc::clone(&self.connections).report_outages(
                destination.clone(),
                self.machines.clone(),
                report,
            ));
        }
        (outages, probe)
    }

    /// Returns how long a consumer can keep its messages after its connection or its node has failed.
    fn dead_consumer_timeout(&self) -> Duration {
        self.connector.dead_connection_timeout().unwrap_or_default().max(DISCONNECTED_TIMEOUT) + CLEANUP_TIME
    }

    /// Records for its balance that the route uses an outgoing queue.
    fn note_queue(&self, queue: QueueId) {
        if self.last_queue.swap(queue.number(), Ordering::Relaxed) != queue.number() {
            self.services.balances.assign(queue, &self.route.config.name);
        }
    }

    fn on_store_failed(&self, prepared_message: PreparedMessage<Packet>, error: &StoreError) -> Event<Packet> {
        self.route.counters.held();
        if *error != StoreError::Interrupted {
            self.fail(store_fault(error));
        }
        Event::StoreFailed(prepared_message)
    }

    fn report_repeat(&self, foreign_id: Option<&str>) {
        self.route.counters.duplicate();
        tracing::debug!(
            event = "delivery_repeated", route = %self.route.config.name, foreign_id,
            "a duplicate delivery was not stored again"
        );
    }

    fn fail(&self, fault: Fault) {
        self.services.states.fail(&self.route.config.name, fault, self.services.clock.unix_now());
    }
}

async fn unless_stopped<T>(stop: &mut Stop, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        () = stop.requested() => None,
        output = work => Some(output),
    }
}
