use bytes::Bytes;

use super::CloseCause;
use crate::wire::{Frame, Guid, UserMessage};

/// An event that a session reports to its driver.
#[derive(Debug)]
pub enum Event {
    /// The handshake is complete.
    Opened {
        /// The queue manager at the other end.
        remote: Guid,
    },
    /// A message was received.
    Received {
        /// The decoded message.
        message: Box<UserMessage>,
        /// The raw packet.
        frame: Frame,
        /// The receipt, which the driver must settle.
        receipt: Receipt,
    },
    /// The peer has acknowledged this message: as received if it is express, as stored if it is recoverable.
    Acknowledged(SendToken),
    /// The window has space again after [`Session::send`](super::Session::send) refused a message.
    Writable,
    /// The session has ended. Write what remains in [`Session::poll_transmit`](super::Session::poll_transmit), then
    /// close the connection.
    Closed(CloseCause),
}

/// The token for settling one received message with [`Session::settle`](super::Session::settle). The message is not
/// acknowledged before that. Only a session creates receipts, and they cannot be copied.
///
/// A receipt is valid only for the session that issued it; other sessions ignore it.
#[derive(Debug, PartialEq, Eq)]
#[must_use = "a message whose receipt is not settled is never acknowledged, nor is any recoverable one after it"]
pub struct Receipt {
    /// The identity of the issuing session.
    pub(super) session: u64,
    /// The message's number within the session, without wrap-around.
    pub(super) number: u64,
}

/// The outcome of a received message. The session acknowledges both: the protocol has the receiver discard a rejected
/// message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Settled {
    /// The message is safe: on disk, confirmed by the next hop, or a duplicate of such a message.
    Stored,
    /// The message was refused, and the refusal is recorded.
    Rejected,
}

/// A message to be sent.
#[derive(Clone, Debug)]
pub struct Outgoing {
    /// The caller's identifier for the message.
    pub token: SendToken,
    /// The encoded packet, without a `SessionHeader`. It is sent unchanged.
    pub packet: Bytes,
    /// Whether the message is recoverable or transactional.
    pub recoverable: bool,
    /// Whether the message is an `OrderAck` or `FinalAck`. The session first acknowledges everything settled so far.
    pub alone: bool,
}

/// The caller's identifier for a sent message; returned once in [`Event::Acknowledged`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SendToken(pub u64);
