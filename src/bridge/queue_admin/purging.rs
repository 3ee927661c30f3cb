//! Removes all messages from a queue for `queue purge`.

use super::naming::{QueueKind, ResolvedQueue};
use super::{OperationCounts, QueueAdmin, QueueError, QueueSnapshot, STEP, decode};
use crate::bridge::deliveries::tracker::SendOutcome;
use crate::bridge::services::queue_names::TRANSACTIONAL_DEAD_LETTERS;
use crate::bridge::services::stored_packet::StoredPacket;
use crate::mqqb::wire::MessageClass;

/// A purge in progress. Dropping it ends the purge; messages already removed are not restored.
pub struct Purge {
    queues: QueueAdmin,
    queue: ResolvedQueue,
    messages: QueueSnapshot,
    tally: OperationCounts,
}

impl QueueAdmin {
    /// Starts removing the messages that are currently in a queue. Senders of waiting messages get `NACK_Q_PURGED`
    /// (MS-MQMQ 2.2.18.1.6); dead letters, journal copies and pulled messages cause no acknowledgment.
    pub fn begin_purge(&self, queue: &str) -> Result<Purge, QueueError> {
        let queue = self.find(queue)?;
        let messages = QueueSnapshot::of(self, &queue)?;
        Ok(Purge { queues: self.clone(), queue, messages, tally: OperationCounts::default() })
    }
}

impl Purge {
    /// Returns the counts of messages removed so far.
    pub const fn tally(&self) -> &OperationCounts {
        &self.tally
    }

    /// Removes the next batch, and returns whether there may be more.
    pub async fn step(&mut self) -> Result<bool, QueueError> {
        self.queues.check_not_stopping()?;
        let mut reader_lock = self.queues.reader_lock(&self.queue).await?;
        let messages = self.messages.next(STEP)?;
        self.tally.unreadable = self.messages.unreadable;
        if messages.is_empty() {
            return Ok(false);
        }
        let waited = matches!(self.queue.kind, QueueKind::Route | QueueKind::SubQueue | QueueKind::NoRoute);
        let (mut positions, mut companions, mut bytes) = (Vec::new(), Vec::new(), 0);
        let mut purged = Vec::new();
        for stored in &messages {
            let message = decode(stored).and_then(StoredPacket::into_session);
            let is_transactional = message.as_ref().is_some_and(|message| message.transaction().is_some());
            if self.queue.kind == QueueKind::Outgoing && is_transactional {
                self.tally.unfit += 1;
                let why =
                    || format!("it is transactional; move it to {TRANSACTIONAL_DEAD_LETTERS}, and purge it there");
                self.tally.unfit_reason.get_or_insert_with(why);
                continue;
            }
            if waited {
                companions.extend(self.queues.answers(message.as_ref(), MessageClass::NACK_Q_PURGED));
            }
            bytes += stored.frame.len() as u64;
            positions.push(stored.position);
            purged.push(stored);
        }
        let count = positions.len() as u64;
        self.queues.store.remove_with(self.queue.id, positions.clone(), companions).await?;
        if let Some(reader_lock) = &mut reader_lock {
            for position in &positions {
                reader_lock.published.remove(position);
            }
        }
        self.queues.deliveries.removed(self.queue.id, &positions, SendOutcome::Removed);
        for stored in purged {
            self.queues.count_purged(&self.queue, stored);
        }
        self.tally.messages += count;
        self.tally.bytes += bytes;
        Ok(true)
    }
}

impl Drop for Purge {
    fn drop(&mut self) {
        if self.tally.messages > 0 {
            tracing::warn!(
                event = "queue_purged", queue = %self.queue.name, count = self.tally.messages, bytes = self.tally.bytes,
                "an operator purged a queue"
            );
        }
    }
}
