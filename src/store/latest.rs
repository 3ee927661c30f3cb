//! Reads the most recently enqueued messages of a queue.

use redb::ReadableTable;

use super::reader::{ReadFailure, read_message};
use super::schema::{self};
use super::{Position, QueueId, Shared, StoreError, StoredMessage};

/// The most recently enqueued messages of a queue, regardless of priority.
#[derive(Clone, Debug, Default)]
pub struct LatestMessages {
    /// The messages, newest first.
    pub messages: Vec<StoredMessage>,
    /// Number of unreadable messages that were skipped.
    pub unreadable: usize,
}

/// See [`super::Store::latest`].
pub(super) fn read(shared: &Shared, queue: QueueId, limit: usize, bytes: usize) -> Result<LatestMessages, StoreError> {
    shared.read(|transaction| {
        let table = transaction.open_table(schema::MESSAGES)?;
        let mut positions: Vec<Position> = Vec::new();
        for inverse_priority in 0..=schema::LOWEST {
            let end = |arrival| schema::message_key(queue, Position { inverse_priority, arrival });
            for entry in table.range(&end(0)..=&end(u64::MAX))?.rev().take(limit) {
                positions.push(schema::position_of(entry?.0.value()));
            }
        }
        positions.sort_unstable_by_key(|position| std::cmp::Reverse(position.arrival));
        positions.truncate(limit);
        let (mut latest, mut left) = (LatestMessages::default(), bytes);
        for position in positions {
            if left == 0 {
                break;
            }
            let key = schema::message_key(queue, position);
            let Some(value) = table.get(&key)? else { continue };
            match read_message(transaction, shared.repeated_below, &key, value.value()) {
                Ok(message) => {
                    left = left.saturating_sub(message.frame.len());
                    latest.messages.push(message);
                }
                Err(ReadFailure::Row(_)) => latest.unreadable += 1,
                Err(ReadFailure::Engine(fault)) => return Err(fault),
            }
        }
        Ok(latest)
    })
}
