//! Ordering of the messages of one session: they are stored in order or not at all.

use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use lru::LruCache;
use msmq::sequence::{IncomingSequence, OrderCheck};
use parking_lot::Mutex;

use super::{InSequence, SequenceKey};

/// The messages of one session. Once one fails to be stored, all later ones fail too, so that the sender retransmits
/// them in order.
#[derive(Clone, Debug, Default)]
pub struct Stream(Arc<StreamState>);

#[derive(Debug, Default)]
struct StreamState {
    broken: AtomicBool,
    ended: AtomicBool,
    course: Mutex<Option<SequenceProgress>>,
}

/// Progress of the transactional sequences seen in this stream, including refused messages.
#[derive(Debug)]
struct SequenceProgress {
    last: LruCache<SequenceKey, IncomingSequence>,
    /// Sequences that started in this stream after a gap. Kept until `began_late` reports them.
    late: Vec<(SequenceKey, IncomingSequence, IncomingSequence)>,
    /// The latest message of each sequence that was left with its sender.
    dropped: LruCache<SequenceKey, IncomingSequence>,
}

impl Default for SequenceProgress {
    fn default() -> Self {
        Self { last: LruCache::new(SEQUENCES), late: Vec::new(), dropped: LruCache::sparse(SEQUENCES) }
    }
}

/// Maximum number of sequences tracked per stream. An evicted one is treated as new.
const SEQUENCES: NonZeroUsize = NonZeroUsize::new(1024).unwrap();
/// Maximum number of unreported sequence gaps.
const MOST_LATE: usize = 64;

impl Stream {
    /// Creates a stream with no failures.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns whether a message of this stream could not be stored.
    pub fn is_broken(&self) -> bool {
        self.0.broken.load(Ordering::Acquire)
    }

    /// Marks the stream as broken, so that no further message of it is stored.
    pub(crate) fn break_off(&self) {
        self.0.broken.store(true, Ordering::Release);
    }

    pub(super) fn end(&self) {
        self.0.ended.store(true, Ordering::Release);
    }

    /// Returns whether the stream is broken or ended, so that the sender will retransmit its remaining messages.
    pub(super) fn is_over(&self) -> bool {
        self.is_broken() || self.0.ended.load(Ordering::Acquire)
    }

    /// Returns a value that is unique among live streams.
    pub(super) fn identity(&self) -> usize {
        Arc::as_ptr(&self.0).addr()
    }

    /// If this message was accepted after a gap in its sequence, returns the sequence's state before the gap. Reports
    /// each gap once.
    pub fn began_late(&self, message: &InSequence) -> Option<IncomingSequence> {
        let mut course = self.0.course.lock();
        let late = &mut course.as_mut()?.late;
        let taken = IncomingSequence::after(message.place);
        let at = late.iter().position(|(key, first, _)| *key == message.key && *first == taken)?;
        Some(late.swap_remove(at).2)
    }

    /// Returns whether this stream has reached the message's sequence position, whether or not the message was stored.
    pub(crate) fn has_seen(&self, message: &InSequence) -> bool {
        self.reached(message).is_some_and(|number| number >= message.place.number)
    }

    /// Returns the number that this stream has reached in the message's sequence; `None` if it has not begun it.
    pub(crate) fn reached(&self, message: &InSequence) -> Option<u32> {
        let last = *self.0.course.lock().as_ref()?.last.peek(&message.key)?;
        (last.id == message.place.id).then_some(last.number)
    }

    /// Records a message that is left with its sender. Returns the number of the previous one of its sequence.
    pub(super) fn note_dropped(&self, message: &InSequence) -> Option<u32> {
        let dropped = IncomingSequence::after(message.place);
        let before = self.0.course.lock().get_or_insert_default().dropped.put(message.key, dropped)?;
        (before.id == dropped.id).then_some(before.number)
    }

    /// Adjusts the order check `turn`, made against the stored state `last`, for what this stream has seen.
    ///
    /// The first message of a session is accepted whatever predecessor it names; the caller has checked `gaps`. A message
    /// refused in this stream counts as seen even if it did not advance the stored sequence.
    pub(super) fn turn(&self, message: &InSequence, turn: OrderCheck, last: IncomingSequence) -> OrderCheck {
        let InSequence { key, place, .. } = message;
        let mut course = self.0.course.lock();
        let course = course.get_or_insert_default();
        let before = course.last.get(key).copied().filter(|before| before.id == place.id);
        let turn = match (turn, before) {
            (OrderCheck::NotYet, None) if place.number > 0 => {
                course.late.truncate(MOST_LATE - 1);
                course.late.push((*key, IncomingSequence::after(*place), last));
                OrderCheck::Now
            }
            (OrderCheck::NotYet, Some(before)) => before.turn(*place),
            (turn, _) => turn,
        };
        if matches!(turn, OrderCheck::Now | OrderCheck::Past) {
            course.last.put(*key, IncomingSequence::after(*place));
        }
        turn
    }
}
