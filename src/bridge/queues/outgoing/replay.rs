//! Puts dead letters back into an outgoing queue.

use super::{OutgoingQueueError, OutgoingQueues};
use crate::bridge::services::stored::deadline;
use crate::mqqb::wire::{TransactionHeader, UserMessage};
use crate::store::{NewMessage, QueueId, StoredMessage};

impl OutgoingQueues {
    /// Builds the row that resends a dead letter. An expired message gets a new sent time. A transactional one gets a
    /// new sequence number, which is derived from the row's position.
    pub(crate) fn replayed(
        &self,
        queue: QueueId,
        stored: &StoredMessage,
        mut message: UserMessage,
    ) -> Result<NewMessage, OutgoingQueueError> {
        if message.transaction().is_some_and(|header| header.has(TransactionHeader::FINAL_ACK)) {
            self.keep_until_final(queue)?;
        }
        let now = self.0.clock.unix_now();
        let (frame, received_at) = if deadline(&message).is_some_and(|deadline| now > deadline) {
            // No signature covers the sent time.
            message.user.sent_time = u32::try_from(now).unwrap_or(u32::MAX);
            (message.to_packet().map_err(|malformed| OutgoingQueueError::Never(malformed.to_string()))?, now)
        } else {
            (stored.frame.clone(), stored.received_at)
        };
        Ok(NewMessage {
            marks: stored.marks,
            ..NewMessage::plain(queue, stored.position.priority(), frame, received_at)
        })
    }
}
