//! Remembers the transactional messages that a session has acknowledged although they were not stored.
//!
//! Their sender keeps them, but may leave them to its resend timer and begin its next session with a later message
//! . The order acknowledgment of that message would delete them. So a session may begin after a gap only when it is
//! evident that the sender has nothing older.

use std::collections::BTreeMap;
use std::ops::Range;

use msmq::wire::Guid;

use super::{InSequence, Note, SequenceKey, Stream};

/// Key range of the gaps in the `notes` table.
pub(super) const KEYS: Range<&[u8]> = b"l"..b"m";
/// Any peer can cause gaps, so beyond this number the oldest is forgotten.
const MOST: usize = 10_000;
/// A sender whose sessions end between its resends never goes back within one. Its oldest message is then the one that
/// begins this many sessions in a row. Two are no evidence, because a session acknowledgment can get lost.
const STARTS: u8 = 3;
/// Seconds between two such sessions. A failing connection repeats its first message sooner.
const START_INTERVAL: u64 = 60;

/// A sequence, with its id.
type GapKey = (SequenceKey, u64);

#[derive(Debug)]
struct Gap {
    /// The lowest number that was dropped.
    first: u32,
    /// When it was dropped, in Unix seconds.
    since: u64,
    /// Not on disk, because a crash loses session acknowledgments.
    start: SessionStart,
}

/// The message that began the latest sessions.
#[derive(Clone, Copy, Debug, Default)]
struct SessionStart {
    number: u32,
    count: u8,
    at: u64,
}

impl SessionStart {
    /// Counts a session, and returns whether its first message is the sender's oldest.
    fn repeats(&mut self, number: u32, now: u64) -> bool {
        let is_resend = now >= self.at.saturating_add(START_INTERVAL);
        let count = if number == self.number { self.count.saturating_add(u8::from(is_resend)) } else { 1 };
        *self = Self { number, count, at: now };
        count >= STARTS
    }
}

/// In-memory copy of the gaps. Ahead of the disk during a batch.
#[derive(Debug, Default)]
pub(super) struct Gaps {
    open: BTreeMap<GapKey, Gap>,
    pub(super) changed: Vec<Note>,
}

impl Gaps {
    /// Loads a note from disk. Returns `None` if it is not a valid gap.
    pub(super) fn load(&mut self, key: &[u8], value: &[u8]) -> Option<()> {
        let (source, rest) = key.strip_prefix(KEYS.start)?.split_first_chunk()?;
        let (destination, id) = rest.split_first_chunk()?;
        let (first, since) = value.split_first_chunk()?;
        let sequence = SequenceKey { source: Guid::from_wire(*source), destination: *destination };
        let since = u64::from_be_bytes(since.try_into().ok()?);
        let gap = Gap { first: u32::from_be_bytes(*first), since, start: SessionStart::default() };
        self.open.insert((sequence, u64::from_be_bytes(id.try_into().ok()?)), gap);
        Some(())
    }

    /// Records a message that is dropped. Only the first of a sequence is written.
    pub(super) fn open(&mut self, message: &InSequence, stream: &Stream, now: u64) {
        stream.note_dropped(message);
        let key = key_of(message);
        let first = message.place.number;
        if self.open.get(&key).is_some_and(|gap| gap.first <= first) {
            return;
        }
        self.open.insert(key, Gap { first, since: now, start: SessionStart::default() });
        self.changed.push(note(key, Some([&first.to_be_bytes()[..], &now.to_be_bytes()].concat())));
        if self.open.len() > MOST
            && let Some((&oldest, _)) = self.open.iter().min_by_key(|(_, gap)| gap.since)
        {
            self.remove(oldest);
        }
    }

    /// Returns whether a message follows dropped ones that its sender may still have.
    pub(super) fn holds_back(&mut self, message: &InSequence, stream: &Stream, now: u64) -> bool {
        let place = message.place;
        let Some(gap) = self.open.get_mut(&key_of(message)).filter(|gap| gap.first <= place.previous) else {
            return false;
        };
        match stream.note_dropped(message) {
            // A sender that goes back starts with its oldest message (MS-MQQB 3.1.6.5).
            Some(latest) => place.number > latest,
            None => !gap.start.repeats(place.number, now),
        }
    }

    /// Forgets the gap that an accepted or refused message has reached. Its sender is resending the rest.
    pub(super) fn close(&mut self, message: &InSequence) {
        let key = key_of(message);
        if self.open.get(&key).is_some_and(|gap| gap.first <= message.place.number) {
            self.remove(key);
        }
    }

    fn remove(&mut self, key: GapKey) {
        self.open.remove(&key);
        self.changed.push(note(key, None));
    }
}

fn key_of(message: &InSequence) -> GapKey {
    (message.key, message.place.id.to_u64())
}

fn note((sequence, id): GapKey, value: Option<Vec<u8>>) -> Note {
    Note { key: [KEYS.start, &sequence.source.to_wire(), &sequence.destination, &id.to_be_bytes()].concat(), value }
}

#[cfg(test)]
mod tests {
    use msmq::sequence::SequencePosition;
    use msmq::wire::TxSequenceId;

    use super::*;
    use crate::store::ReturnAddress;

    fn message(sequence: u32, number: u32) -> InSequence {
        let id = TxSequenceId { timestamp: 5, ordinal: sequence };
        InSequence {
            key: SequenceKey { source: Guid::from_wire([1; 16]), destination: [9; 16] },
            place: SequencePosition { id, number, previous: number - 1 },
            from: ReturnAddress::UNKNOWN,
        }
    }

    #[test]
    fn a_gap_is_written_once_and_removed_when_it_is_reached() {
        let mut gaps = Gaps::default();
        for number in 5..100 {
            gaps.open(&message(1, number), &Stream::new(), 0);
        }
        gaps.close(&message(1, 4));
        gaps.close(&message(2, 5));
        assert_eq!(gaps.changed.len(), 1);
        assert!(!gaps.holds_back(&message(1, 5), &Stream::new(), 0));
        assert!(!gaps.holds_back(&message(2, 6), &Stream::new(), 0));
        assert!(gaps.holds_back(&message(1, 6), &Stream::new(), 0));
        gaps.close(&message(1, 5));
        assert!(gaps.open.is_empty());
        assert_eq!(gaps.changed[1], Note { value: None, ..gaps.changed[0].clone() });
    }

    #[test]
    fn only_slow_repeats_of_one_start_show_the_oldest_message() {
        let mut gaps = Gaps::default();
        gaps.open(&message(1, 1), &Stream::new(), 0);
        let mut is_held = |number, now| gaps.holds_back(&message(1, number), &Stream::new(), now);
        assert!((0..100).all(|attempt| is_held(4, 5 * attempt)), "a failing connection");
        assert!((5..10).all(|number| is_held(number, 300 * u64::from(number))), "new messages");
        assert_eq!([4000, 4300, 4600].map(|now| is_held(2, now)), [true, true, false]);
    }

    #[test]
    fn the_oldest_gap_makes_room() {
        let mut gaps = Gaps::default();
        for sequence in 0..=MOST as u32 {
            gaps.open(&message(sequence, 1), &Stream::new(), sequence.into());
        }
        assert_eq!(gaps.open.len(), MOST);
        assert!(!gaps.holds_back(&message(0, 2), &Stream::new(), 0));
        assert!(gaps.holds_back(&message(1, 2), &Stream::new(), 0));
    }
}
