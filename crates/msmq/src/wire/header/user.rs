use bytes::{BufMut, BytesMut};

use super::queue_field::QueueFieldLayout;
use crate::wire::reader::Reader;
use crate::wire::writer::Write;
use crate::wire::{Guid, Malformed, QueueField};

/// The header with a message's source, destination and reply queues (MS-MQMQ 2.2.19.2).
///
/// The flags that announce further headers have no fields here; they are derived from the `UserMessage`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserHeader {
    /// The queue manager that originated the message.
    pub source_queue_manager: Guid,
    /// The destination queue manager; null for a direct format name.
    pub queue_manager_address: Guid,
    /// The time to be received, in seconds from the sent time; 0xFFFFFFFF means no limit.
    pub time_to_be_received: u32,
    /// Seconds since 1970 (UTC), by the sender's clock.
    pub sent_time: u32,
    /// The ordinal of the message id, from the sender's counter.
    pub message_id: u32,
    /// The 32 flag bits as received. On output, the type codes, presence bits and delivery mode are derived from the
    /// message.
    pub flags: u32,
    /// `DestinationQueue`.
    pub destination: QueueField,
    /// `AdminQueue`: where acknowledgment messages go.
    pub admin: QueueField,
    /// `ResponseQueue`: where replies go.
    pub response: QueueField,
    /// `ConnectorType`: set by connector applications (Flags.CQ).
    pub connector_type: Option<Guid>,
}

impl UserHeader {
    /// Flags.JN: the sender keeps a copy when delivery fails.
    pub const NEGATIVE_SOURCE_JOURNAL: u32 = 1 << 8;
    /// Flags.JP: the sender keeps a copy when delivery succeeds.
    pub const POSITIVE_SOURCE_JOURNAL: u32 = 1 << 9;
    /// Flags.SH: a `SecurityHeader` is present.
    pub const SECURITY_HEADER: u32 = 1 << 19;
    /// Flags.TH: a `TransactionHeader` is present.
    pub const TRANSACTION_HEADER: u32 = 1 << 20;
    /// Flags.MP: a `MessagePropertiesHeader` is present.
    pub const PROPERTIES_HEADER: u32 = 1 << 21;
    /// Flags.CQ: `ConnectorType` is present.
    pub const CONNECTOR_TYPE: u32 = 1 << 22;
    /// Flags.MQ: a `MultiQueueFormatHeader` is present.
    pub const MULTI_QUEUE_HEADER: u32 = 1 << 23;
    /// Flags.AH: the message was originally sent over HTTP.
    pub const CAME_OVER_HTTP: u32 = 1 << 25;
    /// Flags.HH: a `SoapHeader` is present.
    pub const SOAP_HEADER: u32 = 1 << 28;

    /// Returns the number of routing servers that have forwarded the message (Flags.RC).
    pub const fn hop_count(&self) -> u8 {
        (self.flags & 0x1F) as u8
    }

    /// Returns whether every bit of `mask` is set.
    pub const fn has(&self, mask: u32) -> bool {
        self.flags & mask == mask
    }
}

impl UserHeader {
    /// Size of the fixed part.
    pub const FIXED_SIZE: usize = 16 /* SourceQueueManager */ + 16 /* QueueManagerAddress */ + 4 /* TimeToBeReceived */
        + 4 /* SentTime */ + 4 /* MessageID */ + 4 /* Flags */;
    /// Flags.DM: the delivery mode.
    pub(in crate::wire) const DELIVERY: u32 = 0x3 << 5;
    /// Flags.DM of a recoverable message.
    const RECOVERABLE: u32 = 0x1 << 5;
    /// The type codes of the three queue fields: Flags.DQ, Flags.AQ and Flags.RQ.
    const QUEUE_TYPES: u32 = 0x1FF << 10;
    /// The bits that are derived from the message on output.
    const DERIVED: u32 = Self::DELIVERY
        | Self::QUEUE_TYPES
        | Self::SECURITY_HEADER
        | Self::TRANSACTION_HEADER
        | Self::PROPERTIES_HEADER
        | Self::CONNECTOR_TYPE
        | Self::MULTI_QUEUE_HEADER
        | Self::SOAP_HEADER;

