//! State of incoming transactional sequences: one row per sending machine and destination, written in the same
//! transaction as the message that advances it (MS-MQQB 3.1.5.8.6).
//!
//! A sender keeps one sequence per outgoing queue, and one outgoing queue per format name. A destination here is
//! therefore a name, not a queue.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use msmq::sequence::{IncomingSequence, OrderCheck, SequencePosition};
use msmq::wire::{Guid, TxSequenceId};

use super::Stream;
use super::gaps::Gaps;
use super::schema::{SequenceRow, SequenceRowKey};

/// Identifies an incoming transactional sequence by sender and destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SequenceKey {
    /// GUID of the sending queue manager.
    pub source: Guid,
    /// Case-insensitive digest of the destination name as the sender wrote it.
    pub destination: [u8; 16],
}

/// Sequence, position and origin of a transactional message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InSequence {
    /// The sequence that the message belongs to.
    pub key: SequenceKey,
    /// The message's position in the sequence.
    pub place: SequencePosition,
    /// Address for the message's acknowledgments.
    pub from: ReturnAddress,
}

/// Destination for the acknowledgments of a machine's transactional messages (MS-MQQB 3.1.7.17).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReturnAddress {
    /// Source IP address of the messages.
    pub ip: IpAddr,
    /// Whether the messages were addressed by a direct format name (`DirectFormatSession`).
    pub direct: bool,
}

impl ReturnAddress {
    /// Placeholder for messages relayed by another machine, whose origin address is unknown.
    pub const UNKNOWN: Self = Self { ip: IpAddr::V4(Ipv4Addr::UNSPECIFIED), direct: false };

    /// Returns whether this is a real address rather than the placeholder.
    pub fn is_known(&self) -> bool {
        *self != Self::UNKNOWN
    }
}

/// Stored state of an incoming transactional sequence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SequenceState {
    /// Position of the last accepted message.
    pub last: IncomingSequence,
    /// When that message was received, in Unix seconds.
    pub seen: u64,
    /// Origin of that message.
    pub from: ReturnAddress,
}

/// Maximum number of sequences; beyond it the least recently active one is evicted. Its sender starts a new sequence
/// once everything it has sent is acknowledged.
const MOST: usize = 100_000;

/// In-memory copy of the `sequences` table. Ahead of the disk during a batch.
#[derive(Debug, Default)]
pub(super) struct Sequences {
    states: HashMap<SequenceKey, SequenceState>,
    by_age: BTreeSet<(u64, SequenceKey)>,
    changed: BTreeMap<SequenceKey, bool>,
    pub(super) gaps: Gaps,
}

impl Sequences {
    /// Loads one row from disk.
    pub(super) fn load(&mut self, key: &SequenceRowKey, row: &SequenceRow) {
        let (key, state) = decode(key, row);
        self.by_age.insert((state.seen, key));
        self.states.insert(key, state);
    }

    /// Returns whether the message is next in order, and the state of its sequence before it.
    pub(super) fn turn(&self, message: &InSequence) -> (OrderCheck, IncomingSequence) {
        let last = self.states.get(&message.key).map_or_default(|state| state.last);
        (last.turn(message.place), last)
    }

    /// Like `turn`, but a stream may begin later in the sequence, unless it would skip messages that were dropped here.
    pub(super) fn turn_in(
        &mut self,
        stream: Option<&Stream>,
        message: &InSequence,
        now: u64,
    ) -> (OrderCheck, IncomingSequence) {
        let (turn, last) = self.turn(message);
        let Some(stream) = stream else { return (turn, last) };
        let begins_late = turn == OrderCheck::NotYet && stream.reached(message).is_none();
        if begins_late && self.gaps.holds_back(message, stream, now) {
            return (turn, last);
        }
        (stream.turn(message, turn, last), last)
    }

    /// Like `turn_in`, within a transaction. Records the gap if the message is dropped.
    pub(super) fn turn_or_drop(
        &mut self,
        stream: Option<&Stream>,
        message: &InSequence,
        now: u64,
    ) -> (OrderCheck, IncomingSequence) {
        let (turn, last) = self.turn_in(stream, message, now);
        if let (OrderCheck::NotYet, Some(stream)) = (turn, stream) {
            self.gaps.open(message, stream, now);
        }
        (turn, last)
    }

    /// Returns whether the message starts a new sequence from a different IP address than the sender's current
    /// sequence.
    pub(super) fn is_from_elsewhere(&self, message: &InSequence) -> bool {
        let state = self.states.get(&message.key);
        state.is_some_and(|state| {
            state.last.id != message.place.id && state.from.is_known() && state.from.ip != message.from.ip
        })
    }

