//! Connects the state machine to the queue on Windows, the store and the clock.

use std::sync::Arc;
use std::time::Duration;

use connector_api::{Fault, FaultKind, Status};
use futures_util::future::OptionFuture;
use msmq::Moment;
use msmq::net::{RemoteError, RemoteErrorKind, RemoteQueue, Stop};
use msmq::remote::{EndReceive, QueuedPacket};
use msmq::wire::Malformed;
use tokio::sync::{mpsc, watch};

use super::login::{OpenError, QueueOpener, explain};
use super::machine::{Action, PullMachine, Settings, Ticket, Unwinding};
use super::offer::{Offers, Settlement};
use super::standby::LostHandle;
use crate::bridge::routes::RouteEntry;
use crate::bridge::services::Services;
use crate::bridge::services::peers::locator::Locator;
use crate::bridge::services::peers::moves::HostWatch;
use crate::bridge::services::pulled::{MAX_UNREADABLE_IN_A_ROW, PulledPacket};
use crate::config::Acknowledge;
use crate::config::main_file::machines::PullSource;
use crate::store::Depth;
use crate::telemetry::pull::PullState;

/// How often a standby tries to open the queue, and a refused login checks whether it may try again.
const STANDBY_INTERVAL: Duration = Duration::from_secs(5);
/// How often a route checks whether it is below its quota again.
const QUOTA_INTERVAL: Duration = Duration::from_millis(50);
/// A route takes no more while this many messages wait for the broker, unless it may publish more at once. The rest of a
/// backlog is better left on Windows than copied to this disk.
const MAX_WAITING: u64 = 2048;
/// How long held messages may take to become safe after a stop.
const STOP_GRACE: Duration = Duration::from_secs(2);
/// How long a stop may take before the connection is dropped, which also frees the locks.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// Pulls the messages of one route.
pub(crate) struct Puller {
    pub(crate) route: Arc<RouteEntry>,
    pub(crate) source: PullSource,
    pub(crate) services: Arc<Services>,
    pub(crate) locator: Locator,
    pub(crate) opener: QueueOpener,
    pub(crate) broker: watch::Receiver<Status>,
    pub(crate) retry_interval: Duration,
    pub(crate) shutdown_timeout: Duration,
}

impl Puller {
    /// Runs until stopped.
    pub(crate) async fn run(self, stop: Stop) {
        let timeout = STOP_TIMEOUT.min(self.shutdown_timeout);
        let mut driver = PullDriver::new(&self, stop.clone(), STOP_GRACE.min(timeout / 2));
        let expired = async {
            stop.clone().requested().await;
            self.services.clock.sleep(timeout).await;
        };
        tokio::select! {
            biased;
            () = driver.run() => {}
            () = expired => {}
        }
    }
}

/// Why a route takes no messages.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Obstacle {
    Broker,
    Quota,
}

struct PullDriver<'a> {
    puller: &'a Puller,
    machine: PullMachine,
    queue: Option<RemoteQueue>,
    host: HostWatch,
    origin: String,
    offers: Offers<'a>,
    settlements: mpsc::UnboundedReceiver<Settlement>,
    broker: watch::Receiver<Status>,
    can_publish: watch::Receiver<bool>,
    stop: Stop,
    stop_grace: Duration,
    /// The state of the connection to Windows, regardless of pauses.
    state: PullState,
    /// Set from a failed write until a message is safe or the queue is empty.
    is_store_failing: bool,
    /// The unreadable packets that were taken since the last readable one.
    unreadable_in_a_row: u32,
    lost_handle: LostHandle,
}

