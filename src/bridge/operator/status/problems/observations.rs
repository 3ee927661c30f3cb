//! Collects what is wrong with a bridge. It runs all the time, so it reads the disk only for the details of a
//! problem, and copies nothing that is healthy.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::IpAddr;
use std::time::Duration;

use connector_api::{Fault, FaultKind, Status};
use msmq::Moment;
use msmq::net::TurnedAway;
use msmq::wire::Guid;

use super::Audience;
use super::conflicts::{self, Conflicts};
use super::stalls::Stalls;
use crate::bridge::operator::queue_admin::{FailureGroup, QueueKind};
use crate::bridge::operator::status::BridgeView;
use crate::bridge::operator::status::brokers::BrokerReview;
use crate::bridge::operator::status::report::{DirectoryStatus, QueueStatus};
use crate::bridge::operator::status::route_health::{Obstacle, RouteHealth};
use crate::bridge::routes::active_routes::ActiveRoutes;
use crate::bridge::routes::return_entry::routes_to;
use crate::bridge::services::queue_names::FAILED;
use crate::bridge::tracking::queues::outgoing::stall::Stall;
use crate::bridge::tracking::queues::outgoing::status::{OutgoingStatus, Silence, TroubledQueue};
use crate::config::{Acknowledge, Destination};
use crate::store::{Store, StoreError, VolumeSpace};
use crate::telemetry::refusal_causes::RefusalGroup;
use crate::telemetry::wait::{Awaited, STALL_THRESHOLD};
use crate::telemetry::{LostState, ReloadFailure};

#[derive(Debug, Default)]
pub(super) struct Observations {
    pub(super) now: Moment,
    pub(super) audience: Audience,
    /// The names of the peers in `refusals` and `turned_away`.
    pub(super) names: HashMap<(Guid, IpAddr), String>,
    pub(super) is_damaged: bool,
    pub(super) lost_state: Option<LostState>,
    pub(super) store: Option<StoreFault>,
    /// How many refused messages found no room, and how long ago the last one.
    pub(super) discarded: Option<(u64, Duration)>,
    /// Other reasons why the process is not ready.
    pub(super) process: Vec<String>,
    /// The connectors that are not up.
    pub(super) connectors: Vec<ConnectorFault>,
    /// What the management APIs have shown, by connector.
    pub(super) reviews: BTreeMap<String, BrokerReview>,
    pub(super) routes: Vec<RouteFault>,
    pub(super) destinations: Vec<DestinationFault>,
    /// With the routes that send there.
    pub(super) silences: Vec<(Silence, Vec<String>)>,
    /// Why undeliverable messages can't leave their outgoing queues.
    pub(super) stranded_by: Option<StoreError>,
    pub(super) stalls: Stalls,
    /// Why a takeover waits, by route, if that is more than a missing acknowledgment.
    pub(super) takeovers: BTreeMap<String, String>,
    pub(super) conflicts: Conflicts,
    /// Why the directory is unreachable.
    pub(super) directory: Option<Fault>,
    pub(super) reload: Option<ReloadFailure>,
    pub(super) refusals: Vec<RefusalGroup>,
    /// The queues that have messages. Outgoing ones may be left out.
    pub(super) queues: Vec<QueueStatus>,
    /// The commands that replay those queues and former destinations, by queue.
    pub(super) replay: BTreeMap<String, String>,
    /// The commands that replay the failed messages of one route, for the running routes that have refused some.
    pub(super) route_replay: BTreeMap<String, String>,
    /// The routes and reasons of the failed messages that `refusals` lacks, by queue.
    pub(super) kept_causes: BTreeMap<String, Vec<FailureGroup>>,
    pub(super) turned_away: Vec<TurnedAway>,
}

impl Observations {
    /// Returns a peer's address, behind its name if it has one.
    pub(super) fn peer(&self, machine: Guid, address: IpAddr) -> String {
        self.names.get(&(machine, address)).map_or_else(|| address.to_string(), |name| format!("{name} at {address}"))
    }
}

#[derive(Debug)]
pub(super) enum StoreFault {
    Missing(String),
    Hung,
    VolumeFull { free: u64 },
    Unwritable,
}

