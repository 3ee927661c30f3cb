//! Sessions that the bridge opens, against peers that answer as a script says: what is handed to a lane is sent within
//! the window, acknowledged or given back, and whoever calls is told why nothing came of it.
//!
//! Sockets are real, on loopback; time is virtual: it goes on when nobody has anything to do.
#![cfg(test)]

mod calling;
mod listening;
mod peer;
mod ping;
mod sending;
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

/// The queue manager that calls.
const OURS: Guid = Guid::from_wire(*b"the one we are..");
/// The one that is called.
const THEIRS: Guid = Guid::from_wire(*b"the one we call.");
/// How long a machine is not called after a first failure.
const FIRST_WAIT: Duration = Duration::from_secs(5);

/// A queue manager that calls others.
struct Caller {
    lanes: SessionPool,
    sessions: Sessions,
    clock: Clock,
    /// Dropped, it ends the sessions.
    _switch: StopSwitch,
}

impl Caller {
    fn new() -> Self {
        Self::asking(None)
    }

    /// One that asks by ping before it calls.
    fn asking(ping_port: Option<u16>) -> Self {
        Self::with(ping_port, Arc::new(TestHandler))
    }

    fn with(ping_port: Option<u16>, reception: Arc<dyn SessionHandler>) -> Self {
        thread_log::install();
        let (switch, stop) = StopSwitch::new();
        let clock = Clock::start();
        let sessions = Sessions::new(SessionLimits::new(100));
        let lanes = SessionPool::new(SessionPoolConfig {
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
        Self { lanes, sessions, clock, _switch: switch }
    }

    /// A session with the machine at `address`, for a direct name.
    async fn open(&self, address: SocketAddr) -> Result<SessionHandle, Unreachable> {
        self.open_for(address, Guid::NULL).await
    }

    /// A session with the machine at `address`, for this queue manager.
    async fn open_for(&self, address: SocketAddr, server: Guid) -> Result<SessionHandle, Unreachable> {
        let located = PeerLocation { addresses: vec![address], server };
        self.lanes.open("there", server, || std::future::ready(Ok(located))).await
    }
}

/// Takes whatever comes.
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

/// Somebody who sends, with a token for each message that is its ordinal.
struct Sender {
    acknowledged: mpsc::UnboundedSender<u64>,
    tokens: mpsc::UnboundedReceiver<u64>,
}

impl Sender {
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

    /// Hands a message over.
    async fn send(&self, lane: &SessionHandle, ordinal: u32) {
        lane.send(self.consignment(ordinal)).await.expect("the session is open");
    }

    /// The token of the next message acknowledged.
    async fn token(&mut self) -> u64 {
        let patience = Duration::from_mins(10);
        let token = tokio::time::timeout(patience, self.tokens.recv()).await.expect("nothing is acknowledged");
        token.expect("we have a sending end ourselves")
    }

    /// Nothing more is acknowledged, now that the session is over.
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
