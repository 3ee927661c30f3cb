//! Where messages are kept that came to nothing, whichever way they went.

use bytes::Bytes;

use crate::bridge::queue_names::{DEAD_LETTERS, TRANSACTIONAL_DEAD_LETTERS};
use crate::mqqb::wire::{MessageId, UserHeader, UserMessage};
use crate::store::{NewMessage, QueueId, SetAside, Store, StoreError};

/// The dead-letter queues of this machine.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DeadLetters {
    pub(crate) plain: QueueId,
    pub(crate) transactional: QueueId,
    /// Bytes that each may hold.
    pub(crate) quota: u64,
}

impl DeadLetters {
    /// Makes them when they are not there, with room for so many bytes in each.
    pub(crate) fn open(store: &Store, quota: u64) -> Result<Self, StoreError> {
        let (plain, transactional) = (store.queue(DEAD_LETTERS)?, store.queue(TRANSACTIONAL_DEAD_LETTERS)?);
        let letters = Self { plain, transactional, quota };
        store.limit(letters.plain, quota);
        store.limit(letters.transactional, quota);
        Ok(letters)
    }

    /// The one for a message; what can't be read is not known to be transactional.
    pub(crate) fn of(self, message: Option<&UserMessage>) -> (QueueId, &'static str) {
        self.of_kind(message.and_then(UserMessage::transaction).is_some())
    }

    pub(crate) const fn of_kind(self, is_transactional: bool) -> (QueueId, &'static str) {
        if is_transactional { (self.transactional, TRANSACTIONAL_DEAD_LETTERS) } else { (self.plain, DEAD_LETTERS) }
    }

    /// What becomes of a message that is refused when it comes, when its sender wants dead letters and it is of no transaction
    /// (MS-MQQB 3.1.5.8.8).
    pub(crate) fn letter(
        self,
        message: &UserMessage,
        frame: &Bytes,
        known_as: MessageId,
        why: SetAside,
    ) -> Option<Box<(NewMessage, SetAside)>> {
        if !message.user.has(UserHeader::NEGATIVE_SOURCE_JOURNAL) || message.transaction().is_some() {
            return None;
        }
        let letter = NewMessage {
            queue: self.plain,
            priority: message.base.priority(),
            frame: frame.clone(),
            received_at: why.at,
            duplicate_key: Some(known_as),
            sequence: None,
            foreign: None,
            marks: 0,
            // Anybody can have as many refused as he likes. A route that can't make a dead letter stands still: there has to be
            // room for those.
            queue_quota: self.quota / 2,
            counts_too: None,
            stream: None,
            companions: Vec::new(),
            if_full: None,
        };
        Some(Box::new((letter, why)))
    }
}
