//! The queues that keep refused messages: one for those from MSMQ, and one for those from brokers. Each has its own
//! quota, so that whoever fills one affects neither the other, nor the dead letters, nor any route.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;

use crate::bridge::services::discard::DiscardReason;
use crate::store::{NewMessage, QueueId, Store, StoreError};

/// A queue for refused messages. It is created on first use. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct RefusedQueue {
    store: Store,
    name: &'static str,
    /// In bytes; 0 if nothing is kept.
    quota: u64,
    id: Arc<OnceLock<QueueId>>,
}

impl RefusedQueue {
    pub(crate) fn new(store: &Store, name: &'static str, quota: u64) -> Self {
        Self { store: store.clone(), name, quota, id: Arc::default() }
    }

    /// Returns why a message that this queue did not take is discarded.
    pub(crate) const fn discard_reason(&self) -> DiscardReason {
        if self.quota == 0 { DiscardReason::KeepingOff } else { DiscardReason::QuotaFull }
    }

    /// Returns the queue and its quota, unless nothing is kept. Afterwards the other methods do not block.
    pub(crate) async fn create(&self) -> Result<Option<(QueueId, u64)>, StoreError> {
        if self.quota == 0 {
            return Ok(None);
        }
        Ok(Some((self.store.queue_when_made(self.name).await?, self.quota)))
    }

    /// Returns the queue if it has room for this many bytes. The first call blocks for a store commit.
    pub(crate) fn with_room_for(&self, bytes: usize) -> Result<Option<QueueId>, StoreError> {
        if bytes as u64 > self.quota {
            return Ok(None);
        }
        let queue = match self.id.get() {
            Some(queue) => *queue,
            None => self.store.queue(self.name).map(|queue| *self.id.get_or_init(|| queue))?,
        };
        Ok((self.store.depth(queue).bytes + bytes as u64 <= self.quota).then_some(queue))
    }

    /// Builds the row that keeps a frame, or returns `None` if there is no room. A flood then causes no disk writes.
    pub(crate) fn row(&self, frame: &Bytes, priority: u8, now: u64) -> Result<Option<NewMessage>, StoreError> {
        let row =
            |queue| NewMessage { queue_quota: self.quota, ..NewMessage::plain(queue, priority, frame.clone(), now) };
        Ok(self.with_room_for(frame.len())?.map(row))
    }
}
