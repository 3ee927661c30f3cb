//! A bridge in the test process, with an in-memory broker and a directory of fake machines.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use connector_api::memory::MemoryBroker;
use connector_api::{Address, IncomingMessage};
use mqbridge::bridge::{BridgeParts, StatusReport};
use mqbridge::directory::Directory;
use mqbridge::directory::file::FileDirectory;
use mqbridge::mqqb::wire::Guid;
use mqbridge::net::Clock;
use mqbridge::store::Store;

use crate::bridge;
use crate::machine::FakeQueueManager;

pub struct Setup {
    directory: tempfile::TempDir,
    pub system: MemoryBroker,
    pub guid: Guid,
    /// The clock for the next bridge that is started. If `None`, the bridge gets a real clock.
    pub clock: Option<Clock>,
    wall_is_off_by: &'static AtomicI64,
}

pub use crate::bridge::RunningBridge;

impl Setup {
    /// Creates a setup with these routes. `process` is added to `[queue_manager]`.
    pub fn new(process: &str, routes: &[(&str, String)]) -> Self {
        Self::named("bridge01", 0, process, routes)
    }

    /// Like [`Setup::new`], with another queue manager name and port.
    pub fn named(name: &str, port: u16, process: &str, routes: &[(&str, String)]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let quick = "retry_interval = \"100ms\"\nretry_interval_max = \"1s\"\nclock_skew = \"0s\"";
        bridge::configure(directory.path(), name, port, &format!("{quick}\n{process}"), routes);
        let system = MemoryBroker::new();
        system.declare("out");
        let wall_is_off_by = Box::leak(Box::default());
        Self { directory, system, guid: Guid::derived(Guid::from_random([1; 16]), name), clock: None, wall_is_off_by }
    }

    /// Sets the bridges' wall clock forward, so that a test decides when messages expire, however slow the machine is.
    pub fn set_forward(&self, seconds: i64) {
        self.wall_is_off_by.store(seconds, Ordering::Relaxed);
    }

    /// Adds the machines to the directory file.
    pub fn know(&self, machines: &[&FakeQueueManager]) {
        let path = self.path().join("directory.toml");
        let known = std::fs::read_to_string(&path).unwrap_or_default();
        let entries = machines.iter().map(|machine| {
            let FakeQueueManager { guid, name, address, .. } = machine;
            format!("[[machine]]\nguid = \"{guid}\"\nname = \"{name}\"\naddresses = [\"{address}\"]\n")
        });
        std::fs::write(path, known + &entries.collect::<String>()).unwrap();
    }

    /// Replaces the directory file with one that lists another bridge at this address.
    pub fn know_bridge(&self, name: &str, guid: Guid, address: SocketAddr) {
        let entry = format!("[[machine]]\nguid = \"{guid}\"\nname = \"{name}\"\naddresses = [\"{address}\"]\n");
        std::fs::write(self.path().join("directory.toml"), entry).unwrap();
    }

    pub fn know_queue(&self, machine: &FakeQueueManager, name: &str, guid: Guid) {
        let path = self.path().join("directory.toml");
        let known = std::fs::read_to_string(&path).unwrap_or_default();
        let queue = format!("[[queue]]\npath = '{}\\{name}'\nguid = \"{guid}\"\n", machine.name);
        std::fs::write(path, known + &queue).unwrap();
    }

    fn directory(&self) -> Option<Arc<dyn Directory>> {
        let path = self.path().join("directory.toml");
        path.exists().then(|| Arc::new(FileDirectory::open(&path, &|_| None).unwrap().0) as Arc<dyn Directory>)
    }

    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    pub async fn start(&self) -> RunningBridge {
        self.start_on(bridge::store(self.path()).await).await
    }

    pub async fn start_on(&self, store: Store) -> RunningBridge {
        let clock = self.clock.unwrap_or_else(|| Clock::start().off_by(self.wall_is_off_by));
        let parts = bridge::parts(self.path(), &self.system, store);
        bridge::start(BridgeParts { guid: self.guid, directory: self.directory(), clock, ..parts }).await
    }
}

impl RunningBridge {
    pub fn report(&self) -> StatusReport {
        self.bridge.view().report()
    }

    /// Drops the bridge without a shutdown, to simulate a crash.
    pub async fn crash(self) {
        drop(self.bridge);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Returns a route from the broker queue `out` to `destination`.
pub fn route(destination: &str, from: &str, to: &str) -> String {
    format!("[from]\nconnector = \"memory\"\nqueue = \"out\"\n{from}\n[to]\nqueue = '{destination}'\n{to}\n")
}

/// Returns a route from a private queue of the bridge to `exchange` with routing key `x`.
pub fn inward(queue: &str, exchange: &str, from: &str) -> String {
    format!(
        "[from]\nqueue = 'private$\\{queue}'\n{from}\n[to]\nconnector = \"memory\"\nexchange = \"{exchange}\"\nrouting_key = \"x\"\n"
    )
}

pub fn incoming(body: &str) -> IncomingMessage {
    let address = Address { exchange: String::new(), routing_key: "out".to_owned() };
    IncomingMessage::new(address, Bytes::from(body.to_owned()))
}
