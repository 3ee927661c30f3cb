//! The other readings of the points in docs/development/spec-notes.md, and a scripted session that follows them.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use msmq::wire::{
    ConnectionParameters, EstablishConnection, Guid, Packet, PiggyBackedSession, SessionAck, SessionHeader, UserMessage,
};
use tokio::net::TcpStream;
use tokio::time::sleep;

use crate::THEIRS;
use crate::peer::{PeerListener, ScriptedPeer};

/// A scripted machine sends its acknowledgments after this much silence (`OrderAckTimeout`).
pub(crate) const ACK_DELAY: Duration = Duration::from_millis(500);

/// A point in which a machine differs from the bridge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reading {
    /// No difference.
    AsTheBridge,
    /// the `PacketSize` of a `SessionAck` is 20.
    ShortSessionAck,
    /// messages carry a `SessionHeader`, outside `PacketSize`.
    HeaderOutside,
    /// messages carry a `SessionHeader`, inside `PacketSize`.
    HeaderInside,
    /// bytes follow the last header.
    Trailer,
    /// the window is 1.
    WindowOfOne,
    /// the window is 0.
    WindowOfZero,
    /// the window is 2, and the bit of a message comes before the `AckSequenceNumber` that covers it.
    StorageFirst,
    /// the first `SessionHeader` reduces the window to 2.
    ShrinkingWindow,
    /// `AllocationBodySize` exceeds the body.
    LargerAllocation,
    /// `QueueManagerAddress` is the GUID of the other side, and not zero.
    AddressedByGuid,
    /// the handshake has other padding.
    OtherPadding,

    /// an `OrderAck` is recoverable.
    RecoverableOrderAck,
    /// the first message of a session is accepted whatever its predecessor.
    AnyStart,
    /// like `RefusalOnly`, and a refused message is not counted as a recoverable one.
    RefusalNotStored,
    /// a refused message gets no order acknowledgment, and does not advance the sequence.
    RefusalOnly,
    /// an `OrderAck` has the number 0 while nothing is accepted.
    OrderAckOfZero,
    /// an `OrderAck` names a sequence of the machine that sends it (3.1.7.17).
    OwnSequenceInOrderAck,
    /// order and final acknowledgments name no previous number.
    NoPreviousNumber,
    /// a message that has expired on the way is dropped without a refusal.
    SilentExpiry,
    /// acknowledgments go to the direct name of the order queue.
    DirectOrderQueue,
    /// Order and final acknowledgments go to a connection that the machine opens itself.
    OwnConnection,

    /// `RecoverableMsgAckSeqNumber` acknowledges all recoverable messages up to it (3.1.5.5.3).
    Cumulative,
    /// the sequence skips the numbers of expired messages.
    SkippedNumbers,
    /// unused bits are set.
    UnusedBits,
    /// The oldest message of a sequence names no predecessor.
    OldestHasNoPredecessor,
    /// A new sequence begins when all messages are acknowledged (3.1.1.5).
    NewSequence,
    /// Messages that a session has acknowledged are resent by the timer, and not at the start of a session (3.1.6.5).
    ResendByTimer,
}

/// The readings that apply to both directions.
pub(crate) const OF_SESSIONS: [Reading; 12] = [
    Reading::AsTheBridge,
    Reading::ShortSessionAck,
    Reading::HeaderOutside,
    Reading::HeaderInside,
    Reading::Trailer,
    Reading::WindowOfOne,
    Reading::WindowOfZero,
    Reading::StorageFirst,
    Reading::ShrinkingWindow,
    Reading::LargerAllocation,
    Reading::AddressedByGuid,
    Reading::OtherPadding,
];

/// Makes virtual time advance in small steps. It would otherwise jump to a timeout while a packet is being read.
pub(crate) fn advance_time_in_steps() {
    tokio::spawn(async {
        loop {
            sleep(Duration::from_millis(20)).await;
        }
    });
}

/// The scripted side of an open session.
pub(crate) struct ScriptedSession {
    peer: ScriptedPeer,
    readings: Vec<Reading>,
    remote: Guid,
    sent: u16,
    sent_recoverable: u16,
    received: u16,
    stored: u16,
    /// How many of `received` and of `stored` are acknowledged.
    covered: u16,
    covered_stored: u16,
    /// The other side may send up to this number.
    permitted: u16,
}

impl ScriptedSession {
    fn new(peer: ScriptedPeer, readings: &[Reading]) -> Self {
        Self {
            peer,
            readings: readings.to_vec(),
            remote: Guid::NULL,
            sent: 0,
            sent_recoverable: 0,
            received: 0,
            stored: 0,
            covered: 0,
            covered_stored: 0,
            permitted: 0,
        }
    }

    pub(crate) async fn accept(listener: &PeerListener, readings: &[Reading]) -> Self {
        let mut session = Self::new(listener.connection().await, readings);
        let request = session.peer.request().await;
        session.remote = request.client;
        session.establish(request.response(THEIRS, false)).await;
        assert!(matches!(session.peer.packet().await, Some(Packet::Parameters(_))));
        session.send_parameters().await;
        session
    }

