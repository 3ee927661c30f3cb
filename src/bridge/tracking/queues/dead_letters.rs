//! The dead-letter queues, which hold undeliverable messages of both directions.

use bytes::Bytes;
use msmq::wire::{UserHeader, UserMessage};

use crate::bridge::services::queue_names::{DEAD_LETTERS, TRANSACTIONAL_DEAD_LETTERS};
use crate::store::{NewMessage, QueueId, Store, StoreError};

/// The dead-letter queues of this machine.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DeadLetters {
    pub(crate) plain: QueueId,
    pub(crate) transactional: QueueId,
    /// Size limit of each queue, in bytes.
    quota: u64,
}

impl DeadLetters {
    /// Opens both queues, creating them if necessary. Each may hold `quota` bytes.
    pub(crate) fn open(store: &Store, quota: u64) -> Result<Self, StoreError> {
        let (plain, transactional) = (store.queue(DEAD_LETTERS)?, store.queue(TRANSACTIONAL_DEAD_LETTERS)?);
        Ok(Self { plain, transactional, quota: quota.min(store.max_queue_bytes()) })
    }

    /// Returns the dead-letter queue for a kind of message, and its name.
    pub(crate) const fn of_kind(self, is_transactional: bool) -> (QueueId, &'static str) {
        if is_transactional { (self.transactional, TRANSACTIONAL_DEAD_LETTERS) } else { (self.plain, DEAD_LETTERS) }
    }

    /// Returns how far a dead letter of this size may fill its queue. One that exceeds the quota by itself fits into an
    /// empty queue; it would otherwise block its route for ever.
    pub(crate) fn quota_for(self, bytes: usize) -> u64 {
        self.quota.max(bytes as u64)
    }

    /// Builds the dead letter for a message that is refused on arrival. Returns `None` unless the message is
    /// non-transactional and its sender requested dead-lettering (MS-MQQB 3.1.5.8.8).
    pub(crate) fn row(self, message: &UserMessage, frame: &Bytes, now: u64) -> Option<NewMessage> {
        let is_requested = message.user.has(UserHeader::NEGATIVE_SOURCE_JOURNAL) && message.transaction().is_none();
        is_requested.then(|| NewMessage {
            // Any sender can cause unlimited refusals, so they get only half the quota. The rest is reserved for
            // routes, which stall if they cannot write a dead letter.
            queue_quota: self.quota / 2,
            ..NewMessage::plain(self.plain, message.base.priority(), frame.clone(), now)
        })
    }
}
