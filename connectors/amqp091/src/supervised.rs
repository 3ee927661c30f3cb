//! One supervised connection of a connector.
//!
//! Publishing and consuming use separate connections, so that a broker that blocks publishers does not block consumers:
//! lapin writes nothing to a blocked connection, not even acknowledgments.

use std::sync::Arc;

use connector_api::Status;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::channels::ChannelLimit;
use crate::connection::BrokerConnection;
use crate::pool_status::PoolStatus;
use crate::settings::{ConnectionPurpose, Settings};
use crate::supervisor::{CLOSE_LIMIT, SharedStatus, Supervisor};

/// The lifecycle state of a supervised connection.
enum Lifecycle {
    New,
    /// Dropping the guard stops the supervisor.
    Running(#[expect(dead_code, reason = "held for being dropped")] DropGuard),
    Closed,
}

pub(crate) struct SupervisedConnection {
    purpose: ConnectionPurpose,
    settings: Arc<Settings>,
    shared: Arc<SharedStatus>,
    lifecycle: Mutex<Lifecycle>,
}

impl SupervisedConnection {
    /// Creates the connection's state without connecting.
    pub(crate) fn new(
        purpose: ConnectionPurpose,
        settings: &Arc<Settings>,
        number: usize,
        pool: &Arc<PoolStatus>,
    ) -> Self {
        let shared = SharedStatus {
            status: watch::Sender::new(Status::Connecting { attempt: 0, fault: None }),
            link: watch::Sender::new(None),
            limit: Mutex::new(None),
            number,
            pool: Arc::clone(pool),
        };
        Self {
            purpose,
            settings: Arc::clone(settings),
            shared: Arc::new(shared),
            lifecycle: Mutex::new(Lifecycle::New),
        }
    }

    /// Starts the supervisor, unless it has already been started.
    pub(crate) fn start(&self) {
        let mut lifecycle = self.lifecycle.lock();
        if matches!(*lifecycle, Lifecycle::New) {
            let stop = CancellationToken::new();
            *lifecycle = Lifecycle::Running(stop.clone().drop_guard());
            let (settings, shared) = (Arc::clone(&self.settings), Arc::clone(&self.shared));
            tokio::spawn(Supervisor { purpose: self.purpose, settings, shared, stop }.run());
        }
    }

    /// Returns whether the connection is up and has no channel. One that has learned a channel limit is still needed.
    pub(crate) fn is_unused(&self) -> bool {
        self.shared.link.borrow().as_ref().is_some_and(|link| link.channels.is_empty() && !link.channels.is_limited())
    }

    /// Returns the current status without starting the connection.
    pub(crate) fn present_status(&self) -> Status {
        self.shared.status.borrow().clone()
    }

    /// Returns the channel limit if the broker closed the last connection over its very first channel.
    pub(crate) fn refusal(&self) -> Option<ChannelLimit> {
        self.shared.limit().clone().filter(|limit| limit.most == 0)
    }

    /// Waits until the connection is up and returns it. Never resolves after the final close.
    pub(crate) async fn link(&self) -> Arc<BrokerConnection> {
        let mut links = self.shared.link.subscribe();
        let link = links.wait_for(Option::is_some).await.ok().and_then(|link| link.clone());
        match link {
            Some(link) => link,
            // Unreachable, because `self` owns the sender.
            None => std::future::pending().await,
        }
    }

    /// Like [`link`](Self::link), but returns `None` when the next attempt to connect fails.
    pub(crate) async fn link_or_failure(&self) -> Option<Arc<BrokerConnection>> {
        let mut status = self.shared.status.subscribe();
        let failure = async {
            while status.changed().await.is_ok() && !matches!(*status.borrow(), Status::Connecting { attempt: 1.., .. })
            {
            }
        };
        tokio::select! {
            biased;
            link = self.link() => Some(link),
            () = failure => None,
        }
    }

    /// Starts closing the connection permanently.
    pub(crate) fn stop(&self) {
        let was = std::mem::replace(&mut *self.lifecycle.lock(), Lifecycle::Closed);
        if matches!(was, Lifecycle::New) {
            self.shared.set_status(Status::Closed);
        }
    }

    /// Waits until the connection is closed.
    pub(crate) async fn closed(&self) {
        let mut status = self.shared.status.subscribe();
        // The supervisor has its own timeout; this one applies if the runtime is too busy to run it.
        if timeout(CLOSE_LIMIT + CLOSE_LIMIT / 5, status.wait_for(|status| *status == Status::Closed)).await.is_err() {
            self.shared.set_status(Status::Closed);
        }
    }
}
