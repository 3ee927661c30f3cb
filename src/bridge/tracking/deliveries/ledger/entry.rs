//! The entries of a shared ledger, and their encoding. Bridges of different versions read each other's entries.

use bytes::{Buf, BufMut, Bytes};
use msmq::wire::{Guid, MessageId, TxSequenceId};

use crate::bridge::tracking::deliveries::tracker::{EntryNumber, SendOutcome};

const MAGIC: [u8; 4] = *b"mqbl";
const VERSION: u8 = 1;
pub(super) const HEADER_BYTES: usize = 46;
pub(super) const RECORD_BYTES: usize = 61;

/// One message of the stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) kind: EntryKind,
    /// A hash of the name of the queue that the route consumes.
    pub(crate) queue: u64,
    pub(crate) bridge: Guid,
    /// A random number for each channel of a bridge.
    pub(crate) writer: u64,
    /// The time stamp of the bridge's current sequences.
    pub(crate) stamp: u32,
    pub(crate) changes: Vec<(MessageId, Change)>,
    pub(crate) sent: Vec<SentMessage>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EntryKind {
    /// A bridge stands by. This ends a term that it still has from an earlier channel.
    Hello = 1,
    /// A bridge begins a term.
    Join = 2,
    Update = 3,
}

/// A message that its bridge is about to send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SentMessage {
    pub(crate) id: MessageId,
    pub(crate) sequence: TxSequenceId,
    pub(crate) number: u32,
    /// See [`Source::destination`](crate::bridge::tracking::deliveries::Source::destination).
    pub(crate) destination: u32,
    pub(crate) fingerprint: [u8; 16],
    /// The flags `HAS_ID` and `NOT_UNIQUE` of its delivery record.
    pub(crate) flags: u8,
    /// The number of its delivery record, by which its bridge finds it after a restart.
    pub(crate) record: EntryNumber,
}

/// What has become of a recorded message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// It needs no more sending.
    Finished(SendOutcome),
    /// Its delivery may be acknowledged from now on.
    Settled,
    /// Its position will not be sent, and nothing can show any more whether it has arrived.
    Void,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum InvalidEntry {
    #[error("it holds a message that no bridge has written")]
    Foreign,
    #[error("it holds an entry of format {0}, which a later version of mqbridge has written")]
    Version(u8),
    #[error("it holds a damaged entry")]
    Damaged,
    #[error("it belongs to a route with another from.queue")]
    OtherQueue,
}

impl Change {
    /// In the order of their codes.
    const ALL: [Self; 5] = [
        Self::Finished(SendOutcome::Delivered),
        Self::Finished(SendOutcome::DeadLetter),
        Self::Finished(SendOutcome::Removed),
        Self::Settled,
        Self::Void,
    ];

    const fn code(self) -> u8 {
        match self {
            Self::Finished(SendOutcome::Delivered) => 0,
            Self::Finished(SendOutcome::DeadLetter) => 1,
            Self::Finished(SendOutcome::Removed) => 2,
            Self::Settled => 3,
            Self::Void => 4,
        }
    }
}

