//! Records which message ids may have been forwarded straight from memory.
//!
//! Before a message enters a head, a note on disk reserves a block of its sender's ordinals. The note is deleted in a
//! transaction that also writes the block's history and sequence state. A note found at startup therefore means that
//! this state may be lost: a message in that block that is not a known duplicate is marked as a possible redelivery.

use std::collections::{HashMap, HashSet};
use std::ops::Range;

use msmq::wire::{Guid, MessageId};

use crate::store::Note;

/// Key range of the reservations in the `notes` table.
pub(in crate::store) const KEYS: Range<&[u8]> = b"r"..b"s";
/// A block has 4,096 ordinals: few commits for a busy sender, and few redelivery marks after a crash.
const BLOCK_BITS: u32 = 12;
/// Seconds without a message after which a block is released.
const IDLE: u64 = 60;
/// Idle timeout in seconds for a block found at startup. Its sender may be offline for weeks.
const IDLE_IN_DOUBT: u64 = 90 * 24 * 3600;
/// At this many blocks, all unused ones are released. Senders choose their ids, so the number must be bounded.
const MOST: usize = 65_536;

/// A range of consecutive message ordinals from one sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(in crate::store) struct IdBlock(Guid, u32);

impl IdBlock {
    pub(in crate::store) const fn of(id: MessageId) -> Self {
        Self(id.source, id.ordinal >> BLOCK_BITS)
    }

    fn note(self, since: Option<u64>) -> Note {
        let key = [KEYS.start, &self.0.to_wire(), &self.1.to_be_bytes()].concat();
        Note { key, value: since.map(|since| since.to_be_bytes().to_vec()) }
    }
}

/// In-memory copy of the reserved id blocks. Ahead of the disk during a batch.
#[derive(Debug, Default)]
pub(in crate::store) struct IdReservations {
    /// Blocks reserved since the store was opened, with their last use in Unix seconds.
    current: HashMap<IdBlock, u64>,
    /// Blocks found on disk at startup, whose messages may already have been forwarded.
    in_doubt: HashMap<IdBlock, u64>,
    changed: Vec<Note>,
    /// The entry of `current` that was written last. It saves two lookups for most messages.
    latest: Option<(IdBlock, u64)>,
}

impl IdReservations {
    /// Loads a note from disk. Returns `None` if it is not a valid reservation.
    pub(in crate::store) fn load(&mut self, key: &[u8], value: &[u8]) -> Option<()> {
        let (source, number) = key.strip_prefix(KEYS.start)?.split_first_chunk()?;
        let block = IdBlock(Guid::from_wire(*source), u32::from_be_bytes(number.try_into().ok()?));
        self.in_doubt.insert(block, u64::from_be_bytes(value.try_into().ok()?));
        Some(())
    }

    pub(in crate::store) fn has(&self, id: MessageId) -> bool {
        let block = IdBlock::of(id);
        self.latest.is_some_and(|(latest, _)| latest == block) || self.current.contains_key(&block)
    }

    pub(in crate::store) fn is_in_doubt(&self, id: MessageId) -> bool {
        self.in_doubt.contains_key(&IdBlock::of(id))
    }

    pub(in crate::store) fn is_crowded(&self) -> bool {
        self.current.len() >= MOST
    }

    /// Reserves a block, or keeps it reserved.
    pub(in crate::store) fn reserve(&mut self, block: IdBlock, now: u64) {
        let is_latest = self.latest.replace((block, now)) == Some((block, now));
        if !is_latest && self.current.insert(block, now).is_none() {
            self.changed.push(block.note(Some(now)));
        }
    }

    /// Releases the blocks that are not `in_use` and are idle at `now`; without `now`, all that are not `in_use`.
    /// Blocks in doubt are released only by timeout.
    pub(in crate::store) fn release(&mut self, now: Option<u64>, in_use: &HashSet<IdBlock>) {
        let Self { current, in_doubt, changed, latest } = self;
        *latest = None;
        let is_over = |used: u64, after: u64| now.map(|now| used.saturating_add(after) < now);
        let idle = current.extract_if(|block, used| is_over(*used, IDLE).unwrap_or(true) && !in_use.contains(block));
        let mut released: Vec<_> = idle.collect();
        released.extend(
            in_doubt.extract_if(|block, used| is_over(*used, IDLE_IN_DOUBT) == Some(true) && !in_use.contains(block)),
        );
        released.retain(|(block, _)| !current.contains_key(block) && !in_doubt.contains_key(block));
        changed.extend(released.into_iter().map(|(block, _)| block.note(None)));
    }

    /// Returns the notes to write.
    pub(in crate::store) fn changed(&self) -> &[Note] {
        &self.changed
    }

    /// Marks all changes as committed.
    pub(in crate::store) fn saved(&mut self) {
        self.changed.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_released_block_must_be_reserved_on_disk_again() {
        let (mut reservations, id) = (IdReservations::default(), MessageId::default());
        for _ in 0..2 {
            assert!(!reservations.has(id));
            reservations.saved();
            for now in [5, 5, 100, 100] {
                reservations.reserve(IdBlock::of(id), now);
            }
            reservations.release(Some(100 + IDLE), &HashSet::new());
            assert_eq!((reservations.has(id), reservations.changed().len()), (true, 1));
            reservations.reserve(IdBlock::of(id), 5);
            reservations.release(None, &HashSet::new());
        }
    }
}