#[derive(Debug)]
pub(super) struct ConnectorFault {
    pub(super) name: String,
    pub(super) is_blocked: bool,
    /// `None` until the first attempt has failed.
    pub(super) fault: Option<Fault>,
}

#[derive(Debug)]
pub(super) struct RouteFault {
    pub(super) route: String,
    pub(super) connector: String,
    pub(super) is_required: bool,
    /// The queue of a route from MSMQ.
    pub(super) queue: Option<String>,
    /// The destination of a route to MSMQ.
    pub(super) destination: Option<String>,
    pub(super) waiting: WaitingPlace,
    pub(super) obstacle: Obstacle,
    pub(super) fault: Fault,
}

/// Where the messages of a stopped route wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WaitingPlace {
    Bridge,
    /// In the bridge, whose queue is full, and so on Windows too.
    BridgeAndWindows,
    Windows,
    Broker,
}

/// A destination that is failing or stalled.
#[derive(Debug)]
pub(super) struct DestinationFault {
    pub(super) queue: OutgoingStatus,
    /// `None` if it is stalled without a failure.
    pub(super) fault: Option<Fault>,
    pub(super) stall: Option<Stall>,
    /// Whether the route that sent there now has another destination.
    pub(super) is_former: bool,
    /// The routes that send there.
    pub(super) routes: Vec<String>,
    /// Whether it is a sender's queue for order and final acknowledgments.
    pub(super) is_order_queue: bool,
}

impl BridgeView {
    pub(super) fn observe(&self, audience: Audience) -> Observations {
        let (active, now) = (self.active_routes.now(), self.clock.now());
        let mut reload = self.services.counters.reload_failure();
        // An error can quote the configuration.
        reload.iter_mut().filter(|_| audience == Audience::Anyone).for_each(|failure| failure.reason.clear());
        let routes = self.route_faults(&active);
        let (destinations, held): (Vec<_>, Vec<_>) = self.destination_faults(&active).into_iter().partition(|fault| {
            fault.queue.reason.is_some() || fault.stall.is_some_and(|stall| stall.on_destination >= STALL_THRESHOLD)
        });
        let stopped =
            routes.iter().map(|fault| &fault.route).chain(destinations.iter().flat_map(|fault| &fault.routes));
        let (stopped, disk_works) = (stopped.map(String::as_str).collect::<HashSet<_>>(), self.services.disk.works());
        let is_explained = |route: &str| !disk_works || stopped.contains(route);
        let mut stalls = self.stalls(&active, is_explained, now);
        let held = held.into_iter().filter(|fault| fault.stall.is_some_and(|stall| stall.on_destination.is_zero()));
        for route in held.flat_map(|fault| fault.routes).filter(|route| !is_explained(route)) {
            if !stalls.values().flatten().any(|stalled| *stalled == route) {
                stalls.entry(Awaited::Ledger).or_default().push(route);
            }
        }
        let queues = self.occupied_queues();
        let former = destinations.iter().filter(|fault| fault.is_former).map(|fault| &fault.queue.queue);
        let replayable = queues.iter().map(|queue| &queue.name).chain(former);
        let replay = replayable.map(|queue| (queue.clone(), self.replay_command(queue))).collect();
        let refusals = self.open_refusals();
        let seen = Observations {
            now,
            audience,
            is_damaged: self.store.is_damaged(),
            lost_state: self.services.counters.lost_state().filter(|lost| !disk_works || lost.file.exists()),
            store: self.store_fault(),
            discarded: self.services.balances.overflow(),
            // Ports that are closed for want of a broker are a symptom.
            process: self.ports.now().closed.iter().filter(|_| !active.is_cut_off()).cloned().collect(),
            connectors: connector_faults(&active),
            reviews: self.reviews.all().clone(),
            routes,
            destinations,
            silences: self.silences(&active),
            stranded_by: self.internal.outgoing.stranded_by(),
            stalls,
            takeovers: takeover_reasons(&active, audience),
            conflicts: conflicts::observe(&active, now),
            directory: self
                .directory
                .as_ref()
                .and_then(|it| unreachable(&DirectoryStatus::new(it.condition(), now), it.advice())),
            reload,
            route_replay: refusals.iter().filter_map(|group| self.route_replay(&group.route, &active)).collect(),
            refusals,
            replay,
            queues,
            ..Observations::default()
        };
        let seen = Observations { kept_causes: self.kept_causes(&seen), turned_away: self.turned_away(&seen), ..seen };
        Observations { names: self.peer_names(&seen), ..seen }
    }