impl<'a> PullDriver<'a> {
    fn new(puller: &'a Puller, stop: Stop, stop_grace: Duration) -> Self {
        let Puller { route, source, services, retry_interval, .. } = puller;
        let settings = Settings {
            prefetch: source.prefetch.into(),
            exclusive: source.exclusive,
            // Otherwise a standby would overtake the messages on this disk.
            yields_queue: route.config.from.acknowledge == Acknowledge::Confirmed,
            retry_interval: *retry_interval,
        };
        let (offers, settlements) = Offers::new(route, services, source.exclusive);
        Self {
            puller,
            machine: PullMachine::new(settings, services.clock.now()),
            queue: None,
            host: HostWatch::default(),
            origin: source.origin(),
            offers,
            settlements,
            broker: puller.broker.clone(),
            can_publish: route.can_publish.subscribe(),
            stop,
            stop_grace,
            state: PullState::Opening,
            is_store_failing: false,
            unreadable_in_a_row: 0,
            lost_handle: if services.store.follows_crash() {
                LostHandle::Crash(services.clock.now())
            } else {
                LostHandle::None
            },
        }
    }

    async fn run(&mut self) {
        loop {
            let now = self.puller.services.clock.now();
            while let Ok((ticket, outcome)) = self.settlements.try_recv() {
                self.machine.settled(ticket, outcome);
            }
            if self.stop.is_requested() {
                self.machine.stop(now + self.stop_grace);
            }
            let obstacle = self.obstacle();
            self.machine.set_can_take(now, obstacle.is_none());
            let action = self.machine.poll(now);
            self.publish_state(obstacle);
            let called = match action {
                None => {
                    self.wait(now, obstacle).await;
                    continue;
                }
                Some(Action::Exit) => return,
                Some(Action::Open) => {
                    self.open().await;
                    continue;
                }
                Some(Action::Unwind { count, cause }) => {
                    self.unwind(count, &cause);
                    continue;
                }
                Some(Action::Start { ticket, wait }) => self.start(ticket, wait).await,
                Some(Action::Delete(ticket)) => self.delete(ticket).await,
                Some(Action::GiveBack(ticket)) => self.give_back(ticket).await,
                Some(Action::Close) => self.close().await,
            };
            if let Err(error) = called {
                self.disconnect(&error);
            }
        }
    }

    fn obstacle(&mut self) -> Option<Obstacle> {
        let Puller { route, services, .. } = self.puller;
        let is_up = matches!(*self.broker.borrow_and_update(), Status::Up { .. });
        if !*self.can_publish.borrow_and_update() || !is_up {
            Some(Obstacle::Broker)
        } else {
            let Depth { messages, bytes } = services.store.depth(route.queue);
            let most = MAX_WAITING.max(route.config.to.max_in_flight.into());
            let bytes = bytes + services.store.sub_queue_depth(route.queue).bytes;
            (bytes >= route.config.from.quota || messages >= most).then_some(Obstacle::Quota)
        }
    }

    async fn wait(&mut self, now: Moment, obstacle: Option<Obstacle>) {
        let clock = self.puller.services.clock;
        let recheck = (obstacle == Some(Obstacle::Quota)).then(|| now + QUOTA_INTERVAL);
        let deadline = self.machine.deadline(now).into_iter().chain(recheck).min();
        let is_running = !self.machine.is_stopping();
        tokio::select! {
            Some((ticket, outcome)) = self.settlements.recv() => self.machine.settled(ticket, outcome),
            Ok(()) = self.broker.changed() => {}
            Ok(()) = self.can_publish.changed() => {}
            Some(()) = OptionFuture::from(deadline.map(|deadline| clock.sleep_until(deadline))) => {}
            () = self.stop.requested(), if is_running => {}
        }
    }

