//! Status, health and statistics of a running bridge.

pub(crate) mod balances;
mod brokers;
mod expiry;
pub(crate) mod heartbeat;
mod monitor;
pub(crate) mod problems;
pub(crate) mod pulls;
pub(crate) mod reconnects;
pub(crate) mod refusals;
pub(crate) mod report;
mod route_health;
pub(crate) mod senders;
pub(crate) mod sharing;
mod snapshot;
mod summary;

use std::collections::BTreeMap;
use std::sync::Arc;

use connector_api::Status;
use msmq::Moment;
use msmq::net::{Clock, Sessions, Stop};
use msmq::wire::Guid;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use self::brokers::BrokerReviews;
use self::heartbeat::Heartbeat;
use self::problems::kept::KeptCauses;
use self::reconnects::Reconnects;
use self::refusals::RefusalTimes;
use self::report::QueueStatus;
use crate::bridge::encryption::decryptor::BodyDecryptor;
use crate::bridge::from_msmq::receiving::ports::PortState;
use crate::bridge::operator::queue_admin::{QueueAdmin, QueueKind};
use crate::bridge::routes::active_routes::ActiveRoutes;
use crate::bridge::services::Services;
use crate::bridge::services::live::Reloadable;
use crate::bridge::services::peers::locator::Locator;
use crate::bridge::services::route_state::RouteState;
use crate::config::{Destination, Protection, SecurityMode};
use crate::directory::Directory;
use crate::store::{Store, WriterLiveness};
use crate::telemetry::tap::{TapReader, TooManyTaps};

/// The `security.mode` of each route, by its name.
pub(crate) type RouteModes = BTreeMap<String, String>;

/// A handle for querying a running bridge: status, health, statistics and queues.
pub struct BridgeView {
    name: String,
    guid: Guid,
    ports: Reloadable<PortState>,
    active_routes: Reloadable<ActiveRoutes>,
    internal: QueueAdmin,
    store: Store,
    sessions: Sessions,
    services: Arc<Services>,
    decryptor: BodyDecryptor,
    directory: Option<Arc<dyn Directory>>,
    clock: Clock,
    started: Moment,
    /// The start time by the wall clock, in Unix seconds.
    started_at: u64,
    reconnects: Reconnects,
    heartbeat: Heartbeat,
    refusal_times: Mutex<RefusalTimes>,
    kept_causes: KeptCauses,
    reviews: BrokerReviews,
}

/// The dependencies of the status view.
pub(crate) struct BridgeViewParts {
    pub(crate) name: String,
    pub(crate) guid: Guid,
    pub(crate) ports: Reloadable<PortState>,
    pub(crate) active_routes: Reloadable<ActiveRoutes>,
    pub(crate) internal: QueueAdmin,
    pub(crate) sessions: Sessions,
    pub(crate) reconnects: Reconnects,
    pub(crate) decryptor: BodyDecryptor,
    pub(crate) directory: Option<Arc<dyn Directory>>,
}

/// Whether a bridge can forward messages, for `/readyz`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// Every required route can forward.
    Ready,
    /// The reasons why the bridge is not ready, one sentence each.
    NotReady(Vec<String>),
}

impl BridgeView {
    pub(crate) fn new(parts: BridgeViewParts) -> Self {
        let BridgeViewParts { name, guid, ports, active_routes, internal, sessions, reconnects, decryptor, directory } =
            parts;
        let QueueAdmin { store, services, .. } = internal.clone();
        let clock = services.clock;
        Self {
            started: clock.now(),
            started_at: clock.unix_now(),
            reconnects,
            heartbeat: Heartbeat::new(clock.now()),
            refusal_times: Mutex::default(),
            kept_causes: KeptCauses::default(),
            reviews: BrokerReviews::default(),
            name,
            guid,
            ports,
            active_routes,
            internal,
            store,
            sessions,
            services,
            decryptor,
            directory,
            clock,
        }
    }

    pub(crate) const fn store(&self) -> &Store {
        &self.store
    }

    /// Returns the sorted names of the routes of both directions.
    pub(crate) fn route_names(&self) -> Vec<String> {
        let active_routes = self.active_routes.now();
        let to_broker = active_routes.routes.entries().iter().map(|route| &route.config.name);
        let to_msmq = active_routes.return_routes.iter().map(|route| &route.config.name);
        let mut names: Vec<_> = to_broker.chain(to_msmq).cloned().collect();
        names.sort();
        names
    }

    fn modes(&self) -> RouteModes {
        let active = self.active_routes.now();
        let from_msmq =
            active.routes.entries().iter().map(|it| (&it.config.name, it.config.mode == SecurityMode::Transparent));
        let to_msmq =
            active.return_routes.iter().map(|it| (&it.config.name, it.config.protection == Protection::Transparent));
        let word = |is_transparent| if is_transparent { "transparent" } else { "non-transparent" };
        from_msmq.chain(to_msmq).map(|(name, is_transparent)| (name.clone(), word(is_transparent).to_owned())).collect()
    }

