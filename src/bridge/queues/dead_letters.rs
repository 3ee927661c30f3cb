//! The dead-letter queues, which hold undeliverable messages of both directions.

use bytes::Bytes;

use crate::bridge::services::queue_names::{DEAD_LETTERS, TRANSACTIONAL_DEAD_LETTERS};
use crate::mqqb::wire::{MessageId, UserHeader, UserMessage};
use crate::store::{NewMessage, QueueId, SetAside, Store, StoreError};

/// The dead-letter queues of this machine.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DeadLetters {
    pub(crate) plain: QueueId,
    pub(crate) transactional: QueueId,
    /// Size limit of each queue, in bytes.
    pub(crate) quota: u64,
}

impl DeadLetters {
    /// Opens both queues, creating them if necessary, and limits each to `quota` bytes.
    pub(crate) fn open(store: &Store, quota: u64) -> Result<Self, StoreError> {
        let (plain, transactional) = (store.queue(DEAD_LETTERS)?, store.queue(TRANSACTIONAL_DEAD_LETTERS)?);
        let letters = Self { plain, transactional, quota };
        store.limit(letters.plain, quota);
        store.limit(letters.transactional, quota);
        Ok(letters)
    }

    /// Returns the dead-letter queue for a kind of message, and its name.
    pub(crate) const fn of_kind(self, is_transactional: bool) -> (QueueId, &'static str) {
        if is_transactional { (self.transactional, TRANSACTIONAL_DEAD_LETTERS) } else { (self.plain, DEAD_LETTERS) }
    }

    /// Builds the dead letter for a message that is refused on arrival. Returns `None` unless the message is
    /// non-transactional and its sender requested dead-lettering (MS-MQQB 3.1.5.8.8).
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
            // Any sender can cause unlimited refusals, so they get only half the quota. The rest is reserved for
            // routes, which stall if they cannot write a dead letter.
            queue_quota: self.quota / 2,
            counts_too: None,
            stream: None,
            companions: Vec::new(),
            if_full: None,
        };
        Some(Box::new((letter, why)))
    }
}
