//! Decodes a frame of a local queue, which came from a session or was pulled from a queue on Windows.

use std::ops::Deref;

use bytes::Bytes;
use msmq::remote::QueuedPacket;
use msmq::wire::{BaseHeader, Malformed, MessageId, QueuePath, UserMessage};

use super::pulled::{InvalidPulledFrame, PulledPacket};
use super::stored::{InvalidStoredPacket, read_packet};
use crate::config::main_file::machines::split_origin;
use crate::config::names::queue_name::is_journal;

/// A decoded frame.
#[derive(Debug)]
pub(crate) enum StoredPacket {
    Session(SessionMessage),
    Pulled(Box<PulledMessage>),
}

/// A message whose acknowledgments are the bridge's job. Those of a pulled message are Windows' job, so whatever
/// answers a stored message takes this type, and only [`StoredPacket`] creates it.
#[derive(Debug)]
pub(crate) struct SessionMessage(Box<UserMessage>);

/// A decoded message from a queue on Windows.
#[derive(Debug)]
pub(crate) struct PulledMessage {
    /// The machine and queue, such as `win01\private$\orders`.
    pub(crate) origin: String,
    /// When the message reached the queue on Windows, in Unix seconds.
    pub(crate) arrived: u32,
    pub(crate) queued: QueuedPacket,
}

/// Why a frame can't be decoded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UnreadableFrame {
    #[error(transparent)]
    Session(#[from] InvalidStoredPacket),
    #[error("cannot decode the stored packet: {0}")]
    PulledHeader(#[from] InvalidPulledFrame),
    #[error("cannot decode the packet that was pulled from Windows: {0}")]
    PulledPacket(Box<Malformed>),
}

impl StoredPacket {
    pub(crate) fn read(frame: &Bytes) -> Result<Self, UnreadableFrame> {
        Self::read_unless_known(frame, None)
    }

    /// Like [`Self::read`], but uses the message that the frame's session has decoded, if there is one.
    pub(crate) fn read_unless_known(frame: &Bytes, known: Option<Box<UserMessage>>) -> Result<Self, UnreadableFrame> {
        if PulledPacket::is_frame(frame) {
            let PulledPacket { origin, arrived, packet, .. } = PulledPacket::from_frame(frame)?;
            let queued = QueuedPacket::decode(&packet).map_err(|why| UnreadableFrame::PulledPacket(Box::new(why)))?;
            return Ok(Self::Pulled(Box::new(PulledMessage { origin, arrived, queued })));
        }
        Ok(Self::Session(SessionMessage(known.map_or_else(|| read_packet(frame).map(Box::new), Ok)?)))
    }

    pub(crate) fn message(&self) -> &UserMessage {
        match self {
            Self::Session(message) => message,
            Self::Pulled(pulled) => &pulled.queued.message,
        }
    }

    pub(crate) fn pulled(&self) -> Option<&PulledMessage> {
        match self {
            Self::Session(_) => None,
            Self::Pulled(pulled) => Some(pulled),
        }
    }

    /// Like [`Self::into_session`], by reference.
    pub(crate) const fn session(&self) -> Option<&SessionMessage> {
        match self {
            Self::Session(message) => Some(message),
            Self::Pulled(_) => None,
        }
    }

    /// Returns the message unless it was pulled.
    pub(crate) fn into_session(self) -> Option<SessionMessage> {
        match self {
            Self::Session(message) => Some(message),
            Self::Pulled(_) => None,
        }
    }

    /// Returns whether the body was encrypted on its way here. A pulled body is clear nevertheless.
    pub(crate) fn was_encrypted(&self) -> bool {
        self.pulled().map_or_else(|| self.message().is_encrypted(), |pulled| pulled.queued.was_encrypted)
    }
}

impl PulledMessage {
    /// Removes the time to be received unless some of it was left when the message was pulled, at `pulled_at` (Unix
    /// seconds). What Windows hands out has not expired, whatever the field says, and neither copies nor dead letters
    /// ever do.
    pub(crate) fn drop_elapsed_time_limit(&mut self, pulled_at: u64) {
        let user = &mut self.queued.message.user;
        if user.time_to_be_received == BaseHeader::INFINITE {
            return;
        }
        let used = pulled_at.saturating_sub(user.sent_time.into());
        let is_kept_for_ever = split_origin(&self.origin)
            .is_some_and(|(_, queue)| matches!(queue, QueuePath::System(_)) || is_journal(&queue));
        if is_kept_for_ever || used >= user.time_to_be_received.into() {
            user.time_to_be_received = BaseHeader::INFINITE;
        }
    }
}

impl Deref for SessionMessage {
    type Target = UserMessage;

    fn deref(&self) -> &UserMessage {
        &self.0
    }
}

impl From<SessionMessage> for UserMessage {
    fn from(message: SessionMessage) -> Self {
        *message.0
    }
}

/// Returns the message id in the frame of a pulled message, even if the rest of its packet is unreadable.
pub(crate) fn pulled_id(frame: &Bytes) -> Option<MessageId> {
    PulledPacket::from_frame(frame).ok()?.message_id()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The forwarder holds one of each for every message.
    #[test]
    fn pulled_messages_do_not_enlarge_the_types_of_other_messages() {
        assert_eq!(
            size_of::<Result<StoredPacket, UnreadableFrame>>(),
            size_of::<Result<Box<UserMessage>, InvalidStoredPacket>>()
        );
        assert_eq!(size_of::<Option<SessionMessage>>(), size_of::<usize>());
    }
}
