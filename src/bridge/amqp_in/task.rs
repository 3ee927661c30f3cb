//! Runs one route to MSMQ: opens channels, and does the I/O for their [`Consumer`]s.

mod burst;
mod factory;
mod jose;
mod prefetch;
mod preparation;
mod request;
mod resending;
mod shared_ledger;
mod unblocking;
mod unsendable;

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use connector_api::{Connector, Delivery, Inlet, InletError, InletOptions, Status};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::{OnceCell, watch};

use self::burst::{Burst, StoreCompletion};
pub(crate) use self::factory::ConsumerFactory;
use self::prefetch::Prefetch;
use self::preparation::Packet;
use self::shared_ledger::LedgerLink;
use self::unblocking::describe;
use super::consumer::{Action, CloseReason, Consumer, ConsumerOptions, Event, Sharing};
use crate::bridge::acks::takeovers::Takeovers;
use crate::bridge::deliveries::ledger::{ChannelId, ChannelOptions};
use crate::bridge::deliveries::{Deliveries, Fingerprinter};
use crate::bridge::encryption::decryptor::BodyDecryptor;
use crate::bridge::encryption::protector::MessageProtector;
use crate::bridge::ids::rollback::RollbackGuard;
use crate::bridge::peers::connections::Connections;
use crate::bridge::queues::outgoing::OutgoingQueues;
use crate::bridge::queues::refused::RefusedQueue;
use crate::bridge::requests::Requests;
use crate::bridge::routes::admission::Admission;
use crate::bridge::routes::authentication_flags::AuthenticationFlags;
use crate::bridge::routes::replies::OwnQueues;
use crate::bridge::routes::return_entry::ReturnEntry;
use crate::bridge::services::backoff::Backoff;
use crate::bridge::services::live::Reloadable;
use crate::bridge::services::queue_names::PREFIX;
use crate::bridge::services::route_state::RouteState;
use crate::bridge::services::{Services, fairness};
use crate::config::{Acknowledge, Destination};
use crate::mqqb::wire::{FormatName, Guid};
use crate::net::Stop;
use crate::store::{QueueId, StoreError};

/// How long the broker may take to confirm the end of a channel.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// A close that takes longer is not trusted: the connector may have stopped waiting for its settlements to take effect.
const PROMPT_CLOSE: Duration = Duration::from_secs(2);
/// A working destination acknowledges within ten seconds (MS-MQQB 3.1.3.2).
const MAX_DRAIN: Duration = Duration::from_secs(15);

pub(crate) struct ConsumerTask {
    route: Arc<ReturnEntry>,
    fingerprinter: Fingerprinter,
    connector: Arc<dyn Connector>,
    services: Arc<Services>,
    outgoing: OutgoingQueues,
    connections: Arc<Connections>,
    protector: MessageProtector,
    decryptor: BodyDecryptor,
    rollback: RollbackGuard,
    takeovers: Takeovers,
    deliveries: Deliveries,
    requests: Requests,
    admission: Arc<Admission>,
    acks: FormatName,
    own_queues: Reloadable<OwnQueues>,
    shutdown_timeout: Duration,
    /// The destination's queue manager GUID, used until the outgoing queue has had a session.
    first_machine: OnceCell<Option<Guid>>,
    has_dropped_correlation_id: AtomicBool,
    unsendable: RefusedQueue,
    /// The number of the outgoing queue that the last message went to; 0 before the first.
    last_queue: AtomicU32,
    /// How often in a row the destination has closed the session of a takeover at once.
    rejected_takeovers: AtomicU32,
}

/// An open channel, with its prefetch, and the route's shared ledger if it has one.
type OpenChannel = (Box<dyn Inlet>, Prefetch, Option<(Sharing, LedgerLink)>);

impl ConsumerTask {
    /// Runs until `stop`, and then until the messages that were sent are settled.
    pub(crate) async fn run(self, mut stop: Stop) {
        let (config, source) = (&self.route.config, self.fingerprinter.source());
        self.deliveries.with(|ledger, now| ledger.on_route_started(source, now));
        if let Destination::Fixed(name) = &config.to.queue
            && let Some(queue) = self.services.store.find(&format!("{PREFIX}{name}"))
        {
            self.note_queue(queue);
        }
        let (mut backoff, mut last_end, mut prefetch) = (Backoff::new(), None, None);
        loop {
            let channel = tokio::select! {
                biased;
                () = stop.requested() => break,
                channel = self.open(last_end, &mut prefetch, &mut backoff) => channel,
            };
            last_end = Some(self.consume(channel, &mut backoff, &mut stop).await);
        }
        self.deliveries.with(|ledger, now| ledger.on_route_stopped(source, now));
        self.services.states.set(&config.name, RouteState::Stopped);
    }

