//! A bridge's folder, from which a test starts the bridge in its own process or as a child process.

mod builder;

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use bytes::Bytes;
use connector_api::memory::MemoryBroker;
use connector_api::{Address, IncomingMessage};
use mqbridge::internals::bridge::BridgeParts;
use mqbridge::internals::directory::Directory;
use mqbridge::internals::directory::file::FileDirectory;
use mqbridge::internals::store::Store;
use msmq::net::Clock;
use msmq::wire::Guid;
use test_support::machine::FakeQueueManager;

pub use self::builder::Builder;
use crate::harness::bridge;
pub use crate::harness::bridge::RunningBridge;
use crate::harness::process::BridgeProcess;

const MAIN_FILE: &str = "mqbridge.toml";
const DIRECTORY_FILE: &str = "directory.toml";

/// A temporary folder that a [`Builder`] has filled, from which a bridge can be started repeatedly.
///
/// The broker, the GUID and the clocks apply only to a bridge in the test process.
pub struct Setup {
    folder: tempfile::TempDir,
    /// The in-memory broker, which has the queue `out`.
    pub system: MemoryBroker,
    pub guid: Guid,
    /// The clock for the next bridge that is started. If `None`, the bridge gets a real clock.
    pub clock: Option<Clock>,
    wall_is_off_by: &'static AtomicI64,
}

impl Setup {
    /// Returns the usual setup for [`Setup::start`]. `settings` is added to `[queue_manager]`.
    pub fn new(settings: &str, routes: &[(&str, String)]) -> Self {
        Builder::in_process().impatient().settings(settings).routes(routes).build()
    }

    /// Returns the usual setup for [`Setup::spawn`]. `settings` is added to `[queue_manager]`.
    pub fn with_broker(uri: &str, settings: &str, routes: &[(&str, &str)]) -> Self {
        Builder::with_broker(uri).settings(settings).routes(routes).build()
    }

    fn empty(name: &str) -> Self {
        let (folder, system) = (tempfile::tempdir().unwrap(), MemoryBroker::new());
        system.declare("out");
        let guid = Guid::derived(Guid::from_random([1; 16]), name);
        Self { folder, system, guid, clock: None, wall_is_off_by: Box::leak(Box::default()) }
    }

    pub fn path(&self) -> &Path {
        self.folder.path()
    }

    /// Returns the path of the main file.
    pub fn config(&self) -> PathBuf {
        self.path().join(MAIN_FILE)
    }

    /// Writes a file of the folder.
    pub fn write(&self, name: &str, contents: impl AsRef<[u8]>) {
        fs::write(self.path().join(name), contents).unwrap();
    }

    /// Replaces text in the main file, which must contain it.
    pub fn edit(&self, old: &str, new: &str) {
        let text = fs::read_to_string(self.config()).unwrap();
        assert!(text.contains(old), "{old:?} is not in:\n{text}");
        self.write(MAIN_FILE, text.replace(old, new));
    }

    /// Adds text at the end of the main file.
    pub fn append(&self, text: &str) {
        self.append_to(MAIN_FILE, text);
    }

    fn append_to(&self, name: &str, text: &str) {
        self.write(name, fs::read_to_string(self.path().join(name)).unwrap_or_default() + text);
    }

    /// Adds the machines to the directory file, which exists afterwards even if there are none.
    pub fn know(&self, machines: &[&FakeQueueManager]) {
        self.append_to(DIRECTORY_FILE, "");
        for machine in machines {
            self.know_machine(&machine.name, machine.guid, machine.address);
        }
    }

    pub fn know_machine(&self, name: &str, guid: Guid, address: SocketAddr) {
        let entry = format!("[[machine]]\nguid = \"{guid}\"\nname = \"{name}\"\naddresses = [\"{address}\"]\n");
        self.append_to(DIRECTORY_FILE, &entry);
    }

    pub fn know_queue(&self, machine: &FakeQueueManager, name: &str, guid: Guid) {
        let entry = format!("[[queue]]\npath = '{}\\{name}'\nguid = \"{guid}\"\n", machine.name);
        self.append_to(DIRECTORY_FILE, &entry);
    }

    /// Sets the bridges' wall clock forward, so that a test decides when messages expire, however slow the machine is.
    pub fn set_forward(&self, seconds: i64) {
        self.wall_is_off_by.store(seconds, Ordering::Relaxed);
    }

    /// Runs the program as a child process, and waits until it listens.
    pub fn spawn(&self) -> BridgeProcess {
        BridgeProcess::start(&self.config())
    }

    /// Starts a bridge in the test process. It uses the directory file if there is one.
    pub async fn start(&self) -> RunningBridge {
        self.start_on(bridge::store(self.path()).await).await
    }

    pub async fn start_on(&self, store: Store) -> RunningBridge {
        let clock = self.clock.unwrap_or_else(|| Clock::start().off_by(self.wall_is_off_by));
        let parts = bridge::parts(self.path(), &self.system, store);
        bridge::start(BridgeParts { guid: self.guid, directory: self.directory(), clock, ..parts }).await
    }

    /// Returns [`bridge::parts`] for this folder and broker, for a test that brings its own keys or directory.
    pub async fn parts(&self) -> BridgeParts {
        bridge::parts(self.path(), &self.system, bridge::store(self.path()).await)
    }

    fn directory(&self) -> Option<Arc<dyn Directory>> {
        let path = self.path().join(DIRECTORY_FILE);
        path.exists().then(|| Arc::new(FileDirectory::open(&path, &|_| None).unwrap().0) as Arc<dyn Directory>)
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
