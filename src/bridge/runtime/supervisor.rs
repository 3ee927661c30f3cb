//! Starts, stops and supervises the task of each route.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use connector_api::{Connector, QueueDeclaration};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join, join_all};
use msmq::net::{Stop, StopSwitch};
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use crate::bridge::from_msmq::publishing::forwarder::{Forwarder, ForwarderShutdown};
use crate::bridge::from_msmq::publishing::late_admission::LateAdmission;
use crate::bridge::from_msmq::publishing::set_aside::SetAsideHandler;
use crate::bridge::from_msmq::pulling::login::QueueOpener;
use crate::bridge::from_msmq::pulling::task::Puller;
use crate::bridge::operator::queue_admin::QueueAdmin;
use crate::bridge::operator::status::reconnects::Reconnects;
use crate::bridge::routes::RouteEntry;
use crate::bridge::routes::active_routes::ActiveRoutes;
use crate::bridge::routes::replies::OwnQueues;
use crate::bridge::routes::return_entry::ReturnEntry;
use crate::bridge::security_checks::SecurityChecker;
use crate::bridge::services::Services;
use crate::bridge::services::live::Reloadable;
use crate::bridge::services::peers::locator::Locator;
use crate::bridge::to_msmq::consuming::task::ConsumerFactory;
use crate::bridge::tracking::acks::Acknowledger;
use crate::bridge::tracking::queues::dead_letters::DeadLetters;
use crate::bridge::tracking::requests::Requests;
use crate::config::Acknowledge;
use crate::telemetry::Counters;

/// Supervises one task for each route, so that routes can be started and stopped individually. Cheap to clone.
#[derive(Clone)]
pub(crate) struct RouteSupervisor(Arc<Inner>);

struct Inner {
    dependencies: RouteDependencies,
    active_routes: Reloadable<ActiveRoutes>,
    state: Mutex<State>,
    lost: mpsc::UnboundedSender<&'static str>,
}

/// The dependencies of the route tasks.
pub(crate) struct RouteDependencies {
    pub(crate) services: Arc<Services>,
    pub(crate) checker: SecurityChecker,
    pub(crate) dead_letters: DeadLetters,
    pub(crate) reconnects: Reconnects,
    pub(crate) internal: QueueAdmin,
    pub(crate) acknowledger: Acknowledger,
    pub(crate) requests: Requests,
    pub(crate) consumers: ConsumerFactory,
    pub(crate) locator: Locator,
    pub(crate) queue_opener: QueueOpener,
    /// The delay before a pulling route tries again.
    pub(crate) retry_interval: Duration,
    /// Signals that sending must stop.
    pub(crate) drain: Stop,
    /// How long to wait for messages in flight when stopping.
    pub(crate) shutdown_timeout: Duration,
}

#[derive(Default)]
struct State {
    /// Set during shutdown; no new route starts then.
    is_closing: bool,
    running: Vec<RouteTask>,
    /// Routes that were signalled to stop and may not have finished.
    ending: Vec<RouteTask>,
    tasks: JoinSet<()>,
}

/// The handle of a route task that is running or stopping.
struct RouteTask {
    route: Route,
    stop: StopSwitch,
    ended: TaskResult,
}

/// A route, in either direction.
#[derive(Clone)]
enum Route {
    Out(Arc<RouteEntry>),
    In(Arc<ReturnEntry>),
}

/// The result of a route task: `None` while it runs, then whether it ended with nothing in flight.
type TaskResult = watch::Receiver<Option<bool>>;

/// The error returned when an operation is refused because the bridge is stopping.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the bridge is stopping")]
pub struct Stopping;

impl RouteSupervisor {
    /// Creates the supervisor with no routes running, and a receiver for the names of
    /// [lost](crate::bridge::Bridge::lost) tasks.
    pub(crate) fn new(
        dependencies: RouteDependencies,
        active_routes: Reloadable<ActiveRoutes>,
    ) -> (Self, mpsc::UnboundedReceiver<&'static str>) {
        let (lost, losses) = mpsc::unbounded_channel();
        (Self(Arc::new(Inner { dependencies, active_routes, state: Mutex::default(), lost })), losses)
    }

    /// Returns the current routes and connectors.
    pub(crate) fn active_routes(&self) -> Arc<ActiveRoutes> {
        self.0.active_routes.now()
    }

    /// Returns the lookup of local MSMQ queues that is used when translating messages from a broker.
    pub(crate) fn own_queues(&self) -> &Reloadable<OwnQueues> {
        &self.0.dependencies.consumers.parts.own_queues
    }

