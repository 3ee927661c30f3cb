//! Detects duplicate messages and keeps transactional ones in order.

use std::num::NonZeroUsize;

use lru::LruCache;

use crate::mqqb::sequence::{IncomingSequence, OrderCheck, SequencePosition};
use crate::mqqb::wire::{Guid, UserMessage};

/// Capacity of each cache (message ids and sequences), a few megabytes in total.
const REMEMBERED: NonZeroUsize = NonZeroUsize::MIN.saturating_add(u16::MAX as usize);

/// The message ids and transactional sequences received since the start.
pub(super) struct DuplicateHistory {
    ids: LruCache<(Guid, u32), ()>,
    sequences: LruCache<Guid, IncomingSequence>,
}

impl DuplicateHistory {
    pub(super) fn new() -> Self {
        Self { ids: LruCache::new(REMEMBERED), sequences: LruCache::new(REMEMBERED) }
    }

    /// Records a message if it is next in order ([`OrderCheck::Now`]). For a transactional one, also returns the state of its
    /// sequence.
    pub(super) fn admit(&mut self, message: &UserMessage) -> (OrderCheck, Option<IncomingSequence>) {
        // One key of fixed size for sender and destination.
        let destination = message.destination_text().unwrap_or_default().to_lowercase();
        let stream = Guid::derived(message.id().source, &destination);
        let Some(place) = message.transaction().map(SequencePosition::of) else {
            let is_repeat = self.ids.put((stream, message.id().ordinal), ()).is_some();
            return (if is_repeat { OrderCheck::Past } else { OrderCheck::Now }, None);
        };
        // An unknown sequence starts anywhere: an earlier run may have received its first messages.
        let known = self.sequences.get(&stream).copied();
        match known.map_or(OrderCheck::Now, |sequence| sequence.turn(place)) {
            OrderCheck::Now => {
                let sequence = IncomingSequence::after(place);
                self.sequences.put(stream, sequence);
                (OrderCheck::Now, Some(sequence))
            }
            turn => (turn, known),
        }
    }
}
