//! Removes message rows. Neighbouring rows are removed in one scan, which rewrites each page once.

use redb::{ReadableTable, WriteTransaction};

use super::Batch;
use crate::store::engine_errors::DatabaseFailure;
use crate::store::request_queue::FrameTest;
use crate::store::schema::{self, Row, RowHeader};
use crate::store::{Position, QueueId};

/// Positions at most this far apart are removed in one range scan; more distant ones are looked up separately.
const NEAR: u64 = 32;

/// A removed row. An unreadable one has no header.
pub(super) type RemovedRow = (Position, Option<RowHeader>);

impl Batch<'_, '_> {
    pub(super) fn remove(&mut self, queue: QueueId, positions: &[Position]) -> Result<(), DatabaseFailure> {
        let removed = self.take_rows(queue, positions, |_, _| true)?;
        self.drop_slices(&removed);
        Ok(())
    }

    /// See [`Store::remove_matching`](crate::store::Store::remove_matching).
    pub(super) fn remove_matching(
        &mut self,
        transaction: &WriteTransaction,
        queues: &[QueueId],
        positions: &[Position],
        test: &FrameTest,
    ) -> Result<Vec<Position>, DatabaseFailure> {
        let (slices, mut removed, mut failure) = (transaction.open_table(schema::SLICES)?, Vec::new(), None);
        let mut passes = |position, row: Result<Row<'_>, _>| match row {
            Ok(row) if row.head.slices == 0 => test(position, row.inline),
            Ok(row) => match slices.get(&schema::slice_key(row.head.body, 0)) {
                Ok(first) => first.is_some_and(|first| test(position, first.value())),
                Err(error) => {
                    failure = Some(error);
                    false
                }
            },
            Err(_) => false,
        };
        for queue in queues {
            if removed.len() < positions.len() {
                removed.extend(self.take_rows(*queue, positions, &mut passes)?);
            }
        }
        failure.map_or(Ok(()), Err)?;
        self.drop_slices(&removed);
        Ok(removed.into_iter().map(|(position, _)| position).collect())
    }

    /// Removes the rows at `positions` that `select` accepts, in their order. Leaves their slices.
    pub(super) fn take_rows(
        &mut self,
        queue: QueueId,
        positions: &[Position],
        mut select: impl FnMut(Position, Result<Row<'_>, &'static str>) -> bool,
    ) -> Result<Vec<RemovedRow>, DatabaseFailure> {
        let mut positions = positions.to_vec();
        positions.sort_unstable();
        positions.dedup();
        let mut removed = Vec::with_capacity(positions.len());
        let near =
            |a: &Position, b: &Position| a.inverse_priority == b.inverse_priority && b.arrival - a.arrival <= NEAR;
        for run in positions.chunk_by(near) {
            let (Some(first), Some(last)) = (run.first(), run.last()) else { continue };
            let (first, last) = (schema::message_key(queue, *first), schema::message_key(queue, *last));
            let mut wanted = run;
            self.messages.retain_in(&first..=&last, |key, value| {
                let position = schema::position_of(key);
                while let [gone, rest @ ..] = wanted
                    && *gone < position
                {
                    wanted = rest;
                }
                if wanted.first() != Some(&position) {
                    return true;
                }
                let row = Row::decode(key, value);
                let is_selected = select(position, row);
                removed.extend(is_selected.then(|| (position, row.ok().map(|row| row.head))));
                !is_selected
            })?;
        }
        for (position, head) in &removed {
            // An unreadable row has no known length.
            self.writer_state.ledger.subtract(queue, *position, head.map_or(0, |head| head.length.into()));
        }
        Ok(removed)
    }

    fn drop_slices(&mut self, removed: &[RemovedRow]) {
        let sliced = removed.iter().filter_map(|(_, head)| head.filter(|head| head.slices > 0));
        self.dropped_slices.extend(sliced.map(|head| (head.body, head.slices)));
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::store::{Depth, Enqueued, NewMessage, Store, StoreOptions};

    #[tokio::test]
    async fn matching_messages_are_removed_from_both_queues_whatever_their_size() {
        let folder = tempfile::tempdir().unwrap();
        let options = StoreOptions { quota: u64::MAX, history_lifetime: Duration::ZERO, history_rows: 0 };
        let store = Store::open(&folder.path().join("store.redb"), options).unwrap();
        let [outgoing, sent] = ["outgoing:a", "sent:a"].map(|name| store.queue(name).unwrap());
        let mut positions = Vec::new();
        for (first, size) in b"yn".iter().copied().cycle().zip([70, 70, 2500, 2500, 70_000, 70_000, 70, 70]) {
            let message = NewMessage::plain(outgoing, 0, [vec![first], vec![0; size - 1]].concat().into(), 0);
            let Ok(Enqueued::Stored(position)) = store.restore(message, None).await else { panic!("not stored") };
            positions.push(position);
        }
        // The second call inserts around existing rows.
        store.shift_all(outgoing, positions[1..3].to_vec(), sent).await.unwrap();
        store.shift_all(outgoing, positions[..4].to_vec(), sent).await.unwrap();
        let test = Box::new(|_, start: &[u8]| start.len() >= 70 && start[0] == b'y');
        let removed = store.remove_matching(vec![sent, outgoing], positions[..6].to_vec(), test).await.unwrap();
        assert_eq!(removed, [positions[0], positions[2], positions[4]]);
        assert_eq!(store.depth(sent), Depth { messages: 2, bytes: 2570 });
        assert_eq!(store.depth(outgoing), Depth { messages: 3, bytes: 70_140 });
        assert_eq!(store.message(sent, positions[3]).unwrap().unwrap().frame.len(), 2500);
    }
}
