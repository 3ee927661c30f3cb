//! The shared state of one direction of a connector: the current broker, the connection status, and which routes are
//! failing or blocked.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Once};

use connector_api::{BrokerUri, Credentials, Fault, FaultKind, Reporter, SharedCredentials, Status, reconnect};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task;
use tokio::time::{Duration, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::Settings;
use crate::address::AddressLimit;
use crate::connection::Connection;
use crate::error::{BrokerError, FORCED};

const REMOVED: &str = "the broker was removed from the configured URIs";
/// A connection that the broker closes sooner than this was not closed for being idle.
const LEAST_IDLE: Duration = Duration::from_secs(1);

pub(crate) struct Direction {
    /// The settings with the initial URIs and password; `credentials` has the current ones.
    pub(crate) settings: Arc<Settings>,
    credentials: Arc<SharedCredentials>,
    pub(crate) reporter: Arc<Reporter>,
    /// Cancelled when the connector is closed or dropped.
    pub(crate) stop: CancellationToken,
    /// All tasks of the connector, which `close` waits for.
    pub(crate) tasks: TaskTracker,
    purpose: &'static str,
    started: Once,
    status: watch::Sender<Status>,
    state: Mutex<DirectionState>,
}

#[derive(Default)]
struct DirectionState {
    /// The broker that was last connected.
    uri: Option<BrokerUri>,
    /// The number of consecutive failures and the last reason, by route.
    failures: HashMap<String, (u32, String)>,
    /// By route; see [`Connector::restrict_addresses`](connector_api::Connector::restrict_addresses).
    address_limits: HashMap<String, AddressLimit>,
    /// The route of each outlet, and why the broker's flow control is blocking it.
    outlets: BTreeMap<task::Id, (String, Option<Fault>)>,
    /// Whether the monitoring connection has no session window. It sends nothing, so no single queue can be the cause.
    is_window_closed: bool,
}

impl Direction {
    pub(crate) fn new(
        purpose: &'static str,
        settings: &Arc<Settings>,
        credentials: &Arc<SharedCredentials>,
        reporter: &Arc<Reporter>,
        stop: &CancellationToken,
        tasks: &TaskTracker,
    ) -> Arc<Self> {
        let status = watch::Sender::new(Status::Connecting { attempt: 0, fault: None });
        Arc::new(Self {
            settings: Arc::clone(settings),
            credentials: Arc::clone(credentials),
            reporter: Arc::clone(reporter),
            stop: stop.clone(),
            tasks: tasks.clone(),
            purpose,
            started: Once::new(),
            status,
            state: Mutex::default(),
        })
    }

    pub(crate) fn start(self: &Arc<Self>) -> watch::Receiver<Status> {
        self.started.call_once(|| drop(self.tasks.spawn(Arc::clone(self).run())));
        self.status.subscribe()
    }

    /// Opens a connection for a route, to the broker that was last connected or else to another. A broker can keep the
    /// monitoring connection and accept no new ones.
    pub(crate) async fn connect(&self, route: &str) -> Result<Connection, BrokerError> {
        let last = self.state.lock().uri.clone().ok_or_else(|| BrokerError::new("no broker has been reached yet"))?;
        let error = match self.open_another(&last, route).await {
            // A refused login is not repeated elsewhere, because brokers may lock the account.
            Err(error) if error.fault.kind() != FaultKind::Login => error,
            outcome => return outcome,
        };
        let credentials = self.credentials.current();
        for uri in credentials.uris.iter().filter(|uri| credentials.uri_for(&last) != Some(uri)) {
            if let Ok(connection) = self.open_another(uri, route).await {
                self.state.lock().uri = Some(uri.clone());
                return Ok(connection);
            }
        }
        Err(error)
    }

    /// Opens an additional connection to a broker. The password may have been rotated since the first one, so a failure
    /// reloads the credentials.
    async fn open_another(&self, broker: &BrokerUri, purpose: &str) -> Result<Connection, BrokerError> {
        let credentials = self.credentials.current();
        let uri = credentials.uri_for(broker).ok_or_else(|| BrokerError::new(REMOVED))?;
        let fault = match self.open(uri, &credentials, purpose).await {
            Ok(connection) => return Ok(connection),
            Err(fault) => fault,
        };
        Err(match self.credentials.reload().await {
            Ok(()) => fault,
            Err(why) => why.added_to(fault.fault).into(),
        })
    }

    async fn open(&self, uri: &BrokerUri, credentials: &Credentials, purpose: &str) -> Result<Connection, BrokerError> {
        Connection::open(uri, &self.settings.with_credentials(credentials), purpose).await
    }

    pub(crate) async fn pause(&self, route: &str) {
        let failures = self.state.lock().failures.get(route).map(|(count, _)| *count);
        if let Some(failures) = failures {
            sleep(reconnect::delay(failures)).await;
        }
    }

    /// Records a failure of the route. Returns whether the reason differs from the previous one.
    pub(crate) fn failed(&self, route: &str, reason: &str) -> bool {
        let mut state = self.state.lock();
        let (count, last) = state.failures.entry(route.to_owned()).or_default();
        *count = count.saturating_add(1);
        std::mem::replace(last, reason.to_owned()) != reason
    }

    pub(crate) fn reset_backoff(&self, route: &str) {
        self.state.lock().failures.remove(route);
    }

    pub(crate) fn set_address_limit(&self, route: &str, limit: Option<AddressLimit>) {
        let limits = &mut self.state.lock().address_limits;
        match limit {
            Some(limit) => limits.insert(route.to_owned(), limit),
            None => limits.remove(route),
        };
    }

    pub(crate) fn address_limit(&self, route: &str) -> Option<AddressLimit> {
        self.state.lock().address_limits.get(route).cloned()
    }

    pub(crate) fn held_up(&self, route: &str) -> Option<Fault> {
        let state = self.state.lock();
        let hold = state.outlets.values().filter(|(name, _)| name == route).find_map(|(_, hold)| hold.clone())?;
        Some(self.reporter.explain(hold))
    }

    /// Records whether the calling task's outlet is blocked.
    pub(crate) fn note_outlet(&self, route: &str, hold: Option<Fault>) {
        self.state.lock().outlets.insert(task::id(), (route.to_owned(), hold));
        self.show_holds();
    }

    pub(crate) fn forget_outlet(&self) {
        self.state.lock().outlets.remove(&task::id());
        self.show_holds();
    }

    fn show_holds(&self) {
        let state = self.state.lock();
        let concerns_all = state.is_window_closed || state.outlets.values().all(|(_, hold)| hold.is_some());
        let hold = state.outlets.values().find_map(|(_, hold)| hold.as_ref()).filter(|_| concerns_all);
        self.status.send_if_modified(|status| {
            *status = match (&*status, hold) {
                (Status::Up { peer }, Some(hold)) => {
                    let fault = self.reporter.explain(hold.clone());
                    self.reporter.blocked(self.purpose, peer, &fault);
                    Status::Blocked { peer: peer.clone(), fault }
                }
                (Status::Blocked { peer, .. }, None) => {
                    self.reporter.unblocked(self.purpose, peer);
                    Status::Up { peer: peer.clone() }
                }
                _ => return false,
            };
            true
        });
    }

    pub(crate) fn show(&self, next: Status) {
        self.status.send_if_modified(|status| {
            let changes = *status != Status::Closed && *status != next;
            if changes {
                *status = next;
            }
            changes
        });
    }

    async fn run(self: Arc<Self>) {
        let mut connection = None;
        tokio::select! {
            biased;
            () = self.stop.cancelled() => {}
            () = self.keep(&mut connection) => {}
        }
        if let Some(connection) = &mut connection {
            connection.close().await;
        }
        self.show(Status::Closed);
        self.reporter.closed(self.purpose);
    }

    async fn keep(&self, slot: &mut Option<Connection>) {
        let (purpose, mut failures) = (self.purpose, 0);
        loop {
            let open = |uri, credentials: Arc<Credentials>| async move {
                self.open(&uri, &credentials, purpose).await.map(|opened| (uri, opened)).map_err(|error| error.fault)
            };
            let (uri, opened) = self.reporter.connect(purpose, &mut failures, open, |status| self.show(status)).await;
            let peer = uri.to_string();
            self.state.lock().uri = Some(uri.clone());
            self.reporter.up(purpose, &peer, Some(opened.dialect.kind.name()));
            self.show(Status::Up { peer: peer.clone() });
            let mut watching = Box::pin(async {
                tokio::select! {
                    fault = self.watch(slot.insert(opened), &uri) => fault,
                    () = self.credentials.removed(&uri) => BrokerError::new(REMOVED),
                }
            });
            failures = failures.saturating_add(1);
            let error = if let Ok(error) = timeout(reconnect::STEADY, &mut watching).await {
                error
            } else {
                failures = 0;
                (&mut watching).await
            };
            drop(watching);
            *slot = None;
            // This connection carries no messages.
            let fault = self.reporter.explain(error.fault.without_content());
            self.reporter.down(purpose, &peer, &fault);
            self.show(Status::Connecting { attempt: 0, fault: Some(fault) });
        }
    }

    /// Monitors the connection until the broker is lost. Service Bus closes a connection without links after a minute,
    /// and one without a token sooner. That is not an outage, so the connection is reopened silently.
    async fn watch(&self, connection: &mut Connection, uri: &BrokerUri) -> BrokerError {
        loop {
            if let Ok(fault) = timeout(LEAST_IDLE, self.end_of(connection)).await {
                return fault;
            }
            let fault = self.end_of(connection).await;
            if fault.condition != FORCED && !connection.uses_tokens() {
                return fault;
            }
            let Ok(next) = self.open_another(uri, self.purpose).await else { return fault };
            *connection = next;
        }
    }

    async fn end_of(&self, connection: &mut Connection) -> BrokerError {
        loop {
            self.state.lock().is_window_closed = connection.session.window == 0;
            self.show_holds();
            if let Err(fault) = connection.next().await {
                return fault;
            }
        }
    }
}
