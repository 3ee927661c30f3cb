//! Assembles, starts, reloads and stops a bridge.

pub(super) mod operations;
pub(super) mod reload;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use connector_api::Connector;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use self::operations::{Operations, Stopping, Works};
use self::reload::{Refit, reply_addresses};
use crate::bridge::acks::AcknowledgerCell;
use crate::bridge::acks::ordered::OrderAcks;
use crate::bridge::amqp_out::overdue::write_overdue;
use crate::bridge::deliveries::Deliveries;
use crate::bridge::encryption::opener::Opener;
use crate::bridge::encryption::sealer::{Credentials, Sealer};
use crate::bridge::ids::rollback::RollbackGuard;
use crate::bridge::msmq_in::examination::Examiner;
use crate::bridge::msmq_in::ingress::Desk;
use crate::bridge::msmq_in::ports::{Ports, Service};
use crate::bridge::msmq_out::{Outgoing, OutgoingParts};
use crate::bridge::peers::locator::Locator;
use crate::bridge::peers::return_addresses::ReturnAddresses;
use crate::bridge::queues::dead_letters::DeadLetters;
use crate::bridge::queues::system::Keepsakes;
use crate::bridge::routes::admission::{ACKS, Admission};
use crate::bridge::routes::registered::OwnObjects;
use crate::bridge::routes::replies::OwnQueues;
use crate::bridge::routes::return_entry::ReturnEntry;
use crate::bridge::routes::roster::Roster;
use crate::bridge::routes::{Foundation, RouteTable, RouteTableError, listed_access};
use crate::bridge::services::Ground;
use crate::bridge::services::cpu_pool::Processors;
use crate::bridge::services::live::Live;
use crate::bridge::services::route_state::StateBoard;
use crate::bridge::status::reconnects::Reconnects;
use crate::bridge::status::{View, ViewParts, summary};
use crate::config::own_names::OwnNames;
use crate::config::{Config, Options, QueueManagerConfig};
use crate::directory::{Directory, Unavailable};
use crate::mqqb::session::SessionSettings;
use crate::mqqb::wire::{DirectName, FormatName, Guid, MAX_PACKET_SIZE, Ping, Protocol, QueuePath};
use crate::net::{
    Clock, Lanes, LanesParts, LinkSettings, ListenError, Places, Reception, RetrySchedule, Sessions, Stop, StopSwitch,
};
use crate::security::{CacheLimits, KeyCache, Keyring, SendKeyCache};
use crate::store::{Store, StoreError};
use crate::telemetry::Counters;

/// The configuration and dependencies that a bridge is started with.
pub struct Parts {
    /// The configuration.
    pub config: Config,
    /// The GUID of this queue manager.
    pub guid: Guid,
    /// The durable queues.
    pub store: Store,
    /// The broker connectors, by name.
    pub connectors: BTreeMap<String, Arc<dyn Connector>>,
    /// The connection limits.
    pub places: Places,
    /// The private keys that decrypt message bodies.
    pub keyring: Keyring,
    /// The certificate and key for signing; required if any route signs.
    pub credentials: Option<Credentials>,
    /// The directory of users, machines and queues, if one is configured.
    pub directory: Option<Arc<dyn Directory>>,
    /// The source of time.
    pub clock: Clock,
    /// Returns a random number from 0 to 1, used as jitter for retries.
    pub chance: fn() -> f64,
}

/// A handle for replacing the private keys of a running bridge. Cheap to clone.
#[derive(Clone, Debug)]
pub struct KeySlots {
    opener: Opener,
    sealer: Sealer,
}

impl KeySlots {
    /// Decrypts with `keyring` and signs with `credentials` from now on. Cached session keys that came from a removed
    /// private key are no longer used.
    pub fn replace(&self, keyring: Keyring, credentials: Option<Credentials>) {
        self.opener.replace(keyring);
        self.sealer.replace(credentials);
    }
}

