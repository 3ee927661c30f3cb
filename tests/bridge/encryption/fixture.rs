//! Test fixture: a bridge between an in-memory broker and one fake MSMQ machine whose key is in the directory.

use std::fmt::Write;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use connector_api::memory::MemoryBroker;
use connector_api::{Address, IncomingMessage, Message};
use mqbridge::internals::bridge::{Bridge, BridgeParts, Credentials};
use mqbridge::internals::security::Certificate;
use msmq::wire::{Guid, UserMessage};
use test_support::machine::FakeQueueManager;

use super::until;
use crate::harness::bridge::{self, RunningBridge};
use crate::harness::flaky_directory::FlakyDirectory;
use crate::harness::setup::{Builder, Setup};
use crate::harness::vectors::{key, keyring};

pub(crate) const QUEUE: &str = "a0c5c6a0-3c1e-4b53-9f4e-2f3c0d6f1b7a";

pub(crate) struct KeyedBridge {
    setup: Setup,
    pub(crate) system: MemoryBroker,
    pub(crate) machine: FakeQueueManager,
    pub(crate) directory: FlakyDirectory,
    pub(crate) credentials: Credentials,
    pub(crate) bridge: Bridge,
    pub(crate) address: SocketAddr,
}

/// Directory entry that gives the machine a key for every provider.
pub(crate) const ALL_KEYS: &str = "key_files = [\"win-a.pem\"]";

impl KeyedBridge {
    /// Starts a bridge with one route and the given machine keys. The machine starts offline.
    pub(crate) async fn start(route: &str, keys: &str) -> Self {
        test_support::thread_log::install();
        let process = "retry_interval = \"100ms\"\n[directory]\nkind = \"file\"\npath = \"directory.toml\"";
        let setup = Builder::in_process().settings(process).route("route", route).build();
        setup.write("win-a.pem", key("qm-other-1024").public().to_pem().unwrap());
        setup.write("short.pem", key("qm-local-512").public().to_pem().unwrap());
        let machine = FakeQueueManager::new("win-a");
        write_directory(&setup, &machine, keys);
        let directory = FlakyDirectory::open(&setup.path().join("directory.toml"));
        let own = key("qm-local-2048");
        let certificate = Certificate::internal(&own, "bridge01", "bridge01", 0, 365, &mut rand::rng()).unwrap();
        let credentials = Credentials { key: own, certificate };
        let RunningBridge { bridge, address } = start(&setup, &directory, &credentials).await;
        Self { system: setup.system.clone(), setup, machine, directory, credentials, bridge, address }
    }

    /// Replaces the machine's keys in the directory and reloads it.
    pub(crate) fn give_keys(&self, keys: &str) {
        write_directory(&self.setup, &self.machine, keys);
        self.directory.reload();
    }

    pub(crate) fn own() -> Guid {
        Guid::from_random([1; 16])
    }

    pub(crate) fn put(&self, body: &'static str) {
        self.put_with(body, |_| {});
    }

    pub(crate) fn put_with(&self, body: &'static str, change: impl FnOnce(&mut IncomingMessage)) {
        let address = Address { exchange: String::new(), routing_key: "out".to_owned() };
        let mut incoming = IncomingMessage::new(address, Bytes::from_static(body.as_bytes()));
        change(&mut incoming);
        self.system.put("out", incoming);
    }

    /// Returns the current contents of the store file.
    pub(crate) fn disk(&self) -> Vec<u8> {
        std::fs::read(self.setup.path().join("store.redb")).unwrap()
    }

    /// Waits until the outgoing queues hold `count` messages.
    pub(crate) async fn wait_for_stored(&self, count: u64) {
        until("stored", || {
            let report = self.bridge.view().status(mqbridge::internals::bridge::Audience::Operator);
            report.outgoing.iter().map(|queue| queue.queue_messages).sum::<u64>() >= count
        })
        .await;
    }

    /// Returns the route's state and failure reason.
    pub(crate) fn state(&self) -> (String, String) {
        let report = self.bridge.view().status(mqbridge::internals::bridge::Audience::Operator);
        let from_amqp = report.return_routes.into_iter().map(|route| (route.state, route.reason));
        let routes = report.routes.into_iter().map(|route| (route.state, route.reason)).chain(from_amqp);
        routes.map(|(state, reason)| (state, reason.unwrap_or_default())).next().unwrap()
    }

    pub(crate) async fn wait_for_failure(&self, because: &str) {
        until(because, || {
            let (state, reason) = self.state();
            state == "failing" && reason.contains(because)
        })
        .await;
    }

    pub(crate) async fn wait_for_recovery(&self) {
        until("the route works", || self.state().0 == "forwarding").await;
    }

    /// Sends messages to the bridge over an MSMQ session.
    pub(crate) async fn send(&self, messages: &[UserMessage]) {
        bridge::send_as(Guid::from_random([9; 16]), self.address, messages.iter().cloned()).await;
    }

    pub(crate) async fn arrived(&self, count: usize) -> Vec<Message> {
        bridge::arrived(&self.system, count).await
    }
}

fn write_directory(setup: &Setup, machine: &FakeQueueManager, keys: &str) {
    let mut known = String::new();
    let (guid, address) = (machine.guid, machine.address);
    writeln!(known, "[[machine]]\nguid = \"{guid}\"\nname = \"win-a\"\naddresses = [\"{address}\"]\n{keys}").unwrap();
    writeln!(known, "[[queue]]\npath = 'win-a\\q'\nguid = \"{QUEUE}\"").unwrap();
    setup.write("directory.toml", known);
}

async fn start(setup: &Setup, directory: &FlakyDirectory, credentials: &Credentials) -> RunningBridge {
    let parts = BridgeParts {
        keyring: keyring(),
        credentials: Some(credentials.clone()),
        directory: Some(Arc::new(directory.clone())),
        ..setup.parts().await
    };
    bridge::start(parts).await
}

/// Returns a route from the broker queue `out` to `destination`.
pub(crate) fn route_out(destination: &str, security: &str) -> String {
    format!("[from]\nconnector = \"memory\"\nqueue = \"out\"\n[to]\nqueue = '{destination}'\n[security]\n{security}\n")
}
