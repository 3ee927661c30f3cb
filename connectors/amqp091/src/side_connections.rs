//! Short-lived connections for requests over which the broker may close the connection, or which it may never answer.

use std::sync::Arc;
use std::time::Duration;

use connector_api::Fault;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;

use crate::connection::BrokerConnection;
use crate::settings::{CONNECT_TIMEOUT, PROBE_CLOSE_LIMIT, Settings};

/// The number of routes that have a turn at once.
const TURNS: usize = 4;
/// A route that takes longer keeps its connection, but passes its turn on.
const TURN: Duration = Duration::from_secs(1);

pub(crate) struct SideConnections {
    settings: Arc<Settings>,
    first_attempts: Arc<Semaphore>,
    /// Routes that have failed take turns among themselves.
    retries: Arc<Semaphore>,
}

pub(crate) struct SideConnection {
    pub(crate) link: Arc<BrokerConnection>,
    /// Dropped to end the turn.
    _turn: oneshot::Sender<()>,
}

impl SideConnections {
    pub(crate) fn new(settings: Arc<Settings>) -> Self {
        Self { settings, first_attempts: Arc::new(Semaphore::new(TURNS)), retries: Arc::new(Semaphore::new(TURNS)) }
    }

    /// Connects to the node `peer`. `is_retry` is whether the route's last attempt has failed.
    pub(crate) async fn open(&self, peer: &str, is_retry: bool) -> Result<SideConnection, Fault> {
        let permit = Arc::clone(if is_retry { &self.retries } else { &self.first_attempts }).acquire_owned().await;
        let (turn, ended) = oneshot::channel();
        tokio::spawn(async move { drop((timeout(TURN, ended).await, permit)) });
        let link = BrokerConnection::open_beside(peer, &self.settings, CONNECT_TIMEOUT).await?;
        Ok(SideConnection { link: Arc::new(link), _turn: turn })
    }
}

impl SideConnection {
    pub(crate) async fn close(self) {
        self.link.close(PROBE_CLOSE_LIMIT).await;
    }
}