impl Entry {
    /// Whether its bytes are a [`Note`](super::Note).
    pub(crate) fn is_note(&self) -> bool {
        self.kind == EntryKind::Hello && self.bridge.is_null()
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = Vec::with_capacity(64 + 21 * self.changes.len() + RECORD_BYTES * self.sent.len());
        bytes.put_slice(&MAGIC);
        bytes.put_slice(&[VERSION, self.kind as u8]);
        bytes.put_u64(self.queue);
        bytes.put_slice(&self.bridge.to_wire());
        bytes.put_u64(self.writer);
        bytes.put_u32(self.stamp);
        bytes.put_u32(self.changes.len() as u32);
        for (id, change) in &self.changes {
            bytes.put_slice(&id.to_wire());
            bytes.put_u8(change.code());
        }
        for sent in &self.sent {
            bytes.put_slice(&sent.id.to_wire());
            for number in [sent.sequence.timestamp, sent.sequence.ordinal, sent.number, sent.destination] {
                bytes.put_u32(number);
            }
            bytes.put_slice(&sent.fingerprint);
            bytes.put_u8(sent.flags);
            bytes.put_u64(sent.record);
        }
        bytes.put_u32(crc32fast::hash(&bytes));
        bytes.into()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, InvalidEntry> {
        match bytes.strip_prefix(&MAGIC).ok_or(InvalidEntry::Foreign)? {
            [version, ..] if *version > VERSION => Err(InvalidEntry::Version(*version)),
            _ => Self::read(bytes).ok_or(InvalidEntry::Damaged),
        }
    }

    fn read(bytes: &[u8]) -> Option<Self> {
        let (content, checksum) = bytes.split_last_chunk()?;
        if crc32fast::hash(content) != u32::from_be_bytes(*checksum) {
            return None;
        }
        let rest = &mut content.strip_prefix(&MAGIC)?;
        let kind = match take(rest)? {
            [VERSION, 1] => EntryKind::Hello,
            [VERSION, 2] => EntryKind::Join,
            [VERSION, 3] => EntryKind::Update,
            _ => return None,
        };
        let (queue, bridge) = (rest.try_get_u64().ok()?, Guid::from_wire(take(rest)?));
        let (writer, stamp) = (rest.try_get_u64().ok()?, rest.try_get_u32().ok()?);
        let mut entry = Self { kind, queue, bridge, writer, stamp, changes: Vec::new(), sent: Vec::new() };
        for _ in 0..rest.try_get_u32().ok()? {
            let id = MessageId::from_wire(take(rest)?);
            entry.changes.push((id, *Change::ALL.get(usize::from(rest.try_get_u8().ok()?))?));
        }
        while !rest.is_empty() {
            entry.sent.push(SentMessage {
                id: MessageId::from_wire(take(rest)?),
                sequence: TxSequenceId { timestamp: rest.try_get_u32().ok()?, ordinal: rest.try_get_u32().ok()? },
                number: rest.try_get_u32().ok()?,
                destination: rest.try_get_u32().ok()?,
                fingerprint: take(rest)?,
                flags: rest.try_get_u8().ok()?,
                record: rest.try_get_u64().ok()?,
            });
        }
        Some(entry)
    }
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (first, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(*first)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry() -> Entry {
        let id = MessageId { source: Guid::from_wire([1; 16]), ordinal: 2 };
        let sequence = TxSequenceId { timestamp: 3, ordinal: 4 };
        let sent = SentMessage { id, sequence, number: 5, destination: 6, fingerprint: [7; 16], flags: 1, record: 8 };
        let changes = Change::ALL.map(|change| (id, change)).into();
        Entry { kind: EntryKind::Update, queue: 9, bridge: id.source, writer: 10, stamp: 3, changes, sent: vec![sent] }
    }

    #[test]
    fn the_encoding_is_fixed() {
        let id = [&[1; 16][..], &[2, 0, 0, 0]].concat();
        let mut expected = [&b"mqbl\x01\x03"[..], &9_u64.to_be_bytes(), &[1; 16], &10_u64.to_be_bytes()].concat();
        expected.extend([3_u32, 5].into_iter().flat_map(u32::to_be_bytes));
        expected.extend((0..5).flat_map(|code| [&id[..], &[code]].concat()));
        expected.extend(id.iter().copied().chain([3_u32, 4, 5, 6].into_iter().flat_map(u32::to_be_bytes)));
        expected.extend([&[7; 16][..], &[1], &8_u64.to_be_bytes()].concat());
        expected.extend(crc32fast::hash(&expected).to_be_bytes());
        assert_eq!(entry().encode(), expected);
        assert_eq!(Entry::decode(&expected), Ok(entry()));
    }

    #[test]
    fn what_is_not_an_entry_is_named() {
        let bytes = entry().encode();
        assert_eq!(Entry::decode(b"hello"), Err(InvalidEntry::Foreign));
        assert_eq!(Entry::decode(b"mqbl\x02"), Err(InvalidEntry::Version(2)));
        for length in MAGIC.len()..bytes.len() {
            assert_eq!(Entry::decode(&bytes[..length]), Err(InvalidEntry::Damaged));
        }
    }
}