    async fn open(&mut self) {
        let Puller { route, source, opener, services, retry_interval, .. } = self.puller;
        self.host = HostWatch::start(&self.puller.locator, source.machine.host.clone());
        // Boxed, because the login's state is large and rarely needed.
        let opened = tokio::select! {
            opened = Box::pin(opener.open(source)) => opened,
            () = self.stop.requested() => return,
        };
        let retry_after = match opened {
            Ok(queue) => {
                tracing::info!(
                    event = "pull_opened", route = %route.config.name, queue = %route.queue_name,
                    peer = %format_args!("{}:{}", source.machine.host, queue.port()), "opened the queue on Windows"
                );
                (self.queue, self.lost_handle) = (Some(queue), LostHandle::None);
                // After a failure, the first receive shows whether it is over.
                if !matches!(self.state, PullState::Failing { .. }) {
                    self.state = PullState::Pulling;
                }
                return self.machine.opened();
            }
            Err(OpenError::Remote(error)) if error.kind() == RemoteErrorKind::SharingViolation => {
                let reason = self.lost_handle.standby_reason(services.clock.now());
                if std::mem::replace(&mut self.state, PullState::Standby(reason)) != self.state {
                    tracing::info!(
                        event = "pull_standby", route = %route.config.name, queue = %route.queue_name, reason,
                        "the queue is in use; the route takes over when Windows frees it"
                    );
                }
                STANDBY_INTERVAL
            }
            Err(error) => {
                self.fail(error.explain(source));
                if matches!(error, OpenError::Refused(_)) {
                    STANDBY_INTERVAL.min(*retry_interval)
                } else {
                    *retry_interval
                }
            }
        };
        self.machine.not_opened(services.clock.now(), retry_after);
    }

    async fn start(&mut self, ticket: Ticket, wait: Duration) -> Result<(), RemoteError> {
        let Some(queue) = &mut self.queue else { return Ok(()) };
        let message = match queue.start_receive(ticket.request_id(), wait).await {
            Ok(Some(message)) => message,
            Ok(None) => {
                self.machine.found_nothing();
                // Only at an empty queue, so that the old machine's messages are neither left behind nor overtaken.
                if !self.machine.holds_locks() && self.host.take_move() {
                    self.machine.reopen();
                }
                self.recover();
                return Ok(());
            }
            Err(error) if self.machine.holds_locks() && may_refuse_lock(&error) => {
                self.fall_back_to_one_lock(&error);
                return Ok(());
            }
            Err(error) => return Err(error),
        };
        match QueuedPacket::decode(&message.packet) {
            Ok(_) => self.unreadable_in_a_row = 0,
            Err(_) if self.unreadable_in_a_row < MAX_UNREADABLE_IN_A_ROW => self.unreadable_in_a_row += 1,
            Err(why) => {
                self.halt(&why);
                return Ok(());
            }
        }
        if !self.is_store_failing {
            self.recover();
        }
        let (origin, lookup_id, arrived) = (self.origin.clone(), message.lookup_id, message.arrived);
        let pulled = PulledPacket { origin, lookup_id, arrived, packet: message.packet };
        let Services { store, clock, .. } = &*self.puller.services;
        if self.stop.is_requested() {
            self.machine.declined(clock.now());
            return Ok(());
        }
        // An offer would block this thread while the store's writer has a backlog.
        store.ready().await;
        let may_be_repeated = self.machine.received(clock.now(), pulled.packet.len(), pulled.priority());
        self.offers.offer(ticket, &pulled, may_be_repeated);
        Ok(())
    }

    /// Leaves an unreadable packet on Windows. So many suggest that the bridge misreads this machine's form.
    fn halt(&mut self, why: &Malformed) {
        let Puller { route, services, .. } = self.puller;
        self.machine.halt(services.clock.now());
        let cause = format!("{MAX_UNREADABLE_IN_A_ROW} packets in a row were unreadable, and so is the next");
        let effect =
            "the route takes no more until that packet is moved to another queue on Windows or the bridge restarts";
        let remedy = format!("report a bug with \"mqbridge route rehearse {} --report FILE\"", route.config.name);
        let fault =
            Fault::new(FaultKind::Other, &cause, &remedy).because(format!("{cause} ({why}), so {effect}; {remedy}"));
        self.fail(fault.edit(|it| it.effect = Some(effect.to_owned())));
    }

    fn fall_back_to_one_lock(&mut self, error: &RemoteError) {
        let Puller { route, services, .. } = self.puller;
        self.queue = None;
        self.offers.restart();
        let held = self.machine.lock_refused(services.clock.now());
        self.count_given_back(held);
        tracing::warn!(
            event = "pull_one_lock", route = %route.config.name, queue = %route.queue_name, reason = %error,
            "Windows refused to lock a further message; the route now locks one at a time, as from.prefetch = 1 would"
        );
    }

