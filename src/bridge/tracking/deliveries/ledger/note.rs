//! Notes: what the bridges of a ledger tell each other besides its entries.
//!
//! Version 0.3 stops at any entry that it does not know. So a note has the form of a `Hello` from the null GUID, which
//! changes nothing for that version, with JSON in the place of the records. Unknown notes and fields are skipped.

use std::collections::BTreeMap;

use bytes::Bytes;
use msmq::wire::Guid;
use serde::{Deserialize, Serialize};

use super::entry::{HEADER_BYTES, RECORD_BYTES};
use super::{Entry, EntryKind};

/// Covers the time stamp of the first record, which version 0.3 would take for one in use.
const ZEROS: usize = 24;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Note {
    Presence(Presence),
    /// The message ids and classes of final acknowledgments that have reached another bridge than the one with the copy.
    FinalAcks(Vec<(String, u16)>),
}

/// A bridge shows that it is alive.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Presence {
    pub(crate) guid: String,
    pub(crate) name: String,
    /// A random number for each process.
    pub(crate) process: u64,
    pub(crate) role: Role,
    /// The keys that must have the same values on all bridges.
    pub(crate) settings: BTreeMap<String, String>,
    /// See [`Ledger::term_writer`](super::Ledger::term_writer).
    pub(crate) term: Option<u64>,
    /// See [`Ledger::is_idle`](super::Ledger::is_idle).
    pub(crate) is_idle: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Role {
    #[default]
    Standby,
    /// It has found the queue without a consumer, or has cancelled its own and still holds deliveries.
    Claiming,
    Consuming,
    /// Its channel has ended.
    Gone,
}

impl Note {
    pub(crate) fn encode(&self, queue: u64, writer: u64) -> Bytes {
        let (changes, sent) = (Vec::new(), Vec::new());
        let header = Entry { kind: EntryKind::Hello, queue, bridge: Guid::NULL, writer, stamp: 0, changes, sent };
        let mut bytes = header.encode().to_vec();
        bytes.truncate(HEADER_BYTES);
        bytes.extend([0; ZEROS].into_iter().chain(serde_json::to_vec(self).unwrap_or_default()));
        bytes.resize(HEADER_BYTES + (bytes.len() - HEADER_BYTES).next_multiple_of(RECORD_BYTES), b' ');
        bytes.extend(crc32fast::hash(&bytes).to_be_bytes());
        bytes.into()
    }

    /// Reads the bytes of an entry that [is a note](Entry::is_note).
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes.split_last_chunk::<4>()?.0.get(HEADER_BYTES + ZEROS..)?).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn for_the_first_format_a_note_is_a_hello_without_a_bridge_or_time_stamp() {
        for length in 0..2 * RECORD_BYTES {
            let note = Note::Presence(Presence { name: "n".repeat(length), ..Presence::default() });
            let bytes = note.encode(9, 10);
            let entry = Entry::decode(&bytes).unwrap();
            assert!(entry.is_note() && entry.changes.is_empty());
            assert_eq!((entry.queue, entry.writer, entry.stamp, entry.sent[0].sequence.timestamp), (9, 10, 0, 0));
            assert_eq!(Note::decode(&bytes), Some(note));
        }
    }

    #[test]
    fn the_encoding_is_fixed_and_may_grow() {
        let decode = |json: &str| Note::decode(&[&[0; HEADER_BYTES + ZEROS], json.as_bytes(), &[0; 4]].concat());
        assert_eq!(decode(r#"{"final-acks":[["id",7]]}"#), Some(Note::FinalAcks(vec![("id".to_owned(), 7)])));
        let presence = r#"{"presence":{"guid":"","name":"","process":0,"role":"gone","settings":{},"term":null,
            "is_idle":false,"prefetch":6000,"later":1}}"#;
        assert_eq!(decode(presence), Some(Note::Presence(Presence { role: Role::Gone, ..Presence::default() })));
        assert_eq!(decode(r#"{"later":1}"#), None);
    }
}
