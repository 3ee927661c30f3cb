use bytes::BytesMut;

use super::reader::Reader;
use super::{
    BaseHeader, ConnectionParameters, EstablishConnection, Frame, InternalHeader, Malformed, SessionAck, UserMessage,
};

/// A decoded packet (MS-MQQB 3.1.5.1.1).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Packet {
    /// The request or response that opens a session.
    Establish(EstablishConnection),
    /// The request or response with the session's timeouts and window.
    Parameters(ConnectionParameters),
    /// A stand-alone session acknowledgment.
    SessionAck(SessionAck),
    /// A user message of any kind.
    User(Box<UserMessage>),
}

/// The kinds of user message that the protocol distinguishes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UserKind {
    /// A message for a queue: an application message or an acknowledgment message.
    Message,
    /// In-order acknowledgment of transactional messages.
    OrderAck,
    /// Final acknowledgment of a transactional message.
    FinalAck,
}

impl Packet {
    /// Decodes a packet from its frame.
    ///
    /// # Errors
    /// The error names the malformed field. The session must then be closed.
    pub fn decode(frame: &Frame) -> Result<Self, Malformed> {
        let base = frame.base();
        if !base.has(BaseHeader::INTERNAL) {
            return Ok(Self::User(Box::new(UserMessage::decode(frame)?)));
        }
        let mut reader = Reader::new(frame.bytes(), BaseHeader::SIZE, frame.bytes().len());
        let (internal, packet_type) = InternalHeader::decode(base, &mut reader)?;
        match packet_type {
            InternalHeader::SESSION_ACK => {
                SessionAck::decode(internal, frame.packet_size(), &mut reader).map(Self::SessionAck)
            }
            InternalHeader::ESTABLISH_CONNECTION => {
                EstablishConnection::decode(internal, &mut reader).map(Self::Establish)
            }
            InternalHeader::CONNECTION_PARAMETERS => {
                ConnectionParameters::decode(internal, &mut reader).map(Self::Parameters)
            }
            other => Err(Malformed::value("InternalHeader.Flags.PT", u64::from(other))),
        }
    }

    /// Appends the packet to `out`. A decoded packet yields exactly its original bytes.
    ///
    /// # Errors
    /// As [`UserMessage::encode`]; other packets always encode.
    pub fn encode(&self, out: &mut BytesMut) -> Result<(), Malformed> {
        match self {
            Self::Establish(packet) => packet.encode(out),
            Self::Parameters(packet) => packet.encode(out),
            Self::SessionAck(packet) => packet.encode(out),
            Self::User(message) => return message.encode(out),
        }
        Ok(())
    }

    /// Returns the packet's name in the specification, such as `EstablishConnection`.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Establish(_) => "EstablishConnection",
            Self::Parameters(_) => "ConnectionParameters",
            Self::SessionAck(_) => "SessionAck",
            Self::User(_) => "UserMessage",
        }
    }
}