    pub(crate) fn attach_tap(&self, route: Option<String>, bodies: bool) -> Result<TapReader<'_>, TooManyTaps> {
        self.services.counters.taps.attach(route, bodies, self.clock)
    }

    /// Returns the GUID of this queue manager.
    pub const fn guid(&self) -> Guid {
        self.guid
    }

    /// Returns the handle for queue administration.
    pub const fn internal(&self) -> &QueueAdmin {
        &self.internal
    }

    /// Returns the status of all queues, sorted by name.
    pub fn queues(&self) -> Vec<QueueStatus> {
        let queues = self.store.queues();
        let backlogs = self.store.backlogs(queues.iter().map(|(_, queue)| *queue), self.clock.unix_now());
        let statuses = queues.into_iter().zip(backlogs).map(|((name, _), (depth, oldest_age_s))| QueueStatus {
            kind: QueueKind::of(&name, &self.internal.admission).word().to_owned(),
            messages: depth.messages,
            bytes: depth.bytes,
            oldest_age_s,
            name,
        });
        statuses.collect()
    }

    /// Checks that the event loop runs, no lock is stuck and the store's writer thread is alive. Brokers, disks and the
    /// directory are not checked, because a restart would not repair them.
    ///
    /// # Errors
    /// Returns a description of the failed check.
    pub fn liveness(&self) -> Result<(), String> {
        if self.store.has_lost_its_writer() {
            return Err("the store's writer thread has ended unexpectedly".to_owned());
        }
        match self.heartbeat.missed_for(self.clock.now()) {
            Some(since) => Err(format!("the bridge has been stuck for {} seconds", since.as_secs())),
            None => Ok(()),
        }
    }

    /// Starts the tasks that watch the bridge until `stop`.
    pub(crate) fn spawn_tasks(self: &Arc<Self>, tasks: &mut JoinSet<()>, locator: Locator, stop: &Stop) {
        tasks.spawn(senders::upkeep::run(Arc::clone(self), locator, stop.clone()));
        tasks.spawn(self.internal.clone().count_earlier_failures(stop.clone()));
        tasks.spawn(Arc::clone(self).keep(stop.clone()));
        tasks.spawn(monitor::run(Arc::clone(self), stop.clone()));
        tasks.spawn(brokers::run(Arc::clone(self), stop.clone()));
        tasks.spawn(expiry::run(Arc::clone(self), stop.clone()));
    }

    /// Runs the heartbeat, and samples stalls and refusals, until `stop`.
    async fn keep(self: Arc<Self>, stop: Stop) {
        let look = || {
            self.sessions.open();
            self.services.states.of("");
            // Sampled even if no status is requested, to know when a problem began.
            self.services.disk.sample(self.clock.now());
            self.internal.outgoing.probe();
            self.recent_refusals();
        };
        self.heartbeat.clone().run(self.clock, look, stop).await;
    }

    /// Whether every required route can forward. The reasons have no message content.
    pub fn readiness(&self) -> Readiness {
        let (routes, return_routes) = self.route_states();
        let reasons = self.not_ready(&routes, &return_routes);
        if reasons.is_empty() { Readiness::Ready } else { Readiness::NotReady(reasons) }
    }

    /// Returns a one-line summary. It reads only memory, so a stuck disk does not block the caller.
    pub fn headline(&self) -> String {
        let active_routes = self.active_routes.now();
        let failing = self.internal.outgoing.failing_destinations();
        let there = active_routes.routes.entries().iter().map(|route| {
            let is_blocked = matches!(active_routes.outlet(&route.config.to.connector), Some(Status::Blocked { .. }));
            (&route.config.name, is_blocked || pulls::is_failing(route))
        });
        let names = there.chain(active_routes.return_routes.iter().map(|route| {
            let is_failing = match &route.config.to.queue {
                Destination::Fixed(name) => failing.contains(&name.to_string().to_lowercase()),
                Destination::ReplyTo => false,
            };
            (&route.config.name, is_failing)
        }));
        let (mut routes, mut forwarding, mut waiting, mut failed) = (0_u64, 0_u64, 0, 0);
        for (name, is_waiting) in names {
            routes += 1;
            forwarding += u64::from(!is_waiting && self.services.states.of(name) == RouteState::Forwarding);
        }
        for (name, queue) in self.store.queues() {
            let messages = self.store.depth(queue).messages;
            match QueueKind::of(&name, &self.internal.admission) {
                QueueKind::Route | QueueKind::Outgoing => waiting += messages,
                QueueKind::SubQueue | QueueKind::DeadLetter => failed += messages,
                _ => {}
            }
        }
        format!("{forwarding} of {routes} routes forwarding; {waiting} messages waiting, {failed} failed")
    }

    /// Returns the latest observation of the store's writer thread, for the watchdog.
    pub fn pulse(&self) -> WriterLiveness {
        self.store.pulse()
    }
}
