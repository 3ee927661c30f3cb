use super::reader::Reader;
use super::{
    BaseHeader, DeliveryMode, Frame, Malformed, MessageClass, MessageProperties, SessionHeader, TransactionHeader,
    UserHeader, UserMessage,
};

/// A correctly framed user message that cannot be decoded. Gives access to the parts that are still readable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UndecodableMessage {
    frame: Frame,
    why: Malformed,
}

impl UndecodableMessage {
    /// Wraps the frame of a user message and the reason why decoding failed.
    pub(crate) const fn new(frame: Frame, why: Malformed) -> Self {
        Self { frame, why }
    }

    /// Returns the raw packet.
    pub const fn frame(&self) -> &Frame {
        &self.frame
    }

    /// Returns the decoding error.
    pub const fn why(&self) -> Malformed {
        self.why
    }

    /// Returns whether the sender counts the message as recoverable. A transactional message always counts, regardless
    /// of its delivery mode.
    pub fn is_recoverable(&self) -> bool {
        self.is_transactional() || self.flags() & UserHeader::DELIVERY != 0
    }

    /// Returns whether the flags mark the message as transactional.
    pub fn is_transactional(&self) -> bool {
        self.flags() & UserHeader::TRANSACTION_HEADER != 0
    }

    /// Returns `UserHeader.Flags`, which is at a fixed offset in every message.
    fn flags(&self) -> u32 {
        let at = BaseHeader::SIZE + UserHeader::FIXED_SIZE - 4;
        let flags = self.frame.bytes().get(at..).and_then(<[u8]>::first_chunk);
        flags.copied().map_or(0, u32::from_le_bytes)
    }

    /// Returns the piggybacked session acknowledgment: the last 16 bytes, whether or not `PacketSize` counts them
    ///
    pub fn session(&self) -> Option<SessionHeader> {
        let header = self.frame.bytes().last_chunk().map(SessionHeader::decode);
        header.filter(|_| self.frame.base().has(BaseHeader::SESSION_HEADER))
    }

    /// Decodes the leading headers of the message, if they are readable.
    pub fn beginning(&self) -> Option<UserMessage> {
        UserMessage::decode_beginning(&self.frame)
    }

    /// Returns the bytes after the base header that stay the same when the message is resent, for duplicate detection.
    /// Omits what a sender may rewrite: the session acknowledgment, the remaining lifetime and the previous sequence
    /// number.
    pub fn lasting(&self) -> [&[u8]; 3] {
        const LIFETIME: usize = BaseHeader::SIZE + 16 /* SourceQueueManager */ + 16 /* QueueManagerAddress */;
        let bytes = self.frame.bytes();
        let session = if self.frame.base().has(BaseHeader::SESSION_HEADER) { SessionHeader::SIZE } else { 0 };
        let end = bytes.len() - session.min(bytes.len());
        let mut reader = Reader::new(bytes, BaseHeader::SIZE, end);
        let header = UserHeader::decode(&mut reader).ok().filter(|user| user.has(UserHeader::TRANSACTION_HEADER));
        let previous = header.map_or(end, |_| reader.at() + TransactionHeader::FIXED_SIZE - 4);
        let part = |from: usize, to: usize| bytes.get(from.min(end)..to.clamp(from.min(end), end)).unwrap_or_default();
        [part(BaseHeader::SIZE, LIFETIME), part(LIFETIME + 4, previous), part(previous + 4, end)]
    }
}

impl UserMessage {
    /// Decodes only the user header and transaction header of a message whose later headers may be malformed.
    pub fn decode_beginning(frame: &Frame) -> Option<Self> {
        let base = frame.base();
        if base.has(BaseHeader::INTERNAL) {
            return None;
        }
        let mut reader = Reader::new(frame.bytes(), BaseHeader::SIZE, frame.packet_size());
        let user = UserHeader::decode(&mut reader).ok()?;
        let transaction = user.announces(UserHeader::TRANSACTION_HEADER, || TransactionHeader::decode(&mut reader));
        let delivery = match transaction {
            Ok(Some(transaction)) => DeliveryMode::Transactional(transaction),
            _ if user.flags & UserHeader::DELIVERY != 0 => DeliveryMode::Recoverable,
            _ => DeliveryMode::Express,
        };
        Some(Self {
            base,
            user,
            delivery,
            security: None,
            properties: MessageProperties::new(MessageClass::NORMAL),
            debug: None,
            soap: None,
            multi_queue: None,
            trailer: bytes::Bytes::new(),
            session: None,
        })
    }
}
