//! Connects the state machine to store, connector and clock.

mod actions;

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use connector_api::{Connector, Outlet, OutletOptions, Status};
use futures_util::future::{BoxFuture, OptionFuture};
use msmq::net::Stop;
use msmq::wire::MessageId;
use tokio::sync::{OwnedMutexGuard, watch};
use tokio::time::Sleep;

use super::in_flight::{InFlight, PublishTicket};
use super::late_admission::LateAdmission;
use super::machine::{BrokerLink, Event, ForwarderMachine, OnExpiry, OnUnroutable, Settings};
use super::reading::{Cursors, DecodedMessage};
use super::refusal_exchange::RefusalExchanges;
use super::reply_attempts::ReplyAttempts;
use super::set_aside::SetAsideHandler;
use crate::bridge::routes::RouteEntry;
use crate::bridge::routes::order_gate::OrderState;
use crate::bridge::services::Services;
use crate::bridge::services::reader_lock::UnconfirmedPositions;
use crate::bridge::services::route_state::RouteState;
use crate::bridge::tracking::queues::removals::Removals;
use crate::bridge::tracking::requests::Requests;
use crate::config::{Expiry, FailureDestination, Unroutable};

/// Forwards one route: reads its queue in order, publishes, and removes what the broker confirms.
pub(crate) struct Forwarder {
    pub(crate) route: Arc<RouteEntry>,
    pub(crate) connector: Arc<dyn Connector>,
    pub(crate) services: Arc<Services>,
    pub(crate) requests: Requests,
    pub(crate) set_aside_handler: SetAsideHandler,
    pub(crate) admission: LateAdmission,
}

/// Messages read at once on routes that convert bodies, where even a tiny message can grow to 1 MiB.
const READ_TO_CONVERT: usize = 64;
/// Maximum number of expiry deadlines kept in memory; about 5 MiB per route.
const MAX_DEADLINES: usize = 65_536;
/// A route with at least this many messages in flight counts as busy.
const MANY: usize = 64;
/// How long a busy route gathers a burst. Large bursts cost bridge and broker less.
const GATHERING: Duration = Duration::from_millis(2);

/// The signals and timeout for stopping a forwarder.
pub(crate) struct ForwarderShutdown {
    /// Stops this route; the bridge may keep running.
    pub(crate) stop: Stop,
    /// Signals that the whole bridge is shutting down.
    pub(crate) drain: Stop,
    /// How long to wait for outstanding confirms after a stop.
    pub(crate) shutdown_timeout: Duration,
}

impl Forwarder {
    /// Runs until stopped, then waits for outstanding confirms. Returns `true` if all arrived, so that the next start
    /// need not mark any message as redelivered.
    pub(crate) async fn run(self, ending: ForwarderShutdown) -> bool {
        let ForwarderShutdown { stop, mut drain, shutdown_timeout } = ending;
        let mut driver = ForwarderDriver::new(&self);
        // Only a shutdown of the whole bridge times out on a hanging disk.
        let timeout = async {
            drain.requested().await;
            self.services.clock.sleep(shutdown_timeout).await;
        };
        let is_settled = tokio::select! {
            biased;
            is_settled = driver.run(stop, shutdown_timeout) => is_settled,
            () = timeout => false,
        };
        self.route.pace.stopped();
        self.services.states.set(&self.route.config.name, RouteState::Stopped);
        let unconfirmed = driver.machine.into_unconfirmed();
        let is_clean = is_settled && unconfirmed.is_empty() && driver.removals.is_clean();
        if let Some(lock) = &mut driver.lock {
            **lock = unconfirmed;
        }
        is_clean
    }

