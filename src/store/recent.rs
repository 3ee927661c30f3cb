//! Copies of a queue's newest rows, so that a reader that keeps up with the writer needs no read transaction.

use std::collections::BTreeMap;

use super::{Position, StoredMessage};

/// A reader that is further behind reads from the disk.
const MAX_BYTES: usize = 4 << 20;

/// What one commit has changed in a queue.
#[derive(Debug, Default)]
pub(super) struct RowChanges {
    pub(super) added: usize,
    /// Copies of some or all of the added rows.
    pub(super) copies: Vec<StoredMessage>,
    /// The highest arrival number among the removed rows.
    pub(super) newest_removed: Option<u64>,
}

/// Identifies one call of [`RecentRows::begin`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Recording(u64);

/// Holds every row that was added since [`RecentRows::begin`] and not taken yet. Whatever would make that untrue ends
/// the recording, and the reader returns to the disk.
#[derive(Debug, Default)]
pub(super) struct RecentRows {
    recordings: u64,
    is_recording: bool,
    rows: BTreeMap<Position, StoredMessage>,
    bytes: usize,
    /// No copy has a lower arrival number.
    oldest: Option<u64>,
}

impl RecentRows {
    /// Starts anew. Call it before reading the disk, so that each row is in that read or recorded here.
    pub(super) fn begin(&mut self) -> Recording {
        *self = Self { recordings: self.recordings + 1, is_recording: true, ..Self::default() };
        Recording(self.recordings)
    }

    pub(super) fn end(&mut self) {
        *self = Self { recordings: self.recordings, ..Self::default() };
    }

    pub(super) fn on_commit(&mut self, RowChanges { added, copies, newest_removed }: RowChanges) {
        let bytes = self.bytes + copies.iter().map(|row| row.frame.len()).sum::<usize>();
        let may_be_removed = self.oldest.is_some_and(|oldest| newest_removed >= Some(oldest));
        if !self.is_recording || copies.len() != added || may_be_removed || bytes > MAX_BYTES {
            return self.end();
        }
        self.bytes = bytes;
        self.oldest = self.oldest.or_else(|| copies.first().map(|row| row.position.arrival));
        self.rows.extend(copies.into_iter().map(|row| (row.position, row)));
    }

    pub(super) const fn is_complete(&self, recording: Recording) -> bool {
        self.is_recording && self.recordings == recording.0
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Takes the first row in reading order.
    pub(super) fn pop(&mut self) -> Option<StoredMessage> {
        let (position, row) = self.rows.pop_first()?;
        self.bytes -= row.frame.len();
        self.oldest = match self.rows.first_key_value().zip(self.rows.last_key_value()) {
            None => None,
            Some(((first, _), (last, _))) if first.inverse_priority == last.inverse_priority => Some(first.arrival),
            Some(_) => self.oldest.min(Some(position.arrival)),
        };
        Some(row)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::Bytes;
    use futures_util::FutureExt;
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use crate::store::{
        DeliveryRecord, NewDelivery, NewMessage, Position, ProtectedRow, QueueId, Reader, Store, StoreOptions,
    };

    fn open(folder: &tempfile::TempDir) -> (Store, QueueId) {
        let options = StoreOptions { quota: u64::MAX, history_lifetime: Duration::ZERO, history_rows: 0 };
        let store = Store::open(&folder.path().join("store.redb"), options).unwrap();
        let queue = store.queue("outgoing:test").unwrap();
        (store, queue)
    }

    /// Returns once the readers are woken.
    async fn deliver(store: &Store, queue: QueueId, number: u64, priority: u8, size: usize) -> Position {
        let record = DeliveryRecord { number, source: 0, fingerprint: [0; 16], flags: 0, kept_id: None };
        let message = NewMessage::plain(queue, priority, Bytes::from(vec![number as u8; size]), number);
        let position = store
            .store_delivery(NewDelivery::new(ProtectedRow(message), "r".into(), record, None, false))
            .await
            .unwrap();
        store.checkpoint().await.unwrap();
        position
    }

    #[tokio::test]
    async fn a_reader_that_keeps_up_does_not_wait_for_the_disk() {
        let folder = tempfile::tempdir().unwrap();
        let (store, queue) = open(&folder);
        let mut reader = store.reader(queue).following();
        deliver(&store, queue, 0, 3, 10).await;
        assert_eq!(reader.read(8, 1 << 20).await.unwrap().len(), 1);
        let position = deliver(&store, queue, 1, 3, 10).await;
        let rows = reader.read(8, 1 << 20).now_or_never().unwrap().unwrap();
        assert_eq!(rows, Vec::from_iter(store.message(queue, position).unwrap()));
    }

    #[tokio::test]
    async fn it_reads_the_same_as_a_reader_of_the_disk() {
        let folder = tempfile::tempdir().unwrap();
        let (store, queue) = open(&folder);
        let (mut following, mut plain) = (store.reader(queue).following(), store.reader(queue));
        let (mut random, mut positions) = (StdRng::seed_from_u64(47), Vec::new());
        for step in 0..600 {
            match random.random_range(0..40) {
                0 => [&mut following, &mut plain].into_iter().for_each(Reader::rewind),
                1 => positions.push(deliver(&store, queue, step, 3, 3 << 20).await),
                2 => {
                    let message = NewMessage::plain(queue, 3, Bytes::from_static(b"no delivery"), step);
                    store.restore(message, None).await.unwrap();
                }
                3..12 if !positions.is_empty() => {
                    let position = positions.swap_remove(random.random_range(0..positions.len()));
                    store.remove(queue, vec![position]).await.unwrap();
                }
                12..24 => positions.push(deliver(&store, queue, step, random.random_range(2..5), 100).await),
                _ => {
                    let limit = random.random_range(1..8);
                    assert_eq!(following.read(limit, 1 << 20).await, plain.next(limit, 1 << 20), "step {step}");
                }
            }
        }
    }
}