    /// Advances the sequence past an accepted message.
    pub(super) fn advance(&mut self, message: &InSequence, now: u64) {
        self.gaps.close(message);
        let InSequence { key, place, from } = *message;
        let state = SequenceState { last: IncomingSequence::after(place), seen: now, from };
        if let Some(before) = self.states.insert(key, state) {
            self.by_age.remove(&(before.seen, key));
        }
        self.by_age.insert((now, key));
        self.changed.insert(key, true);
        while self.states.len() > MOST {
            let Some((_, oldest)) = self.by_age.pop_first() else { break };
            self.states.remove(&oldest);
            self.changed.insert(oldest, false);
        }
    }

    /// Returns the changed rows; `None` means delete.
    pub(super) fn changed(&self) -> impl Iterator<Item = (SequenceRowKey, Option<SequenceRow>)> {
        self.changed.keys().map(|key| (encode_key(key), self.states.get(key).map(encode)))
    }

    pub(super) fn is_changed(&self) -> bool {
        !self.changed.is_empty() || !self.gaps.changed.is_empty()
    }

    /// Marks all changes as committed.
    pub(super) fn saved(&mut self) {
        self.changed.clear();
        self.gaps.changed.clear();
    }

    /// Returns the number of rows.
    pub(super) fn rows(&self) -> usize {
        self.states.len()
    }
}

fn encode_key(key: &SequenceKey) -> SequenceRowKey {
    let mut bytes = [0; size_of::<SequenceRowKey>()];
    bytes[..16].copy_from_slice(&key.source.to_wire());
    bytes[16..].copy_from_slice(&key.destination);
    bytes
}

fn encode(state: &SequenceState) -> SequenceRow {
    let SequenceState { last, seen, from } = state;
    let ip = match from.ip {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    };
    let mut row = [0; size_of::<SequenceRow>()];
    row[..8].copy_from_slice(&last.id.to_u64().to_be_bytes());
    row[8..12].copy_from_slice(&last.number.to_be_bytes());
    row[12..20].copy_from_slice(&seen.to_be_bytes());
    row[20] = u8::from(from.direct);
    row[21..].copy_from_slice(&ip.octets());
    row
}

pub(super) fn decode(key: &SequenceRowKey, row: &SequenceRow) -> (SequenceKey, SequenceState) {
    let (mut source, mut destination) = ([0; 16], [0; 16]);
    source.copy_from_slice(&key[..16]);
    destination.copy_from_slice(&key[16..]);
    let (mut id, mut number, mut seen, mut ip) = ([0; 8], [0; 4], [0; 8], [0; 16]);
    id.copy_from_slice(&row[..8]);
    number.copy_from_slice(&row[8..12]);
    seen.copy_from_slice(&row[12..20]);
    ip.copy_from_slice(&row[21..]);
    let id = u64::from_be_bytes(id);
    let id = TxSequenceId { timestamp: (id >> 32) as u32, ordinal: id as u32 };
    let last = IncomingSequence { id, number: u32::from_be_bytes(number) };
    let from = ReturnAddress { ip: IpAddr::V6(Ipv6Addr::from(ip)).to_canonical(), direct: row[20] != 0 };
    (
        SequenceKey { source: Guid::from_wire(source), destination },
        SequenceState { last, seen: u64::from_be_bytes(seen), from },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(source: u8, number: u32) -> InSequence {
        InSequence {
            key: SequenceKey { source: Guid::from_wire([source; 16]), destination: [9; 16] },
            place: SequencePosition { id: TxSequenceId { timestamp: 5, ordinal: 6 }, number, previous: number - 1 },
            from: ReturnAddress { ip: IpAddr::from([10, 1, 2, source]), direct: source.is_multiple_of(2) },
        }
    }

    #[test]
    fn saved_state_loads_unchanged() {
        let mut sequences = Sequences::default();
        let mut table = BTreeMap::new();
        for number in 1..=3 {
            for source in 1..=4 {
                let message = message(source, number);
                assert_eq!(sequences.turn(&message).0, OrderCheck::Now);
                sequences.advance(&message, u64::from(number) * 100);
                assert_eq!(sequences.turn(&message).0, OrderCheck::Past);
            }
            table.extend(sequences.changed().filter_map(|(key, row)| Some((key, row?))));
            sequences.saved();
            assert!(!sequences.is_changed());
        }
        let mut loaded = Sequences::default();
        for (key, row) in &table {
            loaded.load(key, row);
        }
        assert_eq!(loaded.states, sequences.states);
        assert_eq!(loaded.by_age, sequences.by_age);
        assert_eq!(loaded.rows(), 4);
    }

    #[test]
    fn the_longest_idle_sequence_is_evicted() {
        let mut sequences = Sequences::default();
        let of = |n: usize| {
            let mut message = message(1, 1);
            message.key.destination = (n as u128).to_be_bytes();
            message
        };
        for n in 0..=MOST {
            sequences.advance(&of(n), n as u64);
        }
        assert_eq!(sequences.rows(), MOST);
        assert_eq!(sequences.turn(&of(0)).1, IncomingSequence::default());
        assert_eq!(sequences.turn(&of(1)).0, OrderCheck::Past);
        assert_eq!(sequences.changed().filter(|(_, row)| row.is_none()).count(), 1);
    }
}