    /// Opens a channel, once the reason why the last one ended is gone.
    async fn open(
        &self,
        last_end: Option<CloseReason>,
        last_prefetch: &mut Option<u16>,
        backoff: &mut Backoff,
    ) -> OpenChannel {
        let config = &self.route.config;
        match &last_end {
            None => self.services.states.set(&config.name, RouteState::Waiting),
            Some(CloseReason::Lost(reason) | CloseReason::Unreachable(reason)) => self.fail(reason.clone()),
            Some(CloseReason::Stalled) => self.fail("the destination does not acknowledge messages".to_owned()),
            Some(CloseReason::Blocked(obstacle)) => self.wait_until_cleared(obstacle).await,
            Some(CloseReason::Overflow(shortfall)) => self.wait_for_space(*shortfall).await,
            Some(CloseReason::Stopped | CloseReason::Resized(_)) => {}
        }
        let wanted = match last_end {
            Some(CloseReason::Resized(wanted)) => Some(wanted),
            _ => None,
        };
        if last_end.is_some() && wanted.is_none() {
            self.services.clock.sleep(backoff.step((self.services.chance)())).await;
        }
        let prefetch = self.next_prefetch(*last_prefetch, wanted).await;
        *last_prefetch = Some(prefetch.count);
        if let Some(destination) = self.required_destination() {
            // A machine with a full disk still accepts sessions. The messages already sent are the better probe.
            if matches!(last_end, Some(CloseReason::Unreachable(_) | CloseReason::Stalled | CloseReason::Blocked(_))) {
                self.outgoing.wait_for_progress(destination).await;
            }
            self.connections.wait_until_reachable(destination, |reason| self.fail(reason)).await;
        }
        let shared = match self.route.ledger() {
            Some(name) => Some(Box::pin(self.open_ledger(name, backoff)).await),
            None => None,
        };
        let (route, address) = (config.name.clone(), config.from.queue.clone());
        (self.connector.inlet(InletOptions { route, address, prefetch: prefetch.count }).await, prefetch, shared)
    }

    async fn consume(
        &self,
        (mut inlet, prefetch, shared): OpenChannel,
        backoff: &mut Backoff,
        stop: &mut Stop,
    ) -> CloseReason {
        let mut connection = self.connector.inlet_status();
        connection.mark_unchanged();
        let (options, (sharing, mut link)) = (self.options(prefetch, inlet.round_trip().is_some()), shared.unzip());
        let (mut consumer, has_former_records) = self.deliveries.with(|ledger, now| {
            (Consumer::new(options, sharing, ledger, now), ledger.has_records_of(options.channel.former_source))
        });
        let (burst, mut completions) = Burst::new(self, consumer.channel());
        let mut wakeups = self.deliveries.wakeups();
        let own_wakeups = self.deliveries.wakeups_of(consumer.channel());
        let mut interruption = pin!(self.interruption(stop));
        let (mut event, mut round_trip) = (None, None);
        let consuming = async {
            loop {
                let next = self.deliveries.with(|ledger, now| {
                    if let Some(event) = event.take() {
                        consumer.handle(event, ledger, now);
                    }
                    consumer.poll(ledger, now).ok_or_else(|| consumer.deadline(ledger))
                });
                match next {
                    Ok(Action::Prepare(job)) => event = Some(self.prepare(job).await),
                    Ok(Action::Store(message)) => burst.add(message).await,
                    Ok(Action::Retry(messages)) => burst.retry(messages).await,
                    Ok(Action::Resend(job, id, position)) => {
                        let Some(link) = &mut link else { continue };
                        event = Box::pin(self.resend(&mut link.takeover, job, id, position)).await.err();
                    }
                    Ok(Action::RoundTrip) => {
                        round_trip = Some(inlet.round_trip().unwrap_or_else(|| std::future::ready(()).boxed()));
                    }
                    Ok(Action::Sharing(action)) => {
                        let Some(link) = &mut link else { continue };
                        event = Box::pin(self.share(link, action)).await.err();
                    }
                    Ok(Action::ReportRepeat(id)) => self.report_repeat(id.as_deref()),
                    Ok(Action::ReportHealthy) => {
                        backoff.reset();
                        self.services.states.set(&self.route.config.name, RouteState::Forwarding);
                    }
                    Ok(Action::Close(end)) => break end,
                    Err(deadline) => {
                        event = tokio::select! {
                            biased;
                            Some(completion) = completions.recv() => Some(self.on_completion(completion)),
                            event = &mut interruption, if !consumer.is_draining() => Some(event),
                            event = LedgerLink::event(link.as_mut(), self), if !consumer.is_lost() => Some(event),
                            () = completion(&mut round_trip) => Some(Event::RoundTrip),
                            received = inlet.receive(), if consumer.wants_delivery() => {
                                Some(self.on_received(received, inlet.marks_redeliveries(), has_former_records).await)
                            }
                            () = own_wakeups.notified() => None,
                            _ = wakeups.changed(), if consumer.waits_for_ledger() => None,
                            () = self.services.clock.sleep_until(deadline.unwrap_or_default()), if deadline.is_some() => None,
                        }
                    }
                }
            }
        };
        let end = burst.around(Box::pin(consuming)).await;
        drop((link, round_trip));
        self.close(inlet, consumer.channel(), &end, &connection).await;
        end
    }

