//! Detects duplicate messages and keeps transactional ones in order.

use std::net::SocketAddr;
use std::num::NonZeroUsize;

use lru::LruCache;

use crate::sequence::{IncomingSequence, OrderCheck, SequencePosition};
use crate::wire::{Guid, UserMessage};

/// Capacity of each cache (message ids, sequences and their sessions), a few megabytes in total.
const REMEMBERED: NonZeroUsize = NonZeroUsize::MIN.saturating_add(u16::MAX as usize);

/// The message ids and transactional sequences that the program has acknowledged.
#[derive(Debug)]
pub(super) struct DuplicateHistory {
    /// Stream, number and sent time. A sender that was restored uses its numbers again for other messages.
    ids: LruCache<(Guid, u32, u32), ()>,
    sequences: LruCache<Guid, IncomingSequence>,
    /// The sessions that have carried a message of each sequence.
    sessions: LruCache<(SocketAddr, Guid), ()>,
}

impl DuplicateHistory {
    pub(super) fn new() -> Self {
        Self {
            ids: LruCache::new(REMEMBERED),
            sequences: LruCache::new(REMEMBERED),
            sessions: LruCache::new(REMEMBERED),
        }
    }

    pub(super) fn check(&mut self, message: &UserMessage, session: SocketAddr) -> OrderCheck {
        let stream = stream_of(message);
        let Some(place) = message.transaction().map(SequencePosition::of) else {
            let is_repeat = self.ids.get(&(stream, message.id().ordinal, message.user.sent_time)).is_some();
            return if is_repeat { OrderCheck::Past } else { OrderCheck::Now };
        };
        // An unknown sequence starts anywhere: an earlier run may have received its first messages. The start is kept,
        // so that no later message overtakes this one if the program does not acknowledge it.
        let start = IncomingSequence { id: place.id, number: place.number.saturating_sub(1) };
        let sequence = self.sequences.get_or_insert_mut(stream, || start);
        // A session begins with the oldest message that no receiver has acknowledged.
        if self.sessions.put((session, stream), ()).is_none() && sequence.turn(place) == OrderCheck::NotYet {
            *sequence = start;
        }
        sequence.turn(place)
    }

    pub(super) fn record(&mut self, message: &UserMessage) {
        let stream = stream_of(message);
        if let Some(header) = message.transaction() {
            self.sequences.put(stream, IncomingSequence::after(SequencePosition::of(header)));
        } else {
            self.ids.put((stream, message.id().ordinal, message.user.sent_time), ());
        }
    }

    /// Returns the state of a transactional message's sequence.
    pub(super) fn sequence(&self, message: &UserMessage) -> Option<IncomingSequence> {
        message.transaction().and_then(|_| self.sequences.peek(&stream_of(message)).copied())
    }
}

/// Returns one key of fixed size for sender and destination.
fn stream_of(message: &UserMessage) -> Guid {
    Guid::derived(message.id().source, &message.destination_text().unwrap_or_default().to_lowercase())
}
