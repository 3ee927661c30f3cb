//! A sending queue manager built on the product's own dialer, and raw connections for invalid input.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use msmq::net::{Clock, DialError, OutgoingSession, dial};
use msmq::session::{SendToken, SessionSettings};
use msmq::wire::{
    ConnectionParameters, DeliveryMode, DirectField, EstablishConnection, Guid, MessageId, QueueField, UserMessage,
    WideText,
};

use crate::harness::process::TIMEOUT;

/// The GUID of the sending queue manager.
pub const SOURCE: [u8; 16] = *b"a test's machine";

pub fn source() -> Guid {
    Guid::from_wire(SOURCE)
}

pub fn settings() -> SessionSettings {
    SessionSettings {
        local: source(),
        window: 64,
        // The sender waits twice this long for acknowledgments. A longer timeout would delay those of express messages.
        ack_timeout: Duration::from_secs(20),
        initialization_timeout: TIMEOUT,
        cleanup_timeout: Duration::from_secs(300),
    }
}

/// Returns a message for the bridge's queue `private$\QUEUE`.
pub fn message(queue: &str, ordinal: u32) -> UserMessage {
    message_to(&format!(r"OS:bridge01\private$\{queue}"), ordinal)
}

/// Returns a message for a direct format name without its `DIRECT=` prefix.
pub fn message_to(direct: &str, ordinal: u32) -> UserMessage {
    let destination = QueueField::Direct(DirectField { name: WideText::from_text(direct), ..Default::default() });
    let id = MessageId { source: source(), ordinal };
    let mut message = UserMessage::new(id, now(), Guid::NULL, destination);
    message.delivery = DeliveryMode::Recoverable;
    message.properties.label = Some(WideText::from_text(&format!("message {ordinal}")));
    message.properties.body = format!("body {ordinal}").into_bytes().into();
    message
}

pub fn now() -> u32 {
    std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_secs() as u32
}

pub fn encoded(message: &UserMessage) -> Bytes {
    let mut packet = BytesMut::new();
    message.encode(&mut packet).unwrap();
    packet.freeze()
}

pub async fn connect(address: SocketAddr) -> Result<OutgoingSession, DialError> {
    dial(Clock::start(), &[address], Guid::NULL, settings(), TIMEOUT).await
}

/// Sends the packets in order and waits until all are acknowledged. If the session ends first, the error has the number
/// of leading packets that were acknowledged.
pub async fn send_all(dialed: &mut OutgoingSession, packets: &[(Bytes, bool)]) -> Result<(), (usize, DialError)> {
    let mut next = 0;
    let mut acknowledged = vec![false; packets.len()];
    loop {
        while next < packets.len() && dialed.window_left() > 0 {
            let (packet, recoverable) = packets[next].clone();
            dialed.send(SendToken(next as u64), packet, recoverable).expect("there is room in the window");
            next += 1;
        }
        if acknowledged.iter().all(|&it| it) {
            return Ok(());
        }
        match dialed.acknowledged().await {
            Ok(tokens) => tokens.iter().for_each(|token| acknowledged[token.0 as usize] = true),
            Err(error) => return Err((acknowledged.iter().take_while(|&&it| it).count(), error)),
        }
    }
}

/// Sends the messages on a new session and waits until all are acknowledged.
pub fn deliver(address: SocketAddr, messages: &[UserMessage]) {
    let packets: Vec<_> = messages.iter().map(|message| (encoded(message), message.is_recoverable())).collect();
    runtime().block_on(async {
        let mut dialed = connect(address).await.unwrap();
        let sending = tokio::time::timeout(TIMEOUT, send_all(&mut dialed, &packets));
        sending.await.expect("acknowledged in time").unwrap();
        dialed.close().await;
    });
}

pub fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
}

/// A TCP connection on which the test writes raw bytes.
pub struct RawConnection(pub TcpStream);

impl RawConnection {
    pub fn connect(address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.set_nodelay(true).unwrap();
        Self(stream)
    }

    /// Connects and completes the session handshake.
    pub fn open(address: SocketAddr) -> Self {
        let mut raw = Self::connect(address);
        let mut packet = BytesMut::new();
        EstablishConnection::request(source(), Guid::NULL, 1, false).encode(&mut packet);
        raw.write(&packet);
        raw.read(EstablishConnection::PACKET_SIZE);
        packet.clear();
        ConnectionParameters::new(500, 20_000, 64).encode(&mut packet);
        raw.write(&packet);
        raw.read(ConnectionParameters::PACKET_SIZE);
        raw
    }

    pub fn write(&mut self, bytes: &[u8]) {
        self.0.write_all(bytes).unwrap();
    }

    pub fn read(&mut self, count: usize) -> Vec<u8> {
        let mut bytes = vec![0; count];
        self.0.read_exact(&mut bytes).unwrap();
        bytes
    }

    /// Discards incoming data until the bridge closes the connection.
    pub fn wait_for_close(&mut self) {
        let mut rest = [0; 1024];
        loop {
            match test_support::wait::retry_interrupted(|| self.0.read(&mut rest)) {
                Ok(0) => return,
                Ok(_) => {}
                Err(error) if error.kind() == std::io::ErrorKind::ConnectionReset => return,
                Err(error) => panic!("the bridge did not close the connection: {error}"),
            }
        }
    }
}