    fn settings(&self) -> Settings {
        let config = &self.route.config;
        Settings {
            max_in_flight: config.to.max_in_flight.into(),
            strict_order: config.to.strict_order,
            max_read: if config.to.body.conversion.is_some() { READ_TO_CONVERT } else { usize::MAX },
            transactional_order: self.route.config.to.transactional_order,
            unroutable: match config.unroutable {
                Unroutable::Drop => OnUnroutable::Drop,
                Unroutable::RetryUntilOthersPass => OnUnroutable::RetryUntilOthersPass,
                Unroutable::Retry => OnUnroutable::Retry,
                Unroutable::SetAside(_) => OnUnroutable::SetAside,
            },
            expiry: match config.dead_letters() {
                _ if config.from.expiry == Expiry::Ignored => OnExpiry::Ignore,
                FailureDestination::Exchange(_) => OnExpiry::ToExchange,
                FailureDestination::DeadLetter | FailureDestination::SubQueue(_) => OnExpiry::ToDisk,
            },
            max_deadlines: MAX_DEADLINES,
            chance: self.services.chance,
        }
    }
}

struct ForwarderDriver<'a> {
    route: &'a RouteEntry,
    connector: &'a dyn Connector,
    services: &'a Services,
    requests: &'a Requests,
    set_aside_handler: &'a SetAsideHandler,
    admission: &'a LateAdmission,
    machine: ForwarderMachine<DecodedMessage, PublishTicket>,
    cursors: Cursors,
    in_flight: InFlight,
    /// Present on a route with `{reply_to}`.
    reply_attempts: Option<ReplyAttempts>,
    /// The message that the broker has last declined.
    last_retried: Option<MessageId>,
    removals: Removals,
    options: OutletOptions,
    opening: Option<BoxFuture<'a, Box<dyn Outlet>>>,
    outlet: Option<Box<dyn Outlet>>,
    status: watch::Receiver<Status>,
    order: watch::Receiver<OrderState>,
    /// The consecutive confirms during which other messages waited for their order.
    waited_for_order: usize,
    lock: Option<OwnedMutexGuard<UnconfirmedPositions>>,
    requesters: watch::Receiver<usize>,
    timer: Pin<Box<Sleep>>,
    was_forwarding: bool,
    can_publish: bool,
}

impl<'a> ForwarderDriver<'a> {
    fn new(forwarder: &'a Forwarder) -> Self {
        let Forwarder { route, connector, services, requests, set_aside_handler, admission } = forwarder;
        let (name, store, clock) = (&route.config.name, &services.store, services.clock);
        let options = OutletOptions { route: name.clone(), max_in_flight: route.config.to.max_in_flight.into() };
        let mut status = connector.status();
        Self {
            route,
            connector: connector.as_ref(),
            services,
            requests,
            set_aside_handler,
            admission,
            machine: ForwarderMachine::new(forwarder.settings(), link(&mut status)),
            cursors: Cursors::new(Arc::clone(route), store.clone(), clock),
            in_flight: InFlight::new(RefusalExchanges::new(Arc::clone(connector), options.clone(), clock)),
            reply_attempts: route.config.to.routing_key.is_reply_to().then(ReplyAttempts::default),
            last_retried: None,
            removals: Removals::new(store.clone(), clock, route.queue, name.clone()).keeping(route.journal),
            options,
            opening: None,
            outlet: None,
            status,
            order: route.order.subscribe(),
            waited_for_order: 0,
            lock: None,
            requesters: route.reader_lock.requesters(),
            timer: Box::pin(tokio::time::sleep(Duration::ZERO)),
            was_forwarding: false,
            can_publish: false,
        }
    }