    fn peer_names(&self, seen: &Observations) -> HashMap<(Guid, IpAddr), String> {
        let refused =
            seen.refusals.iter().filter_map(|group| group.sender).map(|it| (it.queue_manager, it.address.ip()));
        let peers = refused.chain(seen.turned_away.iter().map(|peer| (peer.machine, peer.address)));
        peers.filter_map(|peer| Some((peer, self.services.senders.name_of(peer.0, Some(peer.1))?))).collect()
    }

    fn route_replay(&self, route: &str, active: &ActiveRoutes) -> Option<(String, String)> {
        let is_running =
            active.routes.by_name(route).is_some() || active.return_routes.iter().any(|it| it.config.name == route);
        is_running.then(|| (route.to_owned(), self.services.replay.of(Some(route), FAILED)))
    }

    fn store_fault(&self) -> Option<StoreFault> {
        if self.services.disk.is_hung() {
            return Some(StoreFault::Hung);
        }
        if let Err(error) = self.store.look_for_file() {
            return Some(StoreFault::Missing(error.to_string()));
        }
        let condition = self.store.condition();
        // The store asks for twice the size of a message.
        let largest = 2 * u64::from(self.internal.admission.max_message());
        match condition.volume {
            Some(VolumeSpace { free, reserve, .. }) if free < reserve + largest => {
                Some(StoreFault::VolumeFull { free })
            }
            _ => (!condition.is_writable).then_some(StoreFault::Unwritable),
        }
    }

    fn route_faults(&self, active: &ActiveRoutes) -> Vec<RouteFault> {
        let mut faults = Vec::new();
        for entry in active.routes.entries() {
            let config = &entry.config;
            faults.extend(causes(self.health_of(active, entry)).map(|(obstacle, fault)| {
                let is_pulling = matches!(obstacle, Obstacle::Pulling | Obstacle::Opening);
                let waiting = if is_pulling || config.from.acknowledge == Acknowledge::Confirmed {
                    WaitingPlace::Windows
                } else if entry.is_holding_senders(&self.services) {
                    WaitingPlace::BridgeAndWindows
                } else {
                    WaitingPlace::Bridge
                };
                RouteFault {
                    route: config.name.clone(),
                    connector: config.to.connector.clone(),
                    is_required: config.required,
                    queue: Some(entry.queue_name.clone()),
                    destination: None,
                    waiting,
                    obstacle,
                    fault,
                }
            }));
        }
        for entry in &active.return_routes {
            let config = &entry.config;
            faults.extend(causes(self.health_of_return(active, entry)).map(|(obstacle, fault)| {
                let destination = Some(match &config.to.queue {
                    Destination::Fixed(name) => name.to_string(),
                    Destination::ReplyTo => String::new(),
                });
                RouteFault {
                    route: config.name.clone(),
                    connector: config.from.connector.clone(),
                    is_required: config.required,
                    queue: None,
                    destination,
                    waiting: WaitingPlace::Broker,
                    obstacle,
                    fault,
                }
            }));
        }
        faults
    }

    fn destination_faults(&self, active: &ActiveRoutes) -> Vec<DestinationFault> {
        let troubled = self.internal.outgoing.troubled(self.clock.unix_now(), STALL_THRESHOLD);
        if troubled.is_empty() {
            return Vec::new();
        }
        let mut by_destination = BTreeMap::<_, Vec<_>>::new();
        for config in active.return_routes.iter().map(|route| &route.config) {
            if let Destination::Fixed(name) = &config.to.queue {
                by_destination.entry(name.to_string().to_lowercase()).or_default().push(config.name.clone());
            }
        }
        let with_routes = |TroubledQueue { status: queue, fault, stall, is_order_queue }| {
            let routes = by_destination.get(&queue.destination.to_lowercase()).cloned().unwrap_or_default();
            let is_order_queue = is_order_queue && routes.is_empty();
            DestinationFault { queue, fault, stall, is_former: false, routes, is_order_queue }
        };
        let mut faults: Vec<_> = troubled.into_iter().map(with_routes).collect();
        let unnamed: Vec<_> = faults.iter_mut().filter(|it| it.routes.is_empty() && !it.is_order_queue).collect();
        let names = unnamed.iter().map(|fault| fault.queue.queue.clone());
        let reads = names.map(|name| move |store: &Store| first_route(store, &name)).collect();
        let with_fixed_destination: HashSet<_> = by_destination.values().flatten().collect();
        // This only refines the report. A store that can't be read is a problem of its own.
        for (fault, sender) in unnamed.into_iter().zip(self.store.read_all_for_report(reads)) {
            fault.is_former = sender.as_ref().is_some_and(|route| with_fixed_destination.contains(route));
            // A `{reply_to}` route has no fixed destination.
            fault.routes.extend(sender.filter(|_| !fault.is_former));
        }
        faults
    }

