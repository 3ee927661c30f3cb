//! Finds the copies in the store at the start, before an answer can arrive for them.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use msmq::wire::UserHeader;

use super::ArrivalChecks;
use crate::bridge::routes::outgoing_marks::OutgoingMarks;
use crate::bridge::services::stored::{read_id, read_user_flags};
use crate::bridge::tracking::queues::outgoing::copies::{Copies, CopyState, SentCopy};
use crate::bridge::tracking::queues::outgoing::queue::OutgoingQueue;
use crate::store::{QueueId, StoreError, StoredMessage};

/// The first rows of an outgoing queue that the last run may have sent: those in flight, and those being removed.
const MAX_IN_TRANSIT: usize = 512;
const READ_BYTES: usize = 4 << 20;

impl ArrivalChecks {
    pub(crate) async fn load(self: &Arc<Self>) -> Result<(), StoreError> {
        let this = Arc::clone(self);
        let load_all = move || this.outgoing.all().iter().try_for_each(|queue| this.load_queue(queue));
        tokio::task::spawn_blocking(load_all).await.map_err(|_| StoreError::Closed)?
    }

    fn load_queue(&self, queue: &OutgoingQueue) -> Result<(), StoreError> {
        let Some(&sent) = queue.sent_queue.get() else { return Ok(()) };
        let (mut in_transit, mut kept) = (Vec::new(), Vec::new());
        self.read(queue.id, MAX_IN_TRANSIT, |row| {
            let state = if row.may_be_repeated { CopyState::Sent } else { CopyState::Unsent };
            in_transit.extend(copy_of(queue, row, state));
        })?;
        self.read(sent, usize::MAX, |row| {
            let is_request = OutgoingMarks::from_bits(row.marks).is_request;
            let state = if is_request { CopyState::Request } else { CopyState::Sent };
            // One with a reason has failed, and waits for room among the dead letters.
            kept.extend(copy_of(queue, row, state).filter(|_| row.reason.is_none()));
        })?;
        *queue.copies() = Copies::restored(in_transit, kept, self.services.clock.now());
        Ok(())
    }

    /// Visits the first rows of a queue, with the starts of their frames.
    fn read(&self, queue: QueueId, mut most: usize, mut visit: impl FnMut(&StoredMessage)) -> Result<(), StoreError> {
        let mut reader = self.services.store.reader(queue);
        reader.read_only_headers();
        while most > 0 && !reader.is_at_end() {
            match reader.next(most.min(MAX_IN_TRANSIT), READ_BYTES) {
                Ok(rows) => {
                    most -= rows.len();
                    rows.iter().for_each(&mut visit);
                }
                // The store reports damage, and the row stays where it is.
                Err(StoreError::Unreadable { position, .. }) => reader.skip(position),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

/// Returns the copy for a row whose arrival is checked. Notes on `queue` if the row is transactional instead.
fn copy_of(queue: &OutgoingQueue, row: &StoredMessage, state: CopyState) -> Option<SentCopy> {
    let (id, flags) = read_id(&row.frame).zip(read_user_flags(&row.frame))?;
    if flags & UserHeader::TRANSACTION_HEADER != 0 {
        queue.awaits_final_acks.store(true, Ordering::Relaxed);
        return None;
    }
    let is_journaled = flags & UserHeader::POSITIVE_SOURCE_JOURNAL != 0;
    let copy = SentCopy { position: row.position, id, state, is_journaled };
    OutgoingMarks::from_bits(row.marks).checks_arrival.then_some(copy)
}