    /// Returns whether nothing is left in flight.
    async fn run(&mut self, mut stop: Stop, timeout: Duration) -> bool {
        self.update_order();
        loop {
            // Checked before each action, because the previous one may have taken long.
            if stop.is_requested() && !self.machine.is_stopping() {
                self.handle(Event::Stop { timeout });
            }
            if matches!(self.status.has_changed(), Ok(true)) {
                self.update_link();
            }
            if matches!(self.order.has_changed(), Ok(true)) {
                self.update_order();
            }
            let is_wanted = *self.requesters.borrow_and_update() > 0;
            let now = self.services.clock.now();
            self.machine.handle(now, Event::LockWanted(is_wanted));
            self.update_pace();
            self.route.counters.in_flight(self.in_flight.len());
            match self.machine.poll(now) {
                Some(action) => {
                    // Boxed, so that an idle route does not hold the memory of this future.
                    if let Some(is_settled) = Box::pin(self.perform(action)).await {
                        return is_settled;
                    }
                }
                None => self.wait(&mut stop).await,
            }
        }
    }

    /// Waits for the next event and passes it to the machine.
    async fn wait(&mut self, stop: &mut Stop) {
        let (route, clock) = (self.route, self.services.clock);
        let deadline = self.machine.deadline().map(|deadline| clock.instant(deadline));
        if let Some(deadline) = deadline.filter(|deadline| *deadline != self.timer.deadline()) {
            self.timer.as_mut().reset(deadline);
        }
        let is_busy = self.in_flight.len() >= MANY;
        let burst = async {
            self.cursors.forwarding.wait().await;
            if is_busy {
                clock.sleep(GATHERING).await;
            }
        };
        tokio::select! {
            settled = self.in_flight.settled() => Box::pin(self.on_settled(settled)).await,
            positions = self.removals.next() => {
                self.handle(if self.removals.is_empty() { Event::RemovalsEnded } else { Event::Removed(positions) });
            }
            () = burst, if self.machine.wants_read() => self.handle(Event::Readable),
            () = self.cursors.expiry.wait(), if self.machine.wants_scan() => self.handle(Event::Scannable),
            () = self.cursors.survey.wait(), if self.machine.wants_survey() => self.handle(Event::Surveyable),
            () = &mut self.timer, if deadline.is_some() => {
                let depth = self.services.store.depth(route.queue).messages;
                self.handle(Event::Timer { depth, unix_now: clock.unix_now() });
            }
            Some(outlet) = OptionFuture::from(self.opening.as_mut()) => {
                (self.opening, self.outlet) = (None, Some(outlet));
                self.handle(Event::OutletOpened);
            }
            mut lock = route.reader_lock.enter(), if self.machine.wants_lock() => {
                self.handle(Event::Locked(std::mem::take(&mut *lock)));
                self.lock = Some(lock);
            }
            Ok(()) = self.status.changed() => self.update_link(),
            Ok(()) = self.order.changed() => self.update_order(),
            Ok(()) = self.requesters.changed() => {}
            () = stop.requested(), if !self.machine.is_stopping() => {}
        }
    }

    fn handle(&mut self, event: Event<DecodedMessage, PublishTicket>) {
        self.machine.handle(self.services.clock.now(), event);
    }

    fn update_link(&mut self) {
        let link = link(&mut self.status);
        self.handle(Event::Link(link));
    }

    fn update_order(&mut self) {
        let may_reject = self.order.borrow_and_update().why_wait.is_some();
        self.handle(Event::MayReject(may_reject));
    }

    fn update_pace(&mut self) {
        let is_forwarding = self.machine.is_forwarding();
        match (std::mem::replace(&mut self.was_forwarding, is_forwarding), is_forwarding) {
            (false, true) => self.route.pace.started(self.services.store.depth(self.route.queue).messages > 0),
            (true, false) => self.route.pace.stopped(),
            _ => {}
        }
        let can_publish = self.machine.wants_messages();
        if std::mem::replace(&mut self.can_publish, can_publish) != can_publish {
            self.route.can_publish.send_replace(can_publish);
        }
    }
}

fn link(status: &mut watch::Receiver<Status>) -> BrokerLink {
    match *status.borrow_and_update() {
        Status::Up { .. } => BrokerLink::Up,
        Status::Blocked { .. } => BrokerLink::Blocked,
        Status::Connecting { .. } | Status::Closed => BrokerLink::Down,
    }
}
