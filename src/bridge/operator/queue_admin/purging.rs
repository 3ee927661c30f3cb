//! Removes messages for `queue purge`.

use msmq::wire::MessageClass;

use super::naming::QueueKind;
use super::selection::{Purpose, Selection};
use super::{Condition, OperationCounts, QueueAdmin, QueueError, Selector, decode};
use crate::bridge::services::queue_names::TRANSACTIONAL_DEAD_LETTERS;
use crate::bridge::tracking::deliveries::tracker::SendOutcome;

/// A purge in progress. Dropping it ends the purge; messages already removed are not restored.
pub struct Purge {
    queues: QueueAdmin,
    selection: Selection,
    selector: Selector,
    tally: OperationCounts,
}

impl QueueAdmin {
    /// Starts removing the messages that are currently in a queue. Senders of waiting messages get `NACK_Q_PURGED`
    /// (MS-MQMQ 2.2.18.1.6); dead letters, journal copies and pulled messages cause no acknowledgment.
    pub fn begin_purge(&self, name: &str, selector: Selector) -> Result<Purge, QueueError> {
        // A script with an unset variable would delete everything.
        if selector.filters.iter().any(|it| matches!(it, Condition::Reason(part) if part.trim().is_empty())) {
            return Err(QueueError::Senseless("an empty reason would select all messages".to_owned()));
        }
        let selection = self.select_to_change(name, &selector, Purpose::Purge)?;
        Ok(Purge { queues: self.clone(), selection, selector, tally: OperationCounts::default() })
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
        if self.selection.check_step()? {
            return Ok(true);
        }
        let (most, is_dry_run) = (self.selector.step_size(self.tally.messages), self.selector.dry_run);
        if most == 0 {
            return Ok(false);
        }
        let mut reader_lock = if is_dry_run { None } else { self.selection.lock().await? };
        let queue = self.selection.read()?;
        self.tally.unreadable = self.selection.unreadable;
        let Some(queue) = queue else { return Ok(false) };
        let (mut purged, mut companions) = (Vec::new(), Vec::new());
        while purged.len() < most
            && let Some(message) = self.selection.pop(&queue)?
        {
            let packet = decode(&message.stored);
            let is_transactional = packet.as_ref().is_some_and(|packet| packet.message().transaction().is_some());
            if queue.kind == QueueKind::Outgoing && is_transactional {
                self.tally.unfit += 1;
                let why =
                    || format!("it is transactional; move it to {TRANSACTIONAL_DEAD_LETTERS}, and purge it there");
                self.tally.unfit_reason.get_or_insert_with(why);
                continue;
            }
            if queue.kind.owes_acknowledgments() && !is_dry_run {
                companions.extend(self.queues.answers(packet.as_ref(), MessageClass::NACK_Q_PURGED));
            }
            purged.push(message);
        }
        if !is_dry_run && !purged.is_empty() {
            let positions: Vec<_> = purged.iter().map(|message| message.stored.position).collect();
            self.queues.store.remove_with(queue.id, positions.clone(), companions).await?;
            if let Some(reader_lock) = &mut reader_lock {
                for position in &positions {
                    reader_lock.published.remove(position);
                }
            }
            self.queues.deliveries.removed(queue.id, &positions, SendOutcome::Removed);
            for message in &purged {
                self.queues.count_purged(&queue, message);
            }
        }
        self.tally.messages += purged.len() as u64;
        self.tally.bytes += purged.iter().map(|message| message.stored.frame.len() as u64).sum::<u64>();
        Ok(true)
    }
}

impl Drop for Purge {
    fn drop(&mut self) {
        if self.tally.messages > 0 && !self.selector.dry_run {
            tracing::warn!(
                event = "queue_purged", queue = %self.selection.name, count = self.tally.messages, bytes = self.tally.bytes,
                "an operator purged a queue"
            );
        }
    }
}