    pub(crate) fn counters(&self) -> &Arc<Counters> {
        &self.0.dependencies.services.counters
    }

    /// Switches to the routes in `next`, without waiting. Unchanged routes keep running, and the others stop
    /// gracefully. A new route starts once any predecessor with the same queue or name has ended.
    pub(crate) fn run(&self, next: ActiveRoutes) -> Result<(), Stopping> {
        let next = Arc::new(next);
        let mut state = self.0.state.lock();
        if state.is_closing {
            return Err(Stopping);
        }
        let before = self.0.active_routes.now();
        self.0.active_routes.replace(Arc::clone(&next));
        self.0.dependencies.consumers.set_routes(&next.return_routes);
        let wanted = next.routes();
        let State { running, ending, tasks, .. } = &mut *state;
        let RouteDependencies { services, reconnects, queue_opener, drain, .. } = &self.0.dependencies;
        queue_opener.accounts.forget_refusals();
        for route in next.routes.entries() {
            route.record_access_lists(&services.store, services.clock.unix_now());
        }
        let confirmed =
            next.routes.entries().iter().filter(|route| route.config.from.acknowledge == Acknowledge::Confirmed);
        services.store.reserve_memory(confirmed.count());
        reconnects.follow(next.statuses(), tasks, drain);
        ending.retain(|operation| operation.ended.borrow().is_none());
        let mut new: HashSet<_> = wanted.iter().map(Route::identity).collect();
        let stopped: Vec<_> = running.extract_if(.., |one| !new.remove(&one.route.identity())).collect();
        for operation in &stopped {
            operation.stop.stop();
        }
        let retired = before.connectors.iter().filter(|(name, connector)| {
            !next.connectors.get(*name).is_some_and(|current| Arc::ptr_eq(current, connector))
        });
        let retired: Vec<_> = retired.map(|(_, connector)| Arc::clone(connector)).collect();
        let left = stopped.iter().map(|one| (one.route.clone(), one.ended.clone())).collect();
        let has_stopped = !stopped.is_empty();
        ending.extend(stopped);
        if has_stopped || !retired.is_empty() {
            // A route stopped by an earlier reload may still wait for confirms on a connector that is retired now.
            let users = ending.iter().map(|one| one.ended.clone()).collect();
            tasks.spawn(self.clone().clean_up_stopped(left, retired, users));
        }
        for route in wanted.into_iter().filter(|route| new.contains(&route.identity())) {
            let before = ending.iter().filter(|one| one.route.is_before(&route)).map(|one| one.ended.clone()).collect();
            let operation = self.begin(route, &next, before, tasks);
            running.extend(operation);
        }
        while tasks.try_join_next().is_some() {}
        Ok(())
    }