    async fn delete(&mut self, ticket: Ticket) -> Result<(), RemoteError> {
        let Some(queue) = &mut self.queue else { return Ok(()) };
        queue.end_receive(ticket.request_id(), EndReceive::Delete).await?;
        self.offers.deleted(ticket);
        if !self.machine.is_unwinding() && !self.machine.is_halted() {
            self.recover();
        }
        Ok(())
    }

    async fn give_back(&mut self, ticket: Ticket) -> Result<(), RemoteError> {
        self.count_given_back(1);
        let Some(queue) = &mut self.queue else { return Ok(()) };
        queue.end_receive(ticket.request_id(), EndReceive::GiveBack).await
    }

    fn count_given_back(&self, count: usize) {
        self.puller.route.counters.pull.given_back(count as u64);
    }

    async fn close(&mut self) -> Result<(), RemoteError> {
        if self.state == PullState::Pulling {
            self.state = PullState::Opening;
        }
        OptionFuture::from(self.queue.take().map(RemoteQueue::close)).await.unwrap_or(Ok(()))
    }

    fn unwind(&mut self, count: usize, cause: &Unwinding) {
        let route = &self.puller.route;
        self.offers.restart();
        let reason = match cause {
            Unwinding::Overdue => "the broker has not confirmed them in time",
            Unwinding::Stopping => "the route is stopping",
            Unwinding::NotStored(reason) => {
                route.counters.held();
                self.is_store_failing = true;
                let fault = Fault::new(
                    FaultKind::Disk,
                    "cannot store a pulled message",
                    "check the store's quotas and its disk",
                );
                return self
                    .fail(fault.because(format!("cannot store a pulled message, so Windows keeps it: {reason}")));
            }
        };
        tracing::warn!(
            event = "pull_given_back", route = %route.config.name, queue = %route.queue_name, count, reason,
            "pulled messages could be neither published nor stored, so they stay in the queue on Windows"
        );
    }

    fn disconnect(&mut self, error: &RemoteError) {
        let Puller { source, services, .. } = self.puller;
        self.queue = None;
        self.offers.restart();
        let held = self.machine.disconnected(services.clock.now());
        self.count_given_back(held);
        if error.kind() == RemoteErrorKind::Unreachable {
            self.lost_handle = LostHandle::Connection(services.clock.now());
        }
        self.fail(explain(error, source));
    }

    fn recover(&mut self) {
        (self.state, self.is_store_failing) = (PullState::Pulling, false);
    }

    /// Logs a failure, unless it repeats the previous one.
    fn fail(&mut self, fault: Fault) {
        let Puller { route, services, .. } = self.puller;
        let since = match &self.state {
            PullState::Failing { fault: known, .. } if *known == fault => return,
            PullState::Failing { since, .. } => *since,
            _ => services.clock.unix_now(),
        };
        tracing::warn!(
            event = "pull_failed", route = %route.config.name, queue = %route.queue_name, reason = %fault.reveal().reason,
            "cannot pull, so messages wait on Windows: {}", fault.reveal()
        );
        self.state = PullState::Failing { fault, since };
    }

    fn publish_state(&self, obstacle: Option<Obstacle>) {
        let state = match obstacle {
            Some(Obstacle::Broker) => &PullState::Paused("the route cannot publish"),
            _ if matches!(self.state, PullState::Failing { .. }) => &self.state,
            Some(Obstacle::Quota) => &PullState::Paused("the route's queue on the bridge is full"),
            None if self.machine.is_paused() => &PullState::Paused("the broker has not confirmed earlier messages"),
            None => &self.state,
        };
        self.puller.route.counters.pull.set_state(state);
    }
}

/// The specification has no code for a limit on locks, so any code that means nothing else may stand for it.
fn may_refuse_lock(error: &RemoteError) -> bool {
    error.status().is_some() && error.kind() != RemoteErrorKind::QueueNotFound
}
