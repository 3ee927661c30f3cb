//! Test fixture: an in-process bridge whose configuration can be reloaded.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use connector_api::memory::MemoryBroker;
use connector_api::{Connector, Message};
use mqbridge::internals::bridge::{Bridge, BridgeParts, ReloadChanges, ReloadInput, RouteStatus};
use mqbridge::internals::config::{ActiveConfig, FileFingerprints, Problem};
use mqbridge::internals::store::Store;
use msmq::net::OutgoingSession;
use msmq::session::SendToken;
use test_support::wait::TIMEOUT;

use super::gate::{ConnectorGate, GatedConnector};
use crate::harness::setup::{Builder, Setup};
use crate::harness::{bridge, sender};

/// A setup whose connectors pass through a gate that the test controls.
pub(crate) struct ReloadRig {
    setup: Setup,
    pub(crate) system: MemoryBroker,
    pub(crate) gate: Arc<ConnectorGate>,
}

pub(crate) struct RunningBridge {
    pub(crate) bridge: Bridge,
    pub(crate) address: SocketAddr,
    in_force: ActiveConfig,
}

impl ReloadRig {
    pub(crate) fn new(process: &str) -> Self {
        let setup = Builder::in_process().settings(process).build();
        Self { system: setup.system.clone(), setup, gate: ConnectorGate::open() }
    }

    /// Writes the main file, with `process` added to `[queue_manager]` and `connectors` appended.
    pub(crate) fn process(&self, process: &str, connectors: &str) {
        Builder::in_process().settings(process).table(connectors).write_to(self.path());
    }

    pub(crate) fn path(&self) -> &Path {
        self.setup.path()
    }

    /// Writes a route from `private$\queue` to the exchange of the same name.
    pub(crate) fn route(&self, name: &str, queue: &str, from: &str, to: &str) {
        let connector = if to.contains("connector") { "" } else { "connector = \"memory\"" };
        let text = format!(
            "[from]\nqueue = 'private$\\{queue}'\n{from}\n[to]\nexchange = \"{queue}\"\nrouting_key = \"x\"\n{connector}\n{to}\n"
        );
        self.setup.write(&format!("routes/{name}.toml"), text);
    }

    pub(crate) fn remove(&self, name: &str) {
        std::fs::remove_file(self.path().join(format!("routes/{name}.toml"))).unwrap();
    }

    fn read(&self) -> ActiveConfig {
        let config = bridge::config(self.path());
        let contents = FileFingerprints::read(&config);
        ActiveConfig { config, contents }
    }

    fn connector(&self, name: &str) -> (String, Arc<dyn Connector>) {
        (name.to_owned(), Arc::new(GatedConnector { inner: self.system.connector(name), gate: Arc::clone(&self.gate) }))
    }

    pub(crate) async fn start(&self) -> RunningBridge {
        self.start_on(bridge::store(self.path()).await).await
    }

    /// Starts the bridge on a store that the test controls.
    pub(crate) async fn start_on(&self, store: Store) -> RunningBridge {
        let in_force = self.read();
        let connectors = in_force.config.connectors.keys().map(|name| self.connector(name)).collect();
        let parts = BridgeParts { connectors, ..bridge::parts(self.path(), &self.system, store) };
        let bridge::RunningBridge { bridge, address } = bridge::start(parts).await;
        RunningBridge { bridge, address, in_force }
    }

    /// Returns the ordinals of the messages that have arrived at an exchange.
    pub(crate) fn arrived(&self, exchange: &str) -> Vec<u32> {
        let arrived = self.system.arrived();
        arrived.iter().filter(|message| message.address.exchange == exchange).map(ordinal).collect()
    }
}

pub(crate) fn ordinal(message: &Message) -> u32 {
    message.message_id.rsplit_once('\\').unwrap().1.parse().unwrap()
}

impl RunningBridge {
    /// Reloads the configuration the way the daemon does.
    pub(crate) async fn reload(&mut self, setup: &ReloadRig) -> Result<ReloadChanges, Vec<Problem>> {
        let next = setup.read();
        let others = next.config.connectors.keys().filter(|name| self.in_force.must_reconnect(&next, name));
        let connectors: BTreeMap<_, _> = others.map(|name| setup.connector(name)).collect();
        let routes: BTreeSet<_> = self.in_force.other_routes(&next).into_iter().map(str::to_owned).collect();
        let reloader = self.bridge.reloader();
        let renewal = ReloadInput { config: &next.config, connectors, routes, directory: None };
        let plan = reloader.plan(renewal).await?;
        let changes = reloader.carry_out(plan).await.unwrap();
        self.in_force.take_over(next);
        Ok(changes)
    }

    pub(crate) fn route(&self, name: &str) -> Option<RouteStatus> {
        self.bridge
            .view()
            .status(mqbridge::internals::bridge::Audience::Operator)
            .routes
            .into_iter()
            .find(|route| route.name == name)
    }

    /// Returns the peer address and received message count of each open session.
    pub(crate) fn sessions(&self) -> Vec<(String, u64)> {
        let report = self.bridge.view().status(mqbridge::internals::bridge::Audience::Operator);
        report.sessions.into_iter().map(|session| (session.peer, session.received_messages)).collect()
    }
}

/// Sends messages with these ordinals, at most one window at a time, and waits until all are acknowledged.
pub(crate) async fn send(dialed: &mut OutgoingSession, queue: &str, ordinals: impl IntoIterator<Item = u32>) {
    let acknowledged = async |dialed: &mut OutgoingSession| {
        tokio::time::timeout(TIMEOUT, dialed.acknowledged()).await.expect("an acknowledgment").unwrap();
    };
    for ordinal in ordinals {
        let packet = sender::encoded(&sender::message(queue, ordinal));
        while dialed.window_left() == 0 {
            acknowledged(dialed).await;
        }
        dialed.send(SendToken(0), packet, true).unwrap();
    }
    while dialed.window_left() < 64 {
        acknowledged(dialed).await;
    }
}
