use bytes::{BufMut, BytesMut};

use crate::wire::reader::Reader;
use crate::wire::writer::Write;
use crate::wire::{Guid, Malformed};

/// The identifier of a sequence of transactional messages (MS-MQMQ 2.2.18.1.2).
///
/// Ordered as a 64-bit number whose high half is the timestamp.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TxSequenceId {
    /// The high half.
    pub timestamp: u32,
    /// The low half, first on the wire.
    pub ordinal: u32,
}

impl TxSequenceId {
    /// Returns the 64-bit number by which ids are ordered.
    pub const fn to_u64(self) -> u64 {
        (self.timestamp as u64) << 32 | self.ordinal as u64
    }

    /// Decodes the 8-byte wire form: the 64-bit number in little-endian order.
    pub const fn from_wire(bytes: [u8; 8]) -> Self {
        let number = u64::from_le_bytes(bytes);
        Self { timestamp: (number >> 32) as u32, ordinal: number as u32 }
    }

    /// Returns the 8-byte wire form.
    pub const fn to_wire(self) -> [u8; 8] {
        self.to_u64().to_le_bytes()
    }
}

/// The header with a message's position in its transaction and its sequence (MS-MQMQ 2.2.20.5).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionHeader {
    /// The 32 flag bits as received; unused ones are ignored. On output, CG is derived from
    /// `connector_queue_manager`.
    pub flags: u32,
    /// The sequence id.
    pub sequence_id: TxSequenceId,
    /// The message's sequence number, from 1.
    pub sequence_number: u32,
    /// The previous message's sequence number; 0 if there is none.
    pub previous_sequence_number: u32,
    /// `ConnectorQMGuid` (Flags.CG).
    pub connector_queue_manager: Option<Guid>,
}

impl TransactionHeader {
    /// Flags.CG: `ConnectorQMGuid` is present.
    pub const CONNECTOR: u32 = 1;
    /// Flags.FA: a final acknowledgment is requested.
    pub const FINAL_ACK: u32 = 1 << 1;
    /// Flags.FM: the first message of its transaction.
    pub const FIRST: u32 = 1 << 2;
    /// Flags.LM: the last message of its transaction.
    pub const LAST: u32 = 1 << 3;

    /// Returns the 20-bit transaction number (Flags.ID).
    pub const fn transaction_index(&self) -> u32 {
        self.flags >> 4 & 0xF_FFFF
    }

    /// Sets the transaction number (Flags.ID) to the low 20 bits of `index`.
    pub const fn set_transaction_index(&mut self, index: u32) {
        self.flags = self.flags & !(0xF_FFFF << 4) | (index & 0xF_FFFF) << 4;
    }

    /// Returns whether every bit of `mask` is set.
    pub const fn has(&self, mask: u32) -> bool {
        self.flags & mask == mask
    }
}

impl TransactionHeader {
    /// Size of the fixed part.
    pub const FIXED_SIZE: usize = 4 /* Flags */ + 8 /* TxSequenceID */ + 4 /* TxSequenceNumber */ + 4 /* PreviousTxSequenceNumber */;

    pub(in crate::wire) fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let flags = reader.u32("TransactionHeader.Flags")?;
        let sequence_id = TxSequenceId::from_wire(reader.array("TransactionHeader.TxSequenceID")?);
        let sequence_number = reader.u32("TransactionHeader.TxSequenceNumber")?;
        let previous_sequence_number = reader.u32("TransactionHeader.PreviousTxSequenceNumber")?;
        let connector_queue_manager = match flags & Self::CONNECTOR {
            0 => None,
            _ => Some(reader.guid("TransactionHeader.ConnectorQMGuid")?),
        };
        Ok(Self { flags, sequence_id, sequence_number, previous_sequence_number, connector_queue_manager })
    }

    pub(in crate::wire) fn encode(&self, out: &mut BytesMut) {
        out.put_u32_le(self.flags & !Self::CONNECTOR | u32::from(self.connector_queue_manager.is_some()));
        out.put_slice(&self.sequence_id.to_wire());
        out.put_u32_le(self.sequence_number);
        out.put_u32_le(self.previous_sequence_number);
        if let Some(connector) = self.connector_queue_manager {
            out.guid(connector);
        }
    }
}
