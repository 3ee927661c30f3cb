//! Declares a route's topology before each of its outlets and inlets is opened, and again after an unroutable message.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use connector_api::{BurstSettlement, DeliveryError, Fault, FaultKind, Message, Outlet, QueueDeclaration, Settlement};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, TryFutureExt};
use parking_lot::Mutex;
use tokio::time::{Sleep, sleep, timeout};

use crate::connection::BrokerConnection;
use crate::error::{CONNECTION_LOST, OpenError};
use crate::settings::Settings;
use crate::side_connections::SideConnections;
use crate::topology::{CreationLocks, DeclareError, Declarer};

/// Timeout for all declarations of one route. A new quorum queue has to elect a leader first.
const DECLARE_TIMEOUT: Duration = Duration::from_secs(30);
/// For this long after a repair, unroutable messages are reported instead of retried: the route's binding exists but
/// does not match them.
const REPAIR_INTERVAL: Duration = Duration::from_secs(30);

/// The topologies of a connector's routes that have `declare = true`.
pub(crate) struct Declarations {
    settings: Arc<Settings>,
    routes: Mutex<HashMap<String, Arc<Topology>>>,
    side: Arc<SideConnections>,
    creating: CreationLocks,
}

/// What a route is about to do with its queues.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Usage {
    Publishing,
    Reading,
}

struct Topology {
    queues: Vec<QueueDeclaration>,
    problem: Mutex<Option<DeclareFailure>>,
    /// Set when a message was unroutable, so that the next outlet counts as a repair.
    needs_repair: AtomicBool,
    /// Whether the first queue is bound, and has the dead letters of its declaration.
    keeps_expired: AtomicBool,
}

#[derive(Clone, PartialEq, Eq)]
struct DeclareFailure {
    fault: Fault,
    stops_route: bool,
}

impl Declarations {
    pub(crate) fn new(settings: Arc<Settings>, side: Arc<SideConnections>) -> Self {
        Self { settings, routes: Mutex::default(), side, creating: CreationLocks::default() }
    }

    pub(crate) fn set(&self, route: &str, queues: Vec<QueueDeclaration>) {
        let topology = Topology {
            queues,
            problem: Mutex::default(),
            needs_repair: AtomicBool::default(),
            keeps_expired: AtomicBool::default(),
        };
        self.routes.lock().insert(route.to_owned(), Arc::new(topology));
    }

    pub(crate) fn forget(&self, route: &str) {
        self.routes.lock().remove(route);
    }

    pub(crate) fn keeps_expired(&self, route: &str) -> bool {
        self.of(route).is_some_and(|topology| topology.keeps_expired.load(Ordering::Relaxed))
    }

    /// Returns the declaration error that blocks the route, if any.
    pub(crate) fn held_up(&self, route: &str) -> Option<Fault> {
        let topology = self.of(route)?;
        let problem = topology.problem.lock().clone()?;
        problem.stops_route.then_some(problem.fault)
    }

    /// Creates the route's missing exchanges, queues and bindings on the node that `link` is connected to.
    pub(crate) async fn declare(&self, route: &str, link: &BrokerConnection, usage: Usage) -> Result<(), OpenError> {
        let Some(topology) = self.of(route) else { return Ok(()) };
        let outcome = self.attempt(route, &topology, link, usage).await;
        if link.lost.borrow().is_some() {
            // The connector reports this itself.
            return Err(OpenError::Other(CONNECTION_LOST.to_owned()));
        }
        let (reporter, stops_route) = (&self.settings.reporter, outcome.is_err());
        let problem = outcome
            .unwrap_or_else(Some)
            .map(|error| DeclareFailure { fault: reporter.explain(error.into()), stops_route });
        let previous = std::mem::replace(&mut *topology.problem.lock(), problem.clone());
        let Some(problem) = problem else { return Ok(()) };
        if previous.as_ref() != Some(&problem) {
            let words = problem.fault.reveal();
            let consequence = if stops_route { "the route waits" } else { "the route uses the bindings that exist" };
            tracing::warn!(event = "declare_failed", route, reason = words.reason, "{consequence}: {words}");
        }
        if stops_route { Err(OpenError::Other(problem.fault.reveal().reason.clone())) } else { Ok(()) }
    }

