//! A scripted peer that accepts or opens sessions.

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::time::Duration;

use bytes::BytesMut;
use msmq::wire::{
    ConnectionParameters, EstablishConnection, FrameSplitter, Guid, MAX_PACKET_SIZE, Packet, SessionAck, SessionHeader,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use crate::THEIRS;

/// The virtual-time timeout for expected events.
const TIMEOUT: Duration = Duration::from_mins(10);

/// An address with no listener, whose port the system never assigns automatically.
pub(crate) const CLOSED_ADDRESS: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, 1));

/// The listening socket of the scripted peer.
pub(crate) struct PeerListener(TcpListener);

/// A connection of the scripted peer.
pub(crate) struct ScriptedPeer {
    stream: TcpStream,
    cutter: FrameSplitter,
    input: BytesMut,
    window: u16,
}

impl PeerListener {
    pub(crate) async fn new() -> Self {
        Self(TcpListener::bind("127.0.0.1:0").await.unwrap())
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.0.local_addr().unwrap()
    }

    /// Accepts the next connection.
    pub(crate) async fn connection(&self) -> ScriptedPeer {
        let (stream, _) = timeout(TIMEOUT, self.0.accept()).await.expect("nobody calls").unwrap();
        ScriptedPeer::new(stream)
    }

    /// Accepts the next connection and completes the handshake with this window size.
    pub(crate) async fn session(&self, window: u16) -> ScriptedPeer {
        let mut peer = self.connection().await;
        peer.window = window;
        let request = peer.request().await;
        peer.answer(&request.response(THEIRS, false)).await;
        let Some(Packet::Parameters(parameters)) = peer.packet().await else { panic!("no ConnectionParameters") };
        let ConnectionParameters { recoverable_ack_timeout, ack_timeout, .. } = parameters;
        let mut bytes = BytesMut::new();
        ConnectionParameters::new(recoverable_ack_timeout, ack_timeout, window).encode(&mut bytes);
        peer.write(&bytes).await;
        peer
    }

    /// Returns whether no connection arrives within 100 ms.
    pub(crate) async fn is_left_alone(&self) -> bool {
        timeout(Duration::from_millis(100), self.0.accept()).await.is_err()
    }
}

impl ScriptedPeer {
    pub(crate) fn new(stream: TcpStream) -> Self {
        // Nagle's algorithm would delay small segments in real time.
        stream.set_nodelay(true).unwrap();
        Self { stream, cutter: FrameSplitter::new(MAX_PACKET_SIZE), input: BytesMut::new(), window: 64 }
    }

    /// Reads the next packet, or returns `None` at the end of the connection.
    pub(crate) async fn packet(&mut self) -> Option<Packet> {
        loop {
            if let Some(frame) = self.cutter.cut(&mut self.input).unwrap() {
                return Some(Packet::decode(&frame).expect("we send what we can read"));
            }
            let read = timeout(TIMEOUT, self.stream.read_buf(&mut self.input)).await.expect("nothing comes");
            if read.unwrap_or(0) == 0 {
                return None;
            }
        }
    }

    pub(crate) async fn request(&mut self) -> EstablishConnection {
        let Some(Packet::Establish(request)) = self.packet().await else { panic!("no EstablishConnection") };
        request
    }

    pub(crate) async fn answer(&mut self, answer: &EstablishConnection) {
        let mut bytes = BytesMut::new();
        answer.encode(&mut bytes);
        self.write(&bytes).await;
    }

    /// Reads the next message and returns its ordinal.
    pub(crate) async fn ordinal(&mut self) -> u32 {
        match self.packet().await {
            Some(Packet::User(message)) => message.id().ordinal,
            other => panic!("not a message but {other:?}"),
        }
    }

    /// Returns whether no packet arrives within one second of virtual time.
    pub(crate) async fn hears_nothing(&mut self) -> bool {
        timeout(Duration::from_secs(1), self.packet()).await.is_err()
    }

    /// Acknowledges receipt of all messages up to `number`, and storage of the last `count` of them.
    pub(crate) async fn acknowledge(&mut self, number: u16, count: u16) {
        self.say(self.header(number, number + 1 - count, (1 << count) - 1)).await;
    }

    /// Acknowledges receipt of all messages up to `number`, and storage of the recoverable ones up to `stored`.
    pub(crate) async fn acknowledge_storage(&mut self, number: u16, stored: u16) {
        self.say(self.header(number, 1, (1 << stored) - 1)).await;
    }

    /// Acknowledges the recoverable message `number`, and reports how many messages and recoverable ones it has sent.
    pub(crate) async fn acknowledge_having_sent(&mut self, number: u16, all: u16, recoverable: u16) {
        let header = self.header(number, number, 1);
        self.say(SessionHeader { user_sequence_number: all, recoverable_sequence_number: recoverable, ..header }).await;
    }

    const fn header(&self, number: u16, base: u16, bits: u32) -> SessionHeader {
        SessionHeader {
            ack_sequence_number: number,
            recoverable_ack_sequence_number: base,
            recoverable_ack_bits: bits,
            user_sequence_number: 0,
            recoverable_sequence_number: 0,
            window_size: self.window,
            reserved: 0,
        }
    }

    async fn say(&mut self, header: SessionHeader) {
        let mut bytes = BytesMut::new();
        SessionAck::new(header).encode(&mut bytes);
        self.write(&bytes).await;
    }

    pub(crate) async fn write(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).await.unwrap();
    }

    /// Writes to a connection that the other side may have closed. The next read reports that.
    pub(crate) async fn write_if_open(&mut self, bytes: &[u8]) {
        let _ = self.stream.write_all(bytes).await;
    }
}

/// A GUID other than that of the expected peer.
pub(crate) const UNEXPECTED_GUID: Guid = Guid::from_wire(*b"somebody else...");
