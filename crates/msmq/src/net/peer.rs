use std::fmt;
use std::net::SocketAddr;

use crate::wire::{Frame, Guid, UserMessage};

/// A received message and the peer that sent it.
#[derive(Debug)]
pub struct ReceivedMessage {
    /// The decoded message.
    pub message: Box<UserMessage>,
    /// The raw packet.
    pub frame: Frame,
    /// The remote end of the session that delivered it.
    pub peer: Peer,
}

/// The machine at the other end of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peer {
    /// The remote address.
    pub address: SocketAddr,
    /// The local address of the connection.
    pub local: SocketAddr,
    /// The queue manager GUID that the peer claims; null before the handshake.
    pub queue_manager: Guid,
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.address.fmt(f)
    }
}