    async fn close(
        &self,
        inlet: Box<dyn Inlet>,
        channel: ChannelId,
        end: &CloseReason,
        connection: &watch::Receiver<Status>,
    ) {
        let prompt_until = self.services.clock.now() + PROMPT_CLOSE;
        let is_closed = tokio::time::timeout(CLOSE_TIMEOUT, inlet.close()).await.is_ok()
            && self.services.clock.now() < prompt_until;
        if is_closed && !matches!(end, CloseReason::Lost(_)) && connection.has_changed().is_ok_and(|changed| !changed) {
            self.deliveries.with(|ledger, _| ledger.on_close_confirmed(channel, self.fingerprinter.source()));
        }
    }

    fn options(&self, prefetch: Prefetch, has_round_trips: bool) -> ConsumerOptions {
        let from = &self.route.config.from;
        ConsumerOptions {
            channel: ChannelOptions {
                source: self.fingerprinter.source(),
                former_source: self.fingerprinter.former_source(),
                settle_after: self.route.settle_after(),
                prefetch: prefetch.count,
                has_round_trips,
                is_shared: self.route.ledger().is_some(),
            },
            blocked_timeout: from.settle_after,
            drain_timeout: self.shutdown_timeout.min(MAX_DRAIN),
            window: self.window_limits(prefetch),
            jitter: (self.services.chance)(),
        }
    }

    /// The destination, if the route consumes only while it is reachable.
    fn required_destination(&self) -> Option<&FormatName> {
        match (&self.route.config.to.queue, self.route.acknowledge()) {
            (Destination::Fixed(name), Acknowledge::Confirmed) => Some(name),
            _ => None,
        }
    }

    async fn interruption(&self, stop: &mut Stop) -> Event<Packet> {
        let Some(destination) = self.required_destination() else {
            stop.requested().await;
            return Event::Stop;
        };
        // A separate task, because the probe holds the lock for connecting to the machine and must not pause with the
        // consumer.
        let mut probe = tokio::task::JoinSet::new();
        probe.spawn(Arc::clone(&self.connections).wait_until_unreachable(destination.clone()));
        tokio::select! {
            () = stop.requested() => Event::Stop,
            Some(Ok(reason)) = probe.join_next() => Event::Unreachable(reason),
        }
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
                Event::Delivered(delivery, identity)
            }
            Err(error) => Event::ChannelLost(error.to_string()),
        }
    }

    fn marks(&self) -> u8 {
        if self.route.keeps_expired() { AuthenticationFlags::KEEP_EXPIRED } else { 0 }
    }

    /// Records that the route uses an outgoing queue: for its balance, and so that a replay can follow a change of
    /// `to.queue`.
    fn note_queue(&self, queue: QueueId) {
        if self.last_queue.swap(queue.number(), Ordering::Relaxed) == queue.number() {
            return;
        }
        let config = &self.route.config;
        self.services.balances.assign(queue, &config.name);
        if let Destination::Fixed(name) = &config.to.queue {
            self.services.store.note_route_of(&format!("{PREFIX}{name}"), &config.name);
        }
    }

    fn on_completion(&self, completion: StoreCompletion) -> Event<Packet> {
        let (prepared_message, error) = match completion {
            Ok((count, bytes)) => return Event::Stored { count, bytes },
            Err(failure) => *failure,
        };
        self.route.counters.held();
        if error != StoreError::Interrupted {
            self.fail(describe(&error));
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

    fn fail(&self, reason: String) {
        let since = self.services.clock.unix_now();
        self.services.states.set(&self.route.config.name, RouteState::Failing { reason, since });
    }
}

/// Waits for a future, and then removes it. Never resolves without one. Cancel safe.
async fn completion<T>(future: &mut Option<BoxFuture<'static, T>>) -> T {
    let Some(pending) = future else { return std::future::pending().await };
    let output = pending.await;
    *future = None;
    output
}