    /// Returns whether the delivery mode (Flags.DM) is recoverable.
    ///
    /// # Errors
    /// Fails on a reserved mode, and on a transactional message that is express.
    pub(in crate::wire) fn is_recoverable(&self) -> Result<bool, Malformed> {
        match self.flags & Self::DELIVERY {
            0 if self.has(Self::TRANSACTION_HEADER) => {
                Err(Malformed::because("UserHeader.Flags.DM", "a transactional message can't be express"))
            }
            0 => Ok(false),
            Self::RECOVERABLE => Ok(true),
            mode => Err(Malformed::value("UserHeader.Flags.DM", u64::from(mode >> 5))),
        }
    }

    /// Decodes an optional header if its presence flag is set.
    pub(in crate::wire) fn announces<T>(
        &self,
        flag: u32,
        decode: impl FnOnce() -> Result<T, Malformed>,
    ) -> Result<Option<T>, Malformed> {
        if self.has(flag) { decode().map(Some) } else { Ok(None) }
    }

    pub(in crate::wire) fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let start = reader.at();
        let source_queue_manager = reader.guid("UserHeader.SourceQueueManager")?;
        let queue_manager_address = reader.guid("UserHeader.QueueManagerAddress")?;
        let time_to_be_received = reader.u32("UserHeader.TimeToBeReceived")?;
        let sent_time = reader.u32("UserHeader.SentTime")?;
        let message_id = reader.u32("UserHeader.MessageID")?;
        let flags = reader.u32("UserHeader.Flags")?;
        let destination = QueueField::decode(QueueFieldLayout::DESTINATION, flags, start, reader)?;
        let admin = QueueField::decode(QueueFieldLayout::ADMIN, flags, start, reader)?;
        let response = QueueField::decode(QueueFieldLayout::RESPONSE, flags, start, reader)?;
        let connector_type = match flags & Self::CONNECTOR_TYPE {
            0 => None,
            _ => Some(reader.guid("UserHeader.ConnectorType")?),
        };
        Ok(Self {
            source_queue_manager,
            queue_manager_address,
            time_to_be_received,
            sent_time,
            message_id,
            flags,
            destination,
            admin,
            response,
            connector_type,
        })
    }

    /// Appends the header. `headers` holds the presence bits of the headers that follow.
    pub(in crate::wire) fn encode(&self, headers: u32, recoverable: bool, out: &mut BytesMut) -> Result<(), Malformed> {
        let start = out.len();
        let mut flags = self.flags & !Self::DERIVED | headers;
        for (place, queue) in self.queues() {
            flags |= u32::from(queue.type_code()) << place.shift;
        }
        if recoverable {
            flags |= Self::RECOVERABLE;
        }
        if self.connector_type.is_some() {
            flags |= Self::CONNECTOR_TYPE;
        }
        out.guid(self.source_queue_manager);
        out.guid(self.queue_manager_address);
        out.put_u32_le(self.time_to_be_received);
        out.put_u32_le(self.sent_time);
        out.put_u32_le(self.message_id);
        out.put_u32_le(flags);
        for (place, queue) in self.queues() {
            queue.encode(place, start, out)?;
        }
        if let Some(connector) = self.connector_type {
            out.guid(connector);
        }
        Ok(())
    }

    const fn queues(&self) -> [(QueueFieldLayout, &QueueField); 3] {
        [
            (QueueFieldLayout::DESTINATION, &self.destination),
            (QueueFieldLayout::ADMIN, &self.admin),
            (QueueFieldLayout::RESPONSE, &self.response),
        ]
    }
}
