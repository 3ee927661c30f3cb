//! Outgoing sessions against scripted peers. Messages are sent within the window and are either acknowledged or
//! returned, and connection failures are reported with their cause.
//!
//! The tests use real loopback sockets and virtual time, which advances when all tasks are idle.
#![cfg(test)]

mod connecting;
mod listening;
mod peer;
mod ping;
mod readings;
mod receiver;
mod receiver_readings;
mod sender_readings;
mod sending;
mod transactional_sender;
mod waiting;

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use msmq::net::{
    Clock, LinkSettings, MessageHandler, PeerLocation, ReceivedMessage, RetrySchedule, SendRequest, SessionHandle,
    SessionHandler, SessionLimits, SessionPool, SessionPoolConfig, Sessions, SettlementHandle, StopSwitch, Unreachable,
};
use msmq::session::SessionSettings;
use msmq::wire::{DeliveryMode, DirectField, Guid, MessageId, QueueField, UserMessage, WideText};
use test_support::thread_log;
use tokio::sync::mpsc;

/// The GUID of the local queue manager.
const OURS: Guid = Guid::from_wire(*b"the one we are..");
/// The GUID of the remote queue manager.
const THEIRS: Guid = Guid::from_wire(*b"the one we call.");
/// The retry delay after the first failed connection attempt.
const FIRST_WAIT: Duration = Duration::from_secs(5);

/// A queue manager that opens outgoing sessions.
struct LocalQueueManager {
    pool: SessionPool,
    sessions: Sessions,
    clock: Clock,
    /// Dropping this ends the sessions.
    _switch: StopSwitch,
}

impl LocalQueueManager {
    fn new() -> Self {
        Self::asking(None)
    }

    /// Creates a queue manager that pings `ping_port` before it connects.
    fn asking(ping_port: Option<u16>) -> Self {
        Self::with(ping_port, Arc::new(TestHandler))
    }

    fn with(ping_port: Option<u16>, reception: Arc<dyn SessionHandler>) -> Self {
        thread_log::install();
        let (switch, stop) = StopSwitch::new();
        let clock = Clock::start();
        let sessions = Sessions::new(SessionLimits::new(100));
        let pool = SessionPool::new(SessionPoolConfig {
            clock,
            settings: LinkSettings {
                session: SessionSettings::new(OURS),
                max_packet: 4 << 20,
                slow_sender_timeout: Duration::from_secs(60),
            },
            reception,
            sessions: sessions.clone(),
            schedule: RetrySchedule {
                first: FIRST_WAIT,
                longest: Duration::from_secs(60),
                connect: Duration::from_secs(5),
            },
            ping_port,
            most: 100,
            stop,
        });
        Self { pool, sessions, clock, _switch: switch }
    }

    /// Opens a session to `address` as for a direct format name.
    async fn open(&self, address: SocketAddr) -> Result<SessionHandle, Unreachable> {
        self.open_for(address, Guid::NULL).await
    }

    /// Opens a session to the queue manager `server` at `address`.
    async fn open_for(&self, address: SocketAddr, server: Guid) -> Result<SessionHandle, Unreachable> {
        let located = PeerLocation { addresses: vec![address], server };
        self.pool.open("there", server, || std::future::ready(Ok(located))).await
    }
}

/// A handler that accepts every message.
struct TestHandler;

impl SessionHandler for TestHandler {
    fn begin(&self) -> Box<dyn MessageHandler> {
        Box::new(Self)
    }

    fn ready(&self) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(std::future::ready(()))
    }
}

impl MessageHandler for TestHandler {
    fn receive(&mut self, _: ReceivedMessage, verdict: SettlementHandle) {
        verdict.stored();
    }
}

/// A test sender that uses each message's ordinal as its token.
struct TestSender {
    acknowledged: mpsc::UnboundedSender<u64>,
    tokens: mpsc::UnboundedReceiver<u64>,
}

impl TestSender {
    fn new() -> Self {
        let (acknowledged, tokens) = mpsc::unbounded_channel();
        Self { acknowledged, tokens }
    }

    fn consignment(&self, ordinal: u32) -> SendRequest {
        SendRequest {
            token: u64::from(ordinal),
            packet: packet(ordinal),
            recoverable: true,
            alone: false,
            acknowledged: self.acknowledged.clone(),
        }
    }

    /// Submits a message to the session.
    async fn send(&self, session: &SessionHandle, ordinal: u32) {
        session.send(self.consignment(ordinal)).await.expect("the session is open");
    }

    /// Waits for the next acknowledgment and returns its token.
    async fn token(&mut self) -> u64 {
        let patience = Duration::from_mins(10);
        let token = tokio::time::timeout(patience, self.tokens.recv()).await.expect("nothing is acknowledged");
        token.expect("we have a sending end ourselves")
    }

    /// Returns whether no further acknowledgment arrived. Call this after the session has ended.
    fn has_no_more(mut self) -> bool {
        drop(self.acknowledged);
        self.tokens.try_recv().is_err()
    }
}

fn packet(ordinal: u32) -> Bytes {
    packet_with(ordinal, Bytes::new())
}

fn packet_with(ordinal: u32, body: Bytes) -> Bytes {
    let destination = DirectField { name: WideText::from_text(r"OS:there\private$\orders"), ..Default::default() };
    let id = MessageId { source: OURS, ordinal };
    let mut message = UserMessage::new(id, 1_700_000_000, Guid::NULL, QueueField::Direct(destination));
    message.delivery = DeliveryMode::Recoverable;
    message.properties.body = body;
    let mut packet = BytesMut::new();
    message.encode(&mut packet).unwrap();
    packet.freeze()
}