    /// Spawns a route's task. Returns `None` only if its connector is missing, which validation rules out.
    fn begin(
        &self,
        route: Route,
        active_routes: &ActiveRoutes,
        before: Vec<TaskResult>,
        tasks: &mut JoinSet<()>,
    ) -> Option<RouteTask> {
        let (switch, stop) = StopSwitch::new();
        let connector = Arc::clone(active_routes.connectors.get(route.connector())?);
        let beginning = Arc::clone(&connector);
        let work: BoxFuture<'static, bool> = match &route {
            Route::Out(entry) => self.forward(entry, connector, stop.clone()),
            Route::In(entry) => {
                let intake = self.0.dependencies.consumers.task(entry, connector).run(stop.clone());
                Box::pin(async move {
                    intake.await;
                    true
                })
            }
        };
        let (states, name) = (self.0.dependencies.services.states.clone(), route.name().to_owned());
        let topology = route.topology();
        let key = match &route {
            Route::Out(entry) => Some(entry.config.to.routing_key.clone()),
            Route::In(_) => None,
        };
        let (tell, ended) = watch::channel(None);
        let end = TaskExitGuard { tell, stop: stop.clone(), lost: self.0.lost.clone(), part: route.part() };
        tasks.spawn(async move {
            let mut stop = stop;
            let is_stopped = tokio::select! {
                biased;
                () = stop.requested() => true,
                () = all(before) => false,
            };
            if !is_stopped {
                // Reset the state and failure count of any earlier route with this name.
                states.forget(&name);
                beginning.begin(&name);
                match key {
                    Some(key) if key.is_reply_to() => beginning.restrict_to_queues(&name),
                    Some(key) if let Some(example) = key.example() => beginning.restrict_addresses(&name, &example),
                    _ => {}
                }
                if topology.is_some_and(|queues| !beginning.declare(&name, queues)) {
                    tracing::warn!(
                        event = "declare_failed", route = %name, reason = "the connector can't create queues",
                        "cannot declare exchanges and queues; the route uses those that exist -> create them in the \
                         broker yourself"
                    );
                }
            }
            let is_clean = is_stopped || work.await;
            end.tell.send_replace(Some(is_clean));
        });
        Some(RouteTask { route, stop: switch, ended })
    }

    /// Runs a route's forwarder, and its puller if it has one.
    fn forward(&self, entry: &Arc<RouteEntry>, connector: Arc<dyn Connector>, stop: Stop) -> BoxFuture<'static, bool> {
        let RouteDependencies { services, locator, queue_opener, retry_interval, drain, shutdown_timeout, .. } =
            &self.0.dependencies;
        let puller = entry.config.from.pull.clone().map(|source| Puller {
            route: Arc::clone(entry),
            source,
            services: Arc::clone(services),
            locator: locator.clone(),
            opener: queue_opener.clone(),
            broker: connector.status(),
            retry_interval: *retry_interval,
            shutdown_timeout: *shutdown_timeout,
        });
        let ending =
            ForwarderShutdown { stop: stop.clone(), drain: drain.clone(), shutdown_timeout: *shutdown_timeout };
        let forwarding = self.forwarder(entry, connector).run(ending);
        match puller {
            Some(puller) => Box::pin(join(forwarding, puller.run(stop)).map(|(is_clean, ())| is_clean)),
            None => Box::pin(forwarding),
        }
    }

    fn forwarder(&self, entry: &Arc<RouteEntry>, connector: Arc<dyn Connector>) -> Forwarder {
        let RouteDependencies { services, checker, dead_letters, acknowledger, requests, .. } = &self.0.dependencies;
        let set_aside_handler = SetAsideHandler {
            route: Arc::clone(entry),
            services: Arc::clone(services),
            dead_letters: *dead_letters,
            acknowledger: acknowledger.clone(),
        };
        Forwarder {
            route: Arc::clone(entry),
            connector,
            services: Arc::clone(services),
            requests: requests.clone(),
            set_aside_handler,
            admission: LateAdmission {
                checker: checker.clone(),
                max_message: acknowledger.admission.max_message(),
                senders: Some(Arc::clone(&services.senders)),
            },
        }
    }

    /// Cleans up after the `stopped` routes have ended: warns about queues left without a route, and closes the
    /// `retired` connectors once all their `users` have ended.
    async fn clean_up_stopped(
        self,
        stopped: Vec<(Route, TaskResult)>,
        retired: Vec<Arc<dyn Connector>>,
        users: Vec<TaskResult>,
    ) {
        let RouteDependencies { services, internal, shutdown_timeout, .. } = &self.0.dependencies;
        let mut queues = Vec::new();
        let (routes, ends): (Vec<_>, Vec<_>) = stopped.into_iter().unzip();
        all(ends).await;
        for route in &routes {
            if let Route::Out(entry) = route {
                queues.push(entry.path());
            }
        }
        let current = self.0.active_routes.now().routes();
        for name in routes.iter().map(Route::name) {
            if !current.iter().any(|route| route.name() == name) {
                services.states.forget(name);
            }
        }
        internal.warn_of_orphaned_queues(|name| queues.iter().any(|queue| queue == name));
        if !retired.is_empty() {
            all(users).await;
            close_all(&retired, *shutdown_timeout).await;
        }
    }

    /// Stops consuming from brokers, and prevents new routes from starting.
    pub(crate) async fn stop_consumers(&self) {
        let ends = {
            let mut state = self.0.state.lock();
            state.is_closing = true;
            state.stop(|route| matches!(route, Route::In(_)))
        };
        all(ends).await;
    }

    /// Stops all routes, then all sending. Returns whether nothing is left in flight.
    pub(crate) async fn finish(&self, drain: &StopSwitch) -> bool {
        let ends = {
            let mut state = self.0.state.lock();
            state.is_closing = true;
            state.stop(|_| true)
        };
        // Not earlier: this aborts routes that wait for the disk, and no reader lock records what they leave in flight.
        drain.stop();
        let are_clean = join_all(ends.into_iter().map(ended)).await.into_iter().all(|is_clean| is_clean);
        are_clean && self.0.active_routes.now().routes.reader_locks().are_clean().await
    }

    /// Closes the connectors, once everything has ended.
    pub(crate) async fn close_connectors(&self) {
        let mut tasks = std::mem::take(&mut self.0.state.lock().tasks);
        while tasks.join_next().await.is_some() {}
        close_all(self.0.active_routes.now().connectors.values(), self.0.dependencies.shutdown_timeout).await;
    }

    /// Ends everything at once, as if the process were killed.
    pub(crate) fn abandon(&self) {
        let mut state = self.0.state.lock();
        state.is_closing = true;
        state.tasks.abort_all();
    }
}