    pub(crate) async fn open(address: SocketAddr, readings: &[Reading]) -> Self {
        let mut session = Self::new(ScriptedPeer::new(TcpStream::connect(address).await.unwrap()), readings);
        session.establish(EstablishConnection::request(THEIRS, Guid::NULL, 1, false)).await;
        let answer = session.peer.request().await;
        assert!(answer.padding.iter().all(|byte| *byte == 0x5A), "A-45");
        session.remote = answer.server;
        session.send_parameters().await;
        assert!(matches!(session.peer.packet().await, Some(Packet::Parameters(_))));
        session
    }

    async fn establish(&mut self, mut packet: EstablishConnection) {
        if self.follows(Reading::OtherPadding) {
            packet.padding = vec![0xCD; 512].into();
        }
        self.peer.answer(&packet).await;
    }

    async fn send_parameters(&mut self) {
        let window = if self.follows(Reading::ShrinkingWindow) { 64 } else { self.window() };
        self.permitted = window.max(1);
        let mut bytes = BytesMut::new();
        ConnectionParameters::new(500, 20_000, window).encode(&mut bytes);
        self.peer.write(&bytes).await;
    }

    pub(crate) fn follows(&self, reading: Reading) -> bool {
        self.readings.contains(&reading)
    }

    pub(crate) fn window(&self) -> u16 {
        let window = self.readings.iter().find_map(|reading| match reading {
            Reading::WindowOfZero => Some(0),
            Reading::WindowOfOne => Some(1),
            Reading::StorageFirst | Reading::ShrinkingWindow => Some(2),
            _ => None,
        });
        window.unwrap_or(64)
    }

    /// Returns the next packet, or `None` at the end of the connection. Cancel safe.
    pub(crate) async fn packet(&mut self) -> Option<Packet> {
        let packet = self.peer.packet().await?;
        if let Packet::User(_) = packet {
            self.received += 1;
            assert!(self.received <= self.permitted, "{:?}: the window is exceeded", self.readings);
        }
        Some(packet)
    }

    /// Lets the next acknowledgment report a message as stored.
    pub(crate) fn store(&mut self, message: &UserMessage) {
        self.stored += u16::from(message.is_recoverable());
    }

    pub(crate) fn has_headers_on_messages(&self) -> bool {
        self.follows(Reading::HeaderOutside) || self.follows(Reading::HeaderInside)
    }

    pub(crate) async fn send(&mut self, mut message: UserMessage) {
        self.sent += 1;
        self.sent_recoverable += u16::from(message.is_recoverable());
        if self.has_headers_on_messages() {
            let counted_in_packet_size = self.follows(Reading::HeaderInside);
            message.session = Some(PiggyBackedSession { header: self.header(), counted_in_packet_size });
        }
        if self.follows(Reading::Trailer) {
            message.trailer = Bytes::from_static(&[0xCD; 8]);
        }
        if self.follows(Reading::LargerAllocation) {
            message.properties.allocation_body_size += 100;
        }
        let is_addressed = self.follows(Reading::AddressedByGuid);
        message.user.queue_manager_address = if is_addressed { self.remote } else { Guid::NULL };
        self.peer.write_if_open(&message.to_packet().unwrap()).await;
    }

    pub(crate) const fn owes(&self) -> bool {
        self.covered < self.received || self.covered_stored < self.stored
    }

    /// Acknowledges everything that has arrived.
    pub(crate) async fn acknowledge(&mut self) {
        while self.owes() {
            let ack_sequence_number = self.covered;
            let mut header = self.header();
            if self.follows(Reading::StorageFirst) {
                self.send_header(SessionHeader { ack_sequence_number, ..header }).await;
                sleep(Duration::from_millis(100)).await;
                header.recoverable_ack_sequence_number = 0;
                header.recoverable_ack_bits = 0;
            }
            self.send_header(header).await;
        }
    }

    fn header(&mut self) -> SessionHeader {
        let count = (self.stored - self.covered_stored).min(32);
        let first = if count == 0 { 0 } else { self.covered_stored + 1 };
        self.covered = self.received;
        self.covered_stored += count;
        self.permitted = self.permitted.max(self.covered + self.window().max(1));
        SessionHeader {
            ack_sequence_number: self.covered,
            recoverable_ack_sequence_number: first,
            recoverable_ack_bits: ((1_u64 << count) - 1) as u32,
            user_sequence_number: self.sent,
            recoverable_sequence_number: self.sent_recoverable,
            window_size: self.window(),
            reserved: 0,
        }
    }

    async fn send_header(&mut self, header: SessionHeader) {
        let counted_in_packet_size = !self.follows(Reading::ShortSessionAck);
        let mut bytes = BytesMut::new();
        SessionAck { counted_in_packet_size, ..SessionAck::new(header) }.encode(&mut bytes);
        self.peer.write_if_open(&bytes).await;
    }
}
