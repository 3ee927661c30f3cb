//! Assembles, starts, reloads and stops a bridge.

pub(super) mod backlog;
pub(super) mod reload;
mod start;
pub(super) mod supervisor;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use connector_api::Connector;
use msmq::net::{Clock, ListenError, SessionLimits, StopSwitch};
use msmq::wire::Guid;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use self::reload::Reloader;
use self::supervisor::{RouteSupervisor, Stopping};
use crate::bridge::encryption::decryptor::BodyDecryptor;
use crate::bridge::encryption::protector::{Credentials, MessageProtector};
use crate::bridge::operator::status::BridgeView;
use crate::bridge::routes::RouteTableError;
use crate::bridge::services::peers::connections::Connections;
use crate::bridge::to_msmq::sending::SenderTasks;
use crate::bridge::tracking::acks::received::AckReceiver;
use crate::bridge::tracking::ids::rollback::RollbackGuard;
use crate::config::Config;
use crate::directory::{Directory, Unavailable};
use crate::security::Keyring;
use crate::store::{Store, StoreError};

/// The configuration and dependencies that a bridge is started with.
pub struct BridgeParts {
    /// The configuration.
    pub config: Config,
    /// The GUID of this queue manager.
    pub guid: Guid,
    /// The durable queues.
    pub store: Store,
    /// The broker connectors, by name.
    pub connectors: BTreeMap<String, Arc<dyn Connector>>,
    /// The connection limits.
    pub session_limits: SessionLimits,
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
    decryptor: BodyDecryptor,
    protector: MessageProtector,
}

impl KeySlots {
    /// Decrypts with `keyring` and signs with `credentials` from now on. Cached session keys that came from a removed
    /// private key are no longer used.
    pub fn replace(&self, keyring: Keyring, credentials: Option<Credentials>) {
        self.decryptor.replace(keyring);
        self.protector.replace(credentials);
    }
}

/// A running bridge. Dropping it aborts everything, as if the process were killed.
pub struct Bridge {
    view: Arc<BridgeView>,
    keys: KeySlots,
    /// Closes the ports and inbound sessions.
    close: StopSwitch,
    /// Stops sending messages.
    drain: StopSwitch,
    /// Closes outbound sessions.
    hang_up: StopSwitch,
    net: JoinSet<()>,
    operations: RouteSupervisor,
    reloader: Reloader,
    /// Reports route tasks that ended unexpectedly.
    losses: mpsc::UnboundedReceiver<&'static str>,
    outbound: OutboundTasks,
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
    /// Returns a handle for replacing the private keys.
    pub fn keys(&self) -> KeySlots {
        self.keys.clone()
    }

    /// Returns a handle for reloading routes and connectors.
    pub fn reloader(&self) -> Reloader {
        self.reloader.clone()
    }

    /// Returns a handle for status and queue administration.
    pub fn view(&self) -> Arc<BridgeView> {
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
        self.operations.stop_consumers().await;
        self.close.stop();
        while self.net.join_next().await.is_some() {}
        let clean = self.operations.finish(&self.drain).await;
        self.outbound.senders.finished().await;
        self.hang_up.stop();
        self.outbound.connections.pool.finished().await;
        self.outbound.ack_receiver.finish(self.outbound.timeout).await;
        while self.background.join_next().await.is_some() {}
        self.operations.close_connectors().await;
        self.rollback.write_watermark(true).await;
        self.view.store().close(clean).await?;
        tracing::info!(event = "stopped", clean, "stopped");
        Ok(())
    }
}

impl Drop for Bridge {
    fn drop(&mut self) {
        self.operations.abandon();
    }
}

/// The tasks that send to other machines. They hold references to themselves, so they are aborted on drop.
struct OutboundTasks {
    senders: SenderTasks,
    connections: Arc<Connections>,
    ack_receiver: Arc<AckReceiver>,
    /// How long received acknowledgments may take to be stored at shutdown.
    timeout: Duration,
}

impl Drop for OutboundTasks {
    fn drop(&mut self) {
        self.senders.abandon();
        self.ack_receiver.abandon();
        self.connections.pool.abandon();
    }
}