/// A running bridge. Dropping it aborts everything, as if the process were killed.
pub struct Bridge {
    view: Arc<View>,
    keys: KeySlots,
    /// Closes the ports and inbound sessions.
    close: StopSwitch,
    /// Stops sending messages.
    drain: StopSwitch,
    /// Closes outbound sessions.
    hang_up: StopSwitch,
    net: JoinSet<()>,
    operations: Operations,
    refit: Refit,
    /// Reports route tasks that ended unexpectedly.
    losses: mpsc::UnboundedReceiver<&'static str>,
    outgoing: Outgoing,
    rollback: RollbackGuard,
    /// Background tasks, such as log summaries and order acknowledgments.
    background: JoinSet<()>,
}

/// Why a bridge can't start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A port can't be opened.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// The routes contradict each other.
    #[error(transparent)]
    Routes(#[from] RouteTableError),
    /// The store failed, for example while creating a queue.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A route signs messages, but no certificate was provided.
    #[error("route {0}: there is no certificate to sign with")]
    NoCertificate(String),
    /// The directory is unavailable, so the access lists cannot be resolved.
    #[error(transparent)]
    Directory(#[from] Unavailable),
    /// A route names a connector that does not exist.
    #[error("route {route}: there is no connector {connector}")]
    NoConnector {
        /// The route name.
        route: String,
        /// The name of the missing connector.
        connector: String,
    },
    /// The bridge was stopped while it was starting.
    #[error(transparent)]
    Stopping(#[from] Stopping),
}

impl StartError {
    /// Converts the first of several route errors.
    fn first(errors: Vec<RouteTableError>) -> Self {
        errors.into_iter().next().map_or(Self::Stopping(Stopping), Self::Routes)
    }
}

impl Bridge {
    /// Calls [`Self::start_with`] with the default options.
    pub async fn start(parts: Parts) -> Result<Self, StartError> {
        Self::start_with(parts, &Options::default()).await
    }

    /// Opens the ports and starts the routes. `parts.config` and `options` come from [`crate::config::Settings::split`].
    pub async fn start_with(parts: Parts, options: &Options) -> Result<Self, StartError> {
        let Parts { config, guid, store, connectors, places, keyring, credentials, directory, clock, chance } = parts;
        let manager = &config.queue_manager;
        look_for_connectors(&config, &connectors)?;
        let listed = listed_access(&config.routes, options, &manager.name, directory.as_deref()).await?;
        let opener = opener(&config, keyring, clock);
        let (counters, switches) = (Arc::<Counters>::default(), Switches::new());
        let examiner = Examiner::new(directory.clone(), opener.processors(), clock, Arc::clone(&counters));
        let return_addresses = ReturnAddresses::load(&store)?;
        let locator = Locator::new(directory.clone(), return_addresses.clone()).with_addresses(options);
        let sealer = sealer(&config, guid, credentials, &locator, &opener, clock)?;
        let foundation = foundation(&config, guid, &store, (&opener, &sealer), &locator).await;
        let own_queues = Live::new(OwnQueues::with_foreign(&manager.name, &config.routes, &options.foreign));
        let routes =
            RouteTable::build_with(config.routes, options, &foundation, &listed, &RouteTable::default(), |_| false);
        let routes = Live::new(routes.map_err(StartError::first)?);
        let (rollback, rollback_task) = RollbackGuard::start(guid, &store, clock, switches.hang_up.1.clone()).await?;
        let dead_letters = DeadLetters::open(&store, config.store.dead_letter_quota)?;
        let keepsakes = Keepsakes::open(&store, clock, dead_letters, config.store.journal_quota)?;
        let (ports, sessions) = (Ports::open(manager)?, Sessions::new(places));
        let admission = Arc::new(admission(manager, guid, &routes));
        let keys = KeySlots { opener: opener.clone(), sealer: sealer.clone() };
        let ground = Arc::new(Ground {
            store,
            clock,
            chance,
            order_acks: OrderAcks::new(clock, Arc::clone(&counters)),
            counters,
            states: StateBoard::default(),
            reconnects: Reconnects::default(),
            dead_letters,
            sealer,
            processors: opener.processors(),
            return_addresses,
        });

        let acknowledger = AcknowledgerCell::default();
        let reception: Arc<dyn Reception> =
            Arc::new(Desk::new(Arc::clone(&ground), Arc::clone(&admission), Arc::clone(&acknowledger), examiner));
        let (deliveries, ledger_task) = Deliveries::load(&ground.store, clock, switches.drain.1.clone()).await?;
        let outgoing = Outgoing::open(OutgoingParts {
            admission: Arc::clone(&admission),
            store: ground.store.clone(),
            locator: locator.clone(),
            lanes: lanes(manager, clock, &reception, &sessions, &switches.hang_up.1, guid),
            clock,
            keepsakes,
            lives: rollback.lives(),
            deliveries: deliveries.clone(),
            acknowledger: Arc::clone(&acknowledger),
            counters: Arc::clone(&ground.counters),
            drain: switches.drain.1.clone(),
            patience: manager.shutdown_timeout,
        });
        let _ =
            acknowledger.set(ground.acknowledger(&admission, &outgoing, &rollback.ordinals, manager.insecure_nacks));
        outgoing.start();

        let stop = &switches.close.1;
        let internal = ground.internal(&admission, &outgoing, &acknowledger, &deliveries, config.store, stop);
        let roster = Live::<Roster>::default();
        let view = Arc::new(View::new(ViewParts {
            name: manager.name.clone(),
            guid,
            ports: ports.state(),
            roster: roster.clone(),
            internal: internal.clone(),
            sessions: sessions.clone(),
            ground: &ground,
            opener,
            directory: directory.clone(),
        }));
        internal.drop_forsaken().await;
        internal.warn_of_forsaken(|_| true);
        let objects = OwnObjects::of(directory, &routes, &manager.name, guid, clock);
        let mut background = background(&ground, &acknowledger, objects, &routes, &view, &switches.drain.1);
        background.spawn(ledger_task);
        background.spawn(rollback_task);
        let works = Works {
            ground,
            opener: keys.opener.clone(),
            internal,
            acknowledger,
            outgoing: outgoing.clone(),
            ordinals: rollback.ordinals.clone(),
            deliveries,
            acks: acks_queue(&manager.name),
            own_queues,
            drain: switches.drain.1.clone(),
            patience: manager.shutdown_timeout,
        };
        let (operations, losses) = Operations::new(works, roster.clone());
        let return_routes =
            config.return_routes.into_iter().map(|route| Arc::new(ReturnEntry::new(route, options, &[])));
        operations.run(Roster::new(routes.now(), return_routes.collect(), connectors))?;
        let net =
            ports.serve(Service { clock, settings: link_settings(manager, guid), reception, sessions }, roster, stop);
        let (name, shared) = (manager.name.clone(), operations.clone());
        let refit = Refit::new(reload::Inner { name, foundation, locator, operations: shared, routes, admission });
        let Switches { close: (close, _), drain: (drain, _), hang_up: (hang_up, _) } = switches;
        Ok(Self { view, keys, close, drain, hang_up, net, operations, refit, losses, outgoing, rollback, background })
    }

    /// Returns a handle for replacing the private keys.
    pub fn keys(&self) -> KeySlots {
        self.keys.clone()
    }

    /// Returns a handle for reloading routes and connectors.
    pub fn refit(&self) -> Refit {
        self.refit.clone()
    }

    /// Returns a handle for status and queue administration.
    pub fn view(&self) -> Arc<View> {
        Arc::clone(&self.view)
    }

    /// Waits for a task of the bridge to end unexpectedly, which indicates a bug, and returns its name. The caller
    /// should then exit, because the bridge would appear alive without forwarding. Cancel safe.
    pub async fn lost(&mut self) -> &'static str {
        tokio::select! {
            Some(_) = self.net.join_next() => "listener",
            Some(part) = self.losses.recv() => part,
            Some(_) = self.background.join_next() => "background work",
            else => std::future::pending().await,
        }
    }

    /// Stops gracefully: closes the ports and sessions, waits for outstanding confirms, then closes the connectors and
    /// the store. Draining to brokers, draining to machines and closing the connectors may each take the configured
    /// shutdown timeout; a stuck disk delays the rest.
    pub async fn stop(mut self) -> Result<(), StoreError> {
        tracing::info!(event = "stopping", "no longer accepting messages; waiting for those in flight");
        // Before the ports close: order acknowledgments may arrive through them.
        self.operations.stop_intakes().await;
        self.close.stop();
        while self.net.join_next().await.is_some() {}
        let clean = self.operations.finish(&self.drain).await;
        self.outgoing.finished().await;
        self.hang_up.stop();
        self.outgoing.hung_up().await;
        while self.background.join_next().await.is_some() {}
        self.operations.close_connectors().await;
        self.rollback.write_watermark(true).await;
        self.view.store().close(clean).await?;
        tracing::info!(event = "stopped", clean, "stopped");
        Ok(())
    }
}

pub(super) fn admission(manager: &QueueManagerConfig, own: Guid, routes: &Live<RouteTable>) -> Admission {
    let names = OwnNames::new(&manager.name, manager.accept_as.iter().map(String::as_str));
    Admission::new(own, names, routes.clone(), manager.max_message, manager.clock_skew)
}

pub(super) async fn foundation(
    config: &Config,
    own: Guid,
    store: &Store,
    (opener, sealer): (&Opener, &Sealer),
    locator: &Locator,
) -> Foundation {
    Foundation {
        own,
        clock_skew: config.queue_manager.clock_skew,
        store: store.clone(),
        replies: Live::new(reply_addresses(&config.return_routes, locator).await),
        opener: opener.clone(),
        sealer: sealer.clone(),
    }
}

/// Checks that the connector of every route exists.
fn look_for_connectors(config: &Config, connectors: &BTreeMap<String, Arc<dyn Connector>>) -> Result<(), StartError> {
    let routes = config.routes.iter().map(|route| (&route.name, &route.to.connector));
    let return_routes = config.return_routes.iter().map(|route| (&route.name, &route.from.connector));
    match routes.chain(return_routes).find(|(_, connector)| !connectors.contains_key(*connector)) {
        Some((route, connector)) => Err(StartError::NoConnector { route: route.clone(), connector: connector.clone() }),
        None => Ok(()),
    }
}

/// `WindowSize` (MS-MQQB 3.1.3.2).
pub(super) const SESSION_WINDOW: u16 = 64;
/// `SymmetricKeyShortLifetime` (MS-MQQB 3.1.1.3): how long a session key generated by the bridge is used to encrypt.
const SEND_KEY_LIFETIME: Duration = Duration::from_mins(10);
/// The `AckWaitTimeout` that applies until the peer announces its own.
const ACK_TIMEOUT: Duration = Duration::from_secs(20);

/// Aborts all tasks, including the senders of outgoing queues and their sessions.
impl Drop for Bridge {
    fn drop(&mut self) {
        self.operations.abandon();
        self.outgoing.abandon();
    }
}

/// The stop signals, in the order in which they are triggered.
struct Switches {
    close: (StopSwitch, Stop),
    drain: (StopSwitch, Stop),
    hang_up: (StopSwitch, Stop),
}

impl Switches {
    fn new() -> Self {
        Self { close: StopSwitch::new(), drain: StopSwitch::new(), hang_up: StopSwitch::new() }
    }
}

fn lanes(
    manager: &QueueManagerConfig,
    clock: Clock,
    reception: &Arc<dyn Reception>,
    sessions: &Sessions,
    hanging_up: &Stop,
    own: Guid,
) -> Lanes {
    Lanes::new(LanesParts {
        clock,
        settings: link_settings(manager, own),
        reception: Arc::clone(reception),
        sessions: sessions.clone(),
        schedule: RetrySchedule {
            first: manager.retry_interval,
            longest: manager.retry_interval_max,
            connect: manager.connect_timeout,
        },
        // Peers choose where acknowledgments go, so cap outbound sessions to leave capacity for inbound ones.
        most: (sessions.places().open / 8).max(32),
        ping_port: manager.ping_first.then_some(Ping::PORT),
        stop: hanging_up.clone(),
    })
}

fn link_settings(manager: &QueueManagerConfig, own: Guid) -> LinkSettings {
    LinkSettings {
        session: SessionSettings {
            local: own,
            window: SESSION_WINDOW,
            ack_timeout: ACK_TIMEOUT,
            initialization_timeout: manager.handshake_timeout,
            cleanup_timeout: manager.idle_timeout,
        },
        max_packet: MAX_PACKET_SIZE,
        slow_sender_timeout: manager.slow_sender_timeout,
    }
}

/// Spawns the background tasks.
fn background(
    ground: &Ground,
    acknowledger: &AcknowledgerCell,
    objects: Option<OwnObjects>,
    routes: &Live<RouteTable>,
    view: &Arc<View>,
    drain: &Stop,
) -> JoinSet<()> {
    let mut background = JoinSet::new();
    background.spawn(Arc::clone(view).keep(drain.clone()));
    background.spawn(ground.order_acks.clone().run(ground.store.clone(), Arc::clone(acknowledger), drain.clone()));
    background.spawn(write_overdue(ground.store.clone(), routes.clone(), ground.clock, drain.clone()));
    background.spawn(summary::run(Arc::clone(view), drain.clone()));
    if let Some(objects) = objects {
        background.spawn(objects.run(drain.clone()));
    }
    background
}

pub(super) fn opener(config: &Config, keyring: Keyring, clock: Clock) -> Opener {
    let cache = KeyCache::new(CacheLimits {
        machines: config.key_cache.machines,
        keys_per_machine: config.key_cache.keys_per_machine,
        lifetime: config.key_cache.lifetime,
    });
    Opener::new(keyring, cache, Processors::all_but_one(), clock)
}

fn sealer(
    config: &Config,
    own: Guid,
    credentials: Option<Credentials>,
    locator: &Locator,
    opener: &Opener,
    clock: Clock,
) -> Result<Sealer, StartError> {
    if credentials.is_none()
        && let Some(route) = config.return_routes.iter().find(|route| route.signs())
    {
        return Err(StartError::NoCertificate(route.name.clone()));
    }
    let keys = SendKeyCache::new(config.key_cache.machines, config.key_cache.lifetime.min(SEND_KEY_LIFETIME));
    Ok(Sealer::new(own, credentials, locator.clone(), keys, opener.processors(), clock))
}

/// Returns the queue that receives acknowledgments for messages sent by this bridge.
fn acks_queue(name: &str) -> FormatName {
    let queue = QueuePath::Private { name: ACKS.to_owned(), suffix: None };
    FormatName::Direct(DirectName { protocol: Protocol::Os, address: name.to_owned(), queue })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use futures_util::FutureExt;

    use super::*;
    use crate::store::StoreOptions;

    /// Separate pools could together occupy the CPU core that is meant to stay free.
    #[tokio::test]
    async fn opening_and_sealing_share_one_pool_of_processors() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("mqbridge.toml");
        std::fs::write(&file, "[queue_manager]\nname = \"bridge01\"\nstate_dir = \"state\"\n").unwrap();
        let config = crate::config::load(&file, |_| None).unwrap();
        let options = StoreOptions { quota: 1 << 20, history_lifetime: Duration::from_mins(1), history_rows: 1 };
        let store = Store::open(&folder.path().join("store.redb"), options).unwrap();
        let locator = Locator::new(None, ReturnAddresses::load(&store).unwrap());
        let clock = Clock::start();
        let opener = opener(&config, Keyring::default(), clock);
        let sealer = sealer(&config, Guid::NULL, None, &locator, &opener, clock).unwrap();

        let opening = opener.processors().stop().await;
        assert!(sealer.blocking(|_| ()).now_or_never().is_none());
        drop(opening);
        assert_eq!(sealer.blocking(|_| ()).await, Some(()));
    }
}