    fn silences(&self, active: &ActiveRoutes) -> Vec<(Silence, Vec<String>)> {
        let with_routes = |silence: Silence| {
            let routes = routes_to(active.return_routes.iter().map(|route| &route.config), &silence.destination);
            (silence, routes.into_iter().map(|route| route.name.clone()).collect())
        };
        self.internal.outgoing.silences().into_iter().map(with_routes).collect()
    }

    fn occupied_queues(&self) -> Vec<QueueStatus> {
        let status = |(name, queue): (String, _)| {
            let kind = Some(QueueKind::of(&name, &self.internal.admission)).filter(|it| *it != QueueKind::Outgoing)?;
            let (depth, kind) = (self.store.depth(queue), kind.word().to_owned());
            Some(QueueStatus { name, kind, messages: depth.messages, bytes: depth.bytes, oldest_age_s: None })
        };
        self.store.occupied_queues().into_iter().filter_map(status).collect()
    }
}

/// Returns the route of the first message in an outgoing queue.
fn first_route(store: &Store, queue: &str) -> Option<String> {
    let mut reader = store.reader(store.find(queue)?);
    reader.skip_frames();
    let route = reader.next_routed(1, 1).ok()?.pop()?.route;
    route.or_else(|| store.former_route_of(queue).ok()?).filter(|route| !route.is_empty())
}

/// Leaves out a route's failure if its connector or a missing channel already explains it.
fn causes(health: RouteHealth) -> impl Iterator<Item = (Obstacle, Fault)> {
    let obstacles = health.obstacles.into_iter().enumerate();
    obstacles.filter(|(index, (obstacle, _))| *index == 0 || *obstacle != Obstacle::Forwarding).map(|(_, cause)| cause)
}

fn takeover_reasons(active: &ActiveRoutes, audience: Audience) -> BTreeMap<String, String> {
    // The reason can quote a message.
    let routes = active.return_routes.iter().filter(|_| audience == Audience::Operator);
    routes.filter_map(|route| Some((route.config.name.clone(), route.sharing.view().takeover.clone()?.1?))).collect()
}

fn connector_faults(active: &ActiveRoutes) -> Vec<ConnectorFault> {
    let fault = |name: &String| {
        let connections = [active.outlet(name), active.inlet(name)].into_iter().flatten();
        let down = connections.filter(|status| !matches!(status, Status::Up { .. }));
        // Of two connections, the one that knows why it is down.
        let status = down.min_by_key(|down| down.fault().is_none())?;
        let (is_blocked, fault) = (matches!(status, Status::Blocked { .. }), active.fault_of(name, &status));
        Some(ConnectorFault { name: name.clone(), is_blocked, fault })
    };
    active.connectors.keys().filter_map(fault).collect()
}

/// `advice` has the cause and the remedy, if the directory knows them.
pub(super) fn unreachable(directory: &DirectoryStatus, advice: Option<(String, String)>) -> Option<Fault> {
    let reason = directory.reason.as_ref().filter(|_| directory.state == "unreachable")?;
    let remedy = "check the domain controllers, and the servers in [directory]";
    let (cause, remedy) = advice.unwrap_or_else(|| ("the directory is unreachable".to_owned(), remedy.to_owned()));
    Some(Fault::new(FaultKind::Other, cause, remedy).because(reason))
}