impl State {
    /// Stops the selected routes and returns their results to wait for, including those of routes that are still
    /// stopping. Routes that have already ended are omitted: their queues' reader locks record what they left in
    /// flight.
    fn stop(&mut self, is_wanted: impl Fn(&Route) -> bool) -> Vec<TaskResult> {
        for operation in self.running.iter().filter(|one| is_wanted(&one.route)) {
            operation.stop.stop();
        }
        let ending = self.ending.iter().filter(|one| one.ended.borrow().is_none());
        let all = self.running.iter().chain(ending);
        all.filter(|one| is_wanted(&one.route)).map(|one| one.ended.clone()).collect()
    }
}

impl ActiveRoutes {
    fn routes(&self) -> Vec<Route> {
        let out = self.routes.entries().iter().cloned().map(Route::Out);
        out.chain(self.return_routes.iter().cloned().map(Route::In)).collect()
    }
}

impl Route {
    fn name(&self) -> &str {
        match self {
            Self::Out(entry) => &entry.config.name,
            Self::In(entry) => &entry.config.name,
        }
    }

    fn connector(&self) -> &str {
        match self {
            Self::Out(entry) => &entry.config.to.connector,
            Self::In(entry) => &entry.config.from.connector,
        }
    }

    /// Returns what the route declares in its broker; `None` without `declare = true`.
    fn topology(&self) -> Option<Vec<QueueDeclaration>> {
        match self {
            Self::Out(entry) => entry.config.declarations(),
            Self::In(entry) => entry.config.declarations(),
        }
    }

    const fn part(&self) -> &'static str {
        match self {
            Self::Out(_) => "forwarder",
            Self::In(_) => "intake",
        }
    }

    /// Returns the address of the entry, which identifies it across reloads.
    fn identity(&self) -> usize {
        match self {
            Self::Out(entry) => Arc::as_ptr(entry).addr(),
            Self::In(entry) => Arc::as_ptr(entry).addr(),
        }
    }

    /// Whether `other` must wait for this route to end, because it has the same source queue or name.
    fn is_before(&self, other: &Self) -> bool {
        let is_one_queue = match (self, other) {
            (Self::Out(one), Self::Out(other)) => one.queue == other.queue,
            (Self::In(one), Self::In(other)) => one.config.from.queue == other.config.from.queue,
            _ => false,
        };
        is_one_queue || self.name() == other.name()
    }
}

/// A guard that reports the end of a route task, even if the task panics.
struct TaskExitGuard {
    tell: watch::Sender<Option<bool>>,
    stop: Stop,
    lost: mpsc::UnboundedSender<&'static str>,
    part: &'static str,
}

impl Drop for TaskExitGuard {
    fn drop(&mut self) {
        self.tell.send_if_modified(|ended| ended.replace(ended.unwrap_or(false)).is_none());
        if !self.stop.is_requested() {
            // The receiver is gone if the bridge was dropped.
            let _ = self.lost.send(self.part);
        }
    }
}

async fn ended(mut operation: TaskResult) -> bool {
    // A task that ended without reporting a result counts as unclean.
    operation.wait_for(Option::is_some).await.ok().and_then(|ended| *ended).unwrap_or(false)
}

async fn all(operations: Vec<TaskResult>) {
    for operation in operations {
        ended(operation).await;
    }
}

/// Closes connectors concurrently, so that one that hangs does not delay the others.
async fn close_all(connectors: impl IntoIterator<Item = &Arc<dyn Connector>>, shutdown_timeout: Duration) {
    join_all(connectors.into_iter().map(|connector| close(connector, shutdown_timeout))).await;
}

async fn close(connector: &Arc<dyn Connector>, shutdown_timeout: Duration) {
    if tokio::time::timeout(shutdown_timeout, connector.close()).await.is_err() {
        tracing::warn!(event = "connector_not_closed", connector = %connector.name(), "the connector did not close within shutdown_timeout and was abandoned");
    }
}
