//! Starts a bridge in the test process, and sends MSMQ messages to it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use connector_api::memory::MemoryBroker;
use connector_api::{Connector, Message};
use futures_util::future::BoxFuture;
use mqbridge::internals::bridge::{Bridge, BridgeParts, Status};
use mqbridge::internals::config::Config;
use mqbridge::internals::store::{Store, StoreError, StoreOptions};
use msmq::net::{Clock, DialError, SessionLimits, dial};
use msmq::session::{SendToken, SessionSettings};
use msmq::wire::{DeliveryMode, DirectField, Guid, MessageId, QueueField, UserMessage, WideText};
use test_support::wait::{TIMEOUT, eventually};
use tokio::time::timeout;

pub const OPTIONS: StoreOptions =
    StoreOptions { quota: 1 << 30, history_lifetime: Duration::from_mins(30), history_rows: 1000 };

/// A running bridge and its MSMQ address.
pub struct RunningBridge {
    pub bridge: Bridge,
    pub address: SocketAddr,
}

impl RunningBridge {
    pub fn report(&self) -> Status {
        self.bridge.view().status(mqbridge::internals::bridge::Audience::Operator)
    }

    /// Drops the bridge without a shutdown, to simulate a crash.
    pub async fn crash(self) {
        drop(self.bridge);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Opens the store in this directory. Retries while a bridge that was just dropped still holds its lock.
pub async fn store(home: &Path) -> Store {
    let opened = eventually("the store is free", || match Store::open(&home.join("store.redb"), OPTIONS) {
        Err(StoreError::InUse { .. }) => None,
        opened => Some(opened),
    });
    opened.await.unwrap()
}

/// Loads the configuration in this directory.
pub fn config(home: &Path) -> Config {
    mqbridge::internals::config::load(&home.join("mqbridge.toml"), |_| None).unwrap()
}

/// Returns the parts of a bridge for the configuration in this directory, with the in-memory broker and no keys or
/// directory.
pub fn parts(home: &Path, system: &MemoryBroker, store: Store) -> BridgeParts {
    let config = config(home);
    let connector = |name: String| (name.clone(), Arc::new(system.connector(&name)) as Arc<dyn Connector>);
    let connectors: BTreeMap<_, _> =
        config.connectors.keys().cloned().chain(["memory".to_owned()]).map(connector).collect();
    BridgeParts {
        config,
        guid: Guid::from_random([1; 16]),
        store,
        session_limits: SessionLimits::new(1024),
        connectors,
        directory: None,
        credentials: None,
        keyring: mqbridge::internals::security::Keyring::default(),
        clock: Clock::start(),
        chance: || 0.0,
    }
}

/// Starts a bridge.
pub async fn start(parts: BridgeParts) -> RunningBridge {
    // Boxed, because the futures of the tests would otherwise exceed the compiler's recursion limit.
    let starting: BoxFuture<'_, _> = Box::pin(Bridge::start(parts));
    let bridge = starting.await.unwrap();
    let address =
        bridge.view().status(mqbridge::internals::bridge::Audience::Operator).queue_manager.listen[0].parse().unwrap();
    RunningBridge { bridge, address }
}

/// Waits until the in-memory broker has received `count` messages.
pub async fn arrived(system: &MemoryBroker, count: usize) -> Vec<Message> {
    eventually(&format!("{count} messages"), || Some(system.arrived()).filter(|all| all.len() >= count)).await
}

/// Returns an empty recoverable message for a direct format name, with the current time as its send time.
pub fn message(source: Guid, direct: &str, ordinal: u32) -> UserMessage {
    let destination = QueueField::Direct(DirectField { name: WideText::from_text(direct), ..Default::default() });
    let now = Clock::start().unix_now() as u32;
    let message = UserMessage::new(MessageId { source, ordinal }, now, Guid::NULL, destination);
    UserMessage { delivery: DeliveryMode::Recoverable, ..message }
}

/// Sends the messages on a new session as the queue manager `sender`, and waits until all are acknowledged.
pub async fn send_as(sender: Guid, address: SocketAddr, messages: impl IntoIterator<Item = UserMessage>) {
    let packets = messages.into_iter().map(|message| (message.to_packet().unwrap(), message.is_recoverable()));
    send_packets(sender, address, packets).await.unwrap();
}

/// Like [`send_as`], for raw packets that may be malformed. Each has a flag that says whether it is recoverable.
pub async fn send_packets(
    sender: Guid,
    address: SocketAddr,
    packets: impl IntoIterator<Item = (Bytes, bool)>,
) -> Result<(), DialError> {
    let settings = SessionSettings::new(sender);
    let mut dialed = dial(Clock::start(), &[address], Guid::NULL, settings, TIMEOUT).await?;
    let mut left = 0;
    for (packet, recoverable) in packets {
        while dialed.window_left() == 0 {
            left -= timeout(TIMEOUT, dialed.acknowledged()).await.expect("acknowledged in time")?.len();
        }
        dialed.send(SendToken(0), packet, recoverable).unwrap();
        left += 1;
    }
    while left > 0 {
        left -= timeout(TIMEOUT, dialed.acknowledged()).await.expect("acknowledged in time")?.len();
    }
    dialed.close().await;
    Ok(())
}
