//! Limits the received messages that wait for their handler. A sender beyond the limit fills its TCP buffers instead of
//! this process's memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The limit of one session.
const MAX_BYTES: usize = 8 << 20;
/// While all sessions together have this much, each is limited to [`MIN_BYTES`].
const MAX_TOTAL_BYTES: usize = 16 << 20;
/// A session may always read up to this, so that it never waits for the messages of other sessions.
const MIN_BYTES: usize = 256 << 10;

/// The unsettled messages of one session.
#[derive(Debug)]
pub(super) struct Unsettled {
    messages: usize,
    max_messages: usize,
    bytes: usize,
    /// The bytes of all sessions.
    total: Arc<AtomicUsize>,
    /// Own messages that await the peer's acknowledgment. That comes behind the peer's messages, so the shared limit must
    /// not keep the session from reading it.
    awaited: usize,
    has_room: bool,
}

impl Unsettled {
    pub(super) fn new(window: u16, total: Arc<AtomicUsize>) -> Self {
        Self { messages: 0, max_messages: 2 * usize::from(window.max(1)), bytes: 0, total, awaited: 0, has_room: true }
    }

    /// Returns whether the session may read. It changes only with the session's own messages, which wake it.
    pub(super) const fn has_room(&self) -> bool {
        self.has_room
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.messages == 0
    }

    pub(super) fn add(&mut self, size: usize) {
        (self.messages, self.bytes) = (self.messages + 1, self.bytes + size);
        self.update(self.total.fetch_add(size, Ordering::Relaxed) + size);
    }

    pub(super) fn remove(&mut self, size: usize) {
        (self.messages, self.bytes) = (self.messages - 1, self.bytes - size);
        self.update(self.total.fetch_sub(size, Ordering::Relaxed) - size);
    }

    pub(super) fn expect_acknowledgment(&mut self) {
        self.awaited += 1;
        self.update(self.total.load(Ordering::Relaxed));
    }

    pub(super) const fn on_acknowledgment(&mut self) {
        self.awaited -= 1;
    }

    const fn update(&mut self, total: usize) {
        let max_bytes = if total < MAX_TOTAL_BYTES || self.awaited > 0 { MAX_BYTES } else { MIN_BYTES };
        self.has_room = self.bytes < max_bytes && self.messages < self.max_messages;
    }
}

impl Drop for Unsettled {
    fn drop(&mut self) {
        self.total.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a session that has received messages of this size until it had no room.
    fn filled(total: &Arc<AtomicUsize>, size: usize) -> Unsettled {
        let mut session = Unsettled::new(64, Arc::clone(total));
        while session.has_room() {
            session.add(size);
        }
        session
    }

    #[test]
    fn sessions_share_a_limit_but_none_waits_for_the_others() {
        let total = Arc::default();
        let mut sessions = Vec::from([4 << 20, 4 << 20, 4 << 20, 32 << 10, 1024].map(|size| filled(&total, size)));
        assert_eq!(sessions.iter().map(|session| session.messages).collect::<Vec<_>>(), [2, 2, 1, 8, 128]);
        sessions[2].remove(4 << 20);
        assert!(sessions[2].has_room());
        sessions.clear();
        assert_eq!(filled(&total, 4 << 20).messages, 2, "closed sessions no longer count");
    }
}
