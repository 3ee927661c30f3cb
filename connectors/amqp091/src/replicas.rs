//! Finds a node that can serve a stream. RabbitMQ reads a stream only from a replica on the reader's own node.
//!
//! Readers have their own connections: RabbitMQ 3.10 closes the whole connection if its node has no replica, and the
//! consuming connection pauses while a route leaves its deliveries unread.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use connector_api::{Fault, FaultKind, InletError, StreamReader};
use futures_util::future::join_all;
use parking_lot::Mutex;

use crate::connection::BrokerConnection;
use crate::declarations::{Declarations, Usage};
use crate::error::{OpenError, is_failed_request, lacks_replica};
use crate::pool::ConnectionPool;
use crate::route_failures::RouteFailures;
use crate::settings::{ConnectionPurpose, Settings};
use crate::side_connections::SideConnections;
use crate::stream::{self, Opened, Start};

pub(crate) struct ReadingPools {
    settings: Arc<Settings>,
    side: Arc<SideConnections>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// By the index of the URI that each one tries first.
    pools: BTreeMap<usize, Arc<ConnectionPool>>,
    /// The pool that has last served each stream.
    by_stream: HashMap<String, usize>,
    is_closed: bool,
}

impl ReadingPools {
    pub(crate) fn new(settings: Arc<Settings>, side: Arc<SideConnections>) -> Self {
        Self { settings, side, state: Mutex::default() }
    }

    /// Tries each URI once, and waits while the broker is unreachable.
    pub(crate) async fn open(
        &self,
        route: &str,
        name: &str,
        start: Start,
        declarations: &Declarations,
    ) -> Result<Box<dyn StreamReader>, InletError> {
        let count = self.settings.broker.uris.current().uris.len();
        let first = self.state.lock().by_stream.get(name).copied().unwrap_or(0);
        let remedy = format!("run rabbitmq-streams add_replica {name:?} NODE");
        let mut refusing = Vec::new();
        for index in (first..first + count).map(|index| index % count) {
            let pool = &self.pool(index);
            let open = |link: Arc<BrokerConnection>| async move {
                declarations.declare(route, &link, Usage::Reading).await?;
                Ok((link.peer.clone(), self.open_on(link, &pool.routes, route, name, start).await?))
            };
            match pool.open(route, open).await {
                (peer, Err(error)) if lacks_replica(&error.to_string()) => refusing.push(peer),
                (_, opened) => {
                    self.state.lock().by_stream.insert(name.to_owned(), index);
                    for peer in refusing {
                        tracing::warn!(
                            event = "stream_without_replica",
                            route,
                            ledger = name,
                            peer,
                            remedy,
                            "a node of the broker has no running replica of the stream, so the bridge reads it on \
                             another -> {remedy}"
                        );
                    }
                    return opened;
                }
            }
        }
        let cause = "no node that the connector reaches has a running replica of the stream";
        let fault = Fault::new(FaultKind::Other, cause, format!("{remedy}, or add a node that has one to uris"));
        Err(InletError(fault))
    }

    /// An isolated route first reads on a side connection.
    async fn open_on(
        &self,
        link: Arc<BrokerConnection>,
        routes: &RouteFailures,
        route: &str,
        name: &str,
        start: Start,
    ) -> Opened<Box<dyn StreamReader>> {
        let reporter = &self.settings.reporter;
        if routes.is_isolated(route)
            && let Ok(side) = self.side.open(&link.peer, true).await
        {
            let tried = stream::open(Arc::clone(&side.link), reporter, route, name, Start::Last).await;
            side.close().await;
            if !matches!(tried, Ok(Ok(_))) {
                return tried;
            }
            routes.end_isolation(route);
        }
        let opened = stream::open(link, reporter, route, name, start).await;
        let has_closed_connection = match &opened {
            Ok(Err(refusal)) => lacks_replica(&refusal.to_string()),
            Err(OpenError::Other(reason)) => is_failed_request(reason),
            _ => false,
        };
        if has_closed_connection {
            routes.isolate(route);
        }
        opened
    }

    /// Closes all connections permanently.
    pub(crate) fn close(&self) -> impl Future<Output = ()> + use<> {
        let mut state = self.state.lock();
        state.is_closed = true;
        let pools: Vec<_> = state.pools.values().cloned().collect();
        for pool in &pools {
            pool.stop();
        }
        async move { _ = join_all(pools.iter().map(|pool| pool.closed())).await }
    }

    fn pool(&self, index: usize) -> Arc<ConnectionPool> {
        let mut state = self.state.lock();
        let settings = || Arc::new(Settings { first_uri: index, ..Settings::clone(&self.settings) });
        let new = || Arc::new(ConnectionPool::new(ConnectionPurpose::Reading, &settings()));
        let pool = Arc::clone(state.pools.entry(index).or_insert_with(new));
        if state.is_closed {
            pool.stop();
        } else {
            pool.start();
        }
        pool
    }
}
