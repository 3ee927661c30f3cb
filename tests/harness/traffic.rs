//! Helpers that send MSMQ traffic to the bridge.

use std::net::SocketAddr;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::{Bytes, BytesMut};
use msmq::net::{Clock, dial};
use msmq::session::{Event, SendToken, Session, SessionSettings};
use msmq::wire::{DeliveryMode, FrameSplitter, Guid, UserMessage};
use test_support::wait::TIMEOUT;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};

pub const SOURCE: Guid = Guid::from_wire([9; 16]);

pub fn now() -> u32 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() as u32
}

pub fn message(queue: &str, ordinal: u32) -> UserMessage {
    let mut message = crate::harness::bridge::message(SOURCE, &format!(r"OS:bridge01\private$\{queue}"), ordinal);
    message.properties.set_body(Bytes::from(ordinal.to_string()), 8);
    message
}

pub fn express(queue: &str, ordinal: u32) -> UserMessage {
    UserMessage { delivery: DeliveryMode::Express, ..message(queue, ordinal) }
}

/// Sends messages on a new session. Returns whether they were acknowledged.
pub async fn send(bridge: SocketAddr, messages: &[UserMessage]) -> bool {
    let settings = SessionSettings::new(SOURCE);
    let mut dialed = dial(Clock::start(), &[bridge], Guid::NULL, settings, TIMEOUT).await.unwrap();
    for (token, message) in (0..).zip(messages) {
        dialed.send(SendToken(token), message.to_packet().unwrap(), message.is_recoverable()).unwrap();
    }
    let mut left = messages.len();
    while left > 0 {
        match tokio::time::timeout(TIMEOUT, dialed.acknowledged()).await.unwrap() {
            Ok(acknowledged) => left -= acknowledged.len(),
            Err(_) => return false,
        }
    }
    dialed.close().await;
    true
}

/// Opens an idle session from the address `local` with the given queue manager GUID.
pub async fn open_from(local: [u8; 4], bridge: SocketAddr, queue_manager: Guid) -> TcpStream {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind(SocketAddr::from((local, 0))).unwrap();
    let mut stream = socket.connect(bridge).await.unwrap();
    let clock = Clock::start();
    let mut session = Session::initiator(SessionSettings::new(queue_manager), Guid::NULL, clock.now());
    let (cutter, mut input) = (FrameSplitter::new(4 << 20), BytesMut::new());
    loop {
        while let Some(bytes) = session.poll_transmit() {
            stream.write_all(&bytes).await.unwrap();
        }
        match session.poll_event() {
            Some(Event::Opened { .. }) => return stream,
            Some(other) => panic!("{other:?}"),
            None => {}
        }
        let read = tokio::time::timeout(TIMEOUT, stream.read_buf(&mut input)).await.expect("a session");
        assert!(read.unwrap() > 0, "the bridge has closed the connection");
        while let Some(frame) = cutter.cut(&mut input).unwrap() {
            session.handle_frame(clock.now(), frame);
        }
    }
}
