//! A bridge in this process, between a foreign system in memory and machines of the test.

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
use crate::machine::Machine;

pub struct Site {
    directory: tempfile::TempDir,
    pub system: MemoryBroker,
    pub guid: Guid,
    /// The clock of the next bridge that is started; its own when there is none.
    pub clock: Option<Clock>,
    wall_is_off_by: &'static AtomicI64,
}

pub use crate::bridge::Running;

impl Site {
    /// With these keys below `[queue_manager]`, and these routes.
    pub fn new(process: &str, routes: &[(&str, String)]) -> Self {
        Self::named("bridge01", 0, process, routes)
    }

    /// Of this name, at a port of its own.
    pub fn named(name: &str, port: u16, process: &str, routes: &[(&str, String)]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let quick = "retry_interval = \"100ms\"\nretry_interval_max = \"1s\"\nclock_skew = \"0s\"";
        bridge::configure(directory.path(), name, port, &format!("{quick}\n{process}"), routes);
        let system = MemoryBroker::new();
        system.declare("out");
        let wall_is_off_by = Box::leak(Box::default());
        Self { directory, system, guid: Guid::derived(Guid::from_random([1; 16]), name), clock: None, wall_is_off_by }
    }

    /// The clock on the wall of its bridges is set forward by so many seconds. What has a limit in time ends when the test says
    /// so, and not on a busy machine that has not sent it yet.
    pub fn set_forward(&self, seconds: i64) {
        self.wall_is_off_by.store(seconds, Ordering::Relaxed);
    }

    /// Puts machines into the directory, by their names.
    pub fn know(&self, machines: &[&Machine]) {
        let path = self.path().join("directory.toml");
        let known = std::fs::read_to_string(&path).unwrap_or_default();
        let entries = machines.iter().map(|machine| {
            let Machine { guid, name, address, .. } = machine;
            format!("[[machine]]\nguid = \"{guid}\"\nname = \"{name}\"\naddresses = [\"{address}\"]\n")
        });
        std::fs::write(path, known + &entries.collect::<String>()).unwrap();
    }

    /// Puts another bridge into the directory, at this address.
    pub fn know_site(&self, name: &str, guid: Guid, address: SocketAddr) {
        let entry = format!("[[machine]]\nguid = \"{guid}\"\nname = \"{name}\"\naddresses = [\"{address}\"]\n");
        std::fs::write(self.path().join("directory.toml"), entry).unwrap();
    }

    pub fn know_queue(&self, machine: &Machine, name: &str, guid: Guid) {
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

    pub async fn start(&self) -> Running {
        self.start_on(bridge::store(self.path()).await).await
    }

    pub async fn start_on(&self, store: Store) -> Running {
        let clock = self.clock.unwrap_or_else(|| Clock::start().off_by(self.wall_is_off_by));
        let parts = bridge::parts(self.path(), &self.system, store);
        bridge::start(BridgeParts { guid: self.guid, directory: self.directory(), clock, ..parts }).await
    }
}

impl Running {
    pub fn report(&self) -> StatusReport {
        self.bridge.view().report()
    }

    /// As if the process were killed: nothing is waited for.
    pub async fn crash(self) {
        drop(self.bridge);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// A route from the queue `out` to `destination`.
pub fn route(destination: &str, from: &str, to: &str) -> String {
    format!("[from]\nconnector = \"memory\"\nqueue = \"out\"\n{from}\n[to]\nqueue = '{destination}'\n{to}\n")
}

/// A route from a queue of the bridge to the address `exchange`/`x`.
pub fn inward(queue: &str, exchange: &str, from: &str) -> String {
    format!(
        "[from]\nqueue = 'private$\\{queue}'\n{from}\n[to]\nconnector = \"memory\"\nexchange = \"{exchange}\"\nrouting_key = \"x\"\n"
    )
}

pub fn incoming(body: &str) -> IncomingMessage {
    let address = Address { exchange: String::new(), routing_key: "out".to_owned() };
    IncomingMessage::new(address, Bytes::from(body.to_owned()))
}
