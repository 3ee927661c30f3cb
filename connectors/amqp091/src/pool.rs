//! The pool of a connector's connections for one purpose: publishing or consuming.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};
use std::time::Duration;

use connector_api::{Fault, FaultKind, Status, reconnect};
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::connection::{BrokerConnection, CHANNEL_RELEASE_DELAY};
use crate::error::OpenError;
use crate::pool_status::PoolStatus;
use crate::route_failures::RouteFailures;
use crate::settings::{ConnectionPurpose, Settings};
use crate::supervised::SupervisedConnection;

/// How long to wait for an additional connection before checking the earlier ones for a free channel again.
const EXTRA_CONNECTION_TIMEOUT: Duration = Duration::from_secs(5);

/// The most connections that isolated routes have for themselves. Further such routes use the shared ones.
const MAX_OWN_CONNECTIONS: usize = 32;
/// The numbers of those connections begin here.
const FIRST_OWN: usize = 1 << 16;

/// A pool of connections that grows when channels run out. Each outlet and inlet needs a channel, and RabbitMQ allows
/// 2,047 per connection by default.
///
/// A channel that the broker has refused is retried on the last connection: see [`ChannelLimiter`](crate::channels).
pub(crate) struct ConnectionPool {
    purpose: ConnectionPurpose,
    pub(crate) settings: Arc<Settings>,
    pub(crate) routes: Arc<RouteFailures>,
    status: Arc<PoolStatus>,
    state: Mutex<PoolState>,
    held_up: Mutex<HashMap<String, Fault>>,
}

struct PoolState {
    first: Arc<SupervisedConnection>,
    further: BTreeMap<usize, Arc<SupervisedConnection>>,
    next_own: usize,
    is_closed: bool,
}

/// A connection of one route. It is closed when this is dropped.
pub(crate) struct OwnConnection {
    supervised: Arc<SupervisedConnection>,
    pool: Weak<ConnectionPool>,
    number: usize,
}

impl Drop for OwnConnection {
    fn drop(&mut self) {
        self.supervised.stop();
        if let Some(pool) = self.pool.upgrade() {
            pool.state.lock().further.remove(&self.number);
        }
    }
}

impl ConnectionPool {
    /// Creates the pool without connecting.
    pub(crate) fn new(purpose: ConnectionPurpose, settings: &Arc<Settings>) -> Self {
        let status = Arc::new(PoolStatus::new());
        let first = Arc::new(SupervisedConnection::new(purpose, settings, 0, &status));
        Self {
            purpose,
            settings: Arc::clone(settings),
            routes: Arc::default(),
            status,
            state: Mutex::new(PoolState { first, further: BTreeMap::new(), next_own: FIRST_OWN, is_closed: false }),
            held_up: Mutex::default(),
        }
    }

    /// Starts the first connection, unless it has already been started.
    pub(crate) fn start(&self) {
        self.state.lock().first.start();
    }

    /// Starts the first connection like [`start`](Self::start) and subscribes to the [`PoolStatus`].
    pub(crate) fn status(&self) -> watch::Receiver<Status> {
        self.start();
        self.status.combined.subscribe()
    }

    /// Returns the current status without starting a connection.
    pub(crate) fn present_status(&self) -> Status {
        self.status.combined.borrow().clone()
    }

    /// Returns the reason why a route is waiting for a channel although the first connection is up.
    pub(crate) fn held_up(&self, route: &str) -> Option<Fault> {
        self.held_up.lock().get(route).cloned()
    }

    /// Opens a route's outlet or inlet by calling `open` on a connection, and retries until that succeeds.
    pub(crate) async fn open<T, F>(&self, route: &str, open: impl Fn(Arc<BrokerConnection>) -> F) -> T
    where
        F: Future<Output = Result<T, OpenError>>,
    {
        let _notice = WaitReasonGuard { pool: self, route };
        if let Some(pause) = self.routes.pause(route) {
            sleep(pause).await;
        }
        let (mut failures, mut number) = (0, 0);
        loop {
            let supervised = self.supervised(number);
            let refusal = supervised.refusal().map(|limit| limit.fault());
            let is_refused = refusal.is_some();
            if let Some(fault) = refusal {
                self.hold_up(route, fault);
            }
            let link = if number == 0 {
                supervised.link().await
            } else if let Ok(link) = timeout(EXTRA_CONNECTION_TIMEOUT, supervised.link()).await {
                link
            } else {
                if !is_refused {
                    self.hold_up(route, Self::no_further_connection(number, &supervised.present_status()));
                }
                number = 0;
                continue;
            };
            match open(Arc::clone(&link)).await {
                Ok(opened) => return opened,
                Err(OpenError::Full) => {
                    number += 1;
                    continue;
                }
                Err(OpenError::Limited) => {
                    number += 1;
                    // Give the routes that had a channel before time to reopen theirs.
                    sleep(CHANNEL_RELEASE_DELAY * 2).await;
                    continue;
                }
                Err(OpenError::Unanswered(fault)) => {
                    self.routes.on_unanswered(route, &link);
                    self.hold_up(route, fault);
                }
                Err(OpenError::Other(reason)) => self.log_retry(route, &reason),
            }
            (failures, number) = (failures + 1, 0);
            sleep(reconnect::delay(failures)).await;
        }
    }