    /// Declares on a separate connection: a failed declaration can close the connection, and other routes share `link`.
    async fn attempt(
        &self,
        route: &str,
        topology: &Topology,
        link: &BrokerConnection,
        usage: Usage,
    ) -> Result<Option<DeclareError>, DeclareError> {
        let is_retry = self.held_up(route).is_some();
        let side = self.side.open(&link.peer, is_retry).await.map_err(|fault| {
            DeclareError::Connection(fault.within("cannot connect to declare the topology (declare = true)"))
        })?;
        let own = Arc::clone(&side.link);
        // Must outlive the connection: lapin cannot close a connection cleanly while a dropped channel is closing.
        let mut declarer = Declarer::new(&own.connection, route, &self.creating);
        let all = async {
            let mut first_refusal = None;
            for (index, queue) in topology.queues.iter().enumerate() {
                let refusal = declarer.declare(queue).await?;
                if index == 0 && usage == Usage::Publishing {
                    let keeps_expired = refusal.is_none() && declarer.has_dead_letters(queue).await?;
                    topology.keeps_expired.store(keeps_expired, Ordering::Relaxed);
                }
                first_refusal = first_refusal.or(refusal);
            }
            Ok(first_refusal)
        };
        let outcome = timeout(DECLARE_TIMEOUT, all).await.unwrap_or_else(|_| {
            let seconds = DECLARE_TIMEOUT.as_secs();
            let cause = format!("{} did not answer a declaration within {seconds} s", own.peer);
            Err(DeclareError::Connection(Fault::plain(FaultKind::Connection, cause)))
        });
        side.close().await;
        outcome
    }

    /// Wraps the outlet in a [`RepairingOutlet`] if the route declares its topology.
    pub(crate) fn guard(&self, route: &str, outlet: Box<dyn Outlet>) -> Box<dyn Outlet> {
        let Some(topology) = self.of(route) else { return outlet };
        let was_repaired = topology.needs_repair.swap(false, Ordering::Relaxed);
        let pause = was_repaired.then(|| Box::pin(sleep(REPAIR_INTERVAL)));
        Box::new(RepairingOutlet { outlet, topology, pause })
    }

    fn of(&self, route: &str) -> Option<Arc<Topology>> {
        self.routes.lock().get(route).cloned()
    }
}

/// An outlet that turns "unroutable" into a retry, so that the route reopens its outlet and declares its topology again
/// before it drops a message or sets it aside. Needed because deleting a queue closes no channel; messages are just
/// returned.
struct RepairingOutlet {
    outlet: Box<dyn Outlet>,
    topology: Arc<Topology>,
    pause: Option<Pin<Box<Sleep>>>,
}

impl Outlet for RepairingOutlet {
    fn deliver(&mut self, burst: Vec<Message>) -> BoxFuture<'_, Vec<Settlement>> {
        self.pause.take_if(|pause| pause.now_or_never().is_some());
        let settlements = self.outlet.deliver(burst);
        if self.pause.is_some() {
            return settlements;
        }
        let topology = &self.topology;
        let repairing = move |settlement: Settlement| {
            let topology = Arc::clone(topology);
            settlement.map_err(move |error| topology.repair_after(error)).boxed()
        };
        settlements.map(move |settlements| settlements.into_iter().map(repairing).collect()).boxed()
    }

    fn deliver_burst(&mut self, burst: Vec<Message>) -> BoxFuture<'_, BurstSettlement> {
        self.pause.take_if(|pause| pause.now_or_never().is_some());
        let settlement = self.outlet.deliver_burst(burst);
        if self.pause.is_some() {
            return settlement;
        }
        let topology = Arc::clone(&self.topology);
        let repairing = move |outcomes: Vec<Result<(), DeliveryError>>| {
            outcomes.into_iter().map(|outcome| outcome.map_err(|error| topology.repair_after(error))).collect()
        };
        settlement.map(|settlement| settlement.map(repairing).boxed()).boxed()
    }
}

impl Topology {
    fn repair_after(&self, error: DeliveryError) -> DeliveryError {
        let DeliveryError::Unroutable(_) = error else { return error };
        self.needs_repair.store(true, Ordering::Relaxed);
        DeliveryError::Retry(
            error.fault().edit(|it| it.reason.push_str("; the route declares its queue and binding again")),
        )
    }
}