    /// Opens a connection for one route, beginning with the node of `shared`. Returns `None` if the broker or the pool
    /// permits no further one.
    pub(crate) async fn own_connection(
        self: &Arc<Self>,
        route: &str,
        shared: &BrokerConnection,
    ) -> Option<(Arc<BrokerConnection>, OwnConnection)> {
        let node = self.settings.broker.uris.current().uris.iter().position(|uri| uri.to_string() == shared.peer);
        let own = {
            let mut state = self.state.lock();
            if state.further.range(FIRST_OWN..).count() >= MAX_OWN_CONNECTIONS {
                return None;
            }
            state.next_own += 1;
            let number = state.next_own;
            let supervised = self.add_supervised(&mut state, number, &format!("for route {route}"), node.unwrap_or(0));
            OwnConnection { supervised, pool: Arc::downgrade(self), number }
        };
        let link = timeout(EXTRA_CONNECTION_TIMEOUT, own.supervised.link_or_failure()).await.ok()??;
        Some((link, own))
    }

    /// Closes the further connections that have no channel, and on which none is being opened.
    pub(crate) fn close_unused(&self) {
        let mut state = self.state.lock();
        let unused =
            state.further.extract_if(.., |_, supervised| Arc::strong_count(supervised) == 1 && supervised.is_unused());
        unused.for_each(|(_, supervised)| supervised.stop());
    }

    /// Starts closing all connections permanently.
    pub(crate) fn stop(&self) {
        self.state.lock().is_closed = true;
        self.all().iter().for_each(|supervised| supervised.stop());
    }

    /// Waits until all connections are closed.
    pub(crate) async fn closed(&self) {
        let all = self.all();
        join_all(all.iter().map(|supervised| supervised.closed())).await;
    }

    /// Returns the connection with this zero-based index, creating it on first use.
    fn supervised(&self, number: usize) -> Arc<SupervisedConnection> {
        let mut state = self.state.lock();
        if let Some(supervised) = if number == 0 { Some(&state.first) } else { state.further.get(&number) } {
            return Arc::clone(supervised);
        }
        self.add_supervised(&mut state, number, &(number + 1).to_string(), self.settings.first_uri)
    }

    /// `suffix` ends the connection's name, so that operators can tell the connections apart.
    fn add_supervised(
        &self,
        state: &mut PoolState,
        number: usize,
        suffix: &str,
        first_uri: usize,
    ) -> Arc<SupervisedConnection> {
        let mut settings = Settings { first_uri, ..Settings::clone(&self.settings) };
        settings.broker.connection_name = format!("{} {suffix}", self.settings.broker.connection_name);
        let supervised = Arc::new(SupervisedConnection::new(self.purpose, &Arc::new(settings), number, &self.status));
        if !state.is_closed {
            supervised.start();
            state.further.insert(number, Arc::clone(&supervised));
        }
        supervised
    }

    /// Returns the fault to report when `full` connections have no free channel and the next one is not up.
    fn no_further_connection(full: usize, next: &Status) -> Fault {
        let cause = format!(
            "all channels of {full} connection(s) to the broker are in use, and an additional connection could not \
             be opened"
        );
        let Status::Connecting { fault: Some(fault), .. } = next else {
            return Fault::plain(FaultKind::Connection, cause);
        };
        fault.clone().within(&cause)
    }

    fn hold_up(&self, route: &str, fault: Fault) {
        let fault = self.settings.reporter.explain(fault);
        self.log_retry(route, &fault.reveal().reason);
        self.held_up.lock().insert(route.to_owned(), fault);
    }

    fn log_retry(&self, route: &str, reason: &str) {
        if self.purpose == ConnectionPurpose::Consuming {
            tracing::debug!(event = "inlet_retry", route, reason, "can't open a channel");
        } else {
            tracing::debug!(event = "outlet_retry", route, reason, "can't open a channel");
        }
    }

    fn all(&self) -> Vec<Arc<SupervisedConnection>> {
        let state = self.state.lock();
        std::iter::once(&state.first).chain(state.further.values()).cloned().collect()
    }
}

/// A guard that clears a route's wait reason when the route stops waiting, on success or cancellation.
struct WaitReasonGuard<'a> {
    pool: &'a ConnectionPool,
    route: &'a str,
}

impl Drop for WaitReasonGuard<'_> {
    fn drop(&mut self) {
        self.pool.held_up.lock().remove(self.route);
    }
}
