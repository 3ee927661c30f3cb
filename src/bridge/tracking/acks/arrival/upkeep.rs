//! The task that removes the copies which answers have decided, and the oldest ones where they take too much room.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use msmq::net::Stop;

use super::failing::Failure;
use super::{ArrivalChecks, warn_of_removal};
use crate::bridge::routes::outgoing_marks::OutgoingMarks;
use crate::bridge::services::stored::until_written;
use crate::bridge::tracking::queues::outgoing::copies::Decided;
use crate::bridge::tracking::queues::outgoing::queue::OutgoingQueue;
use crate::store::{Position, QueueId, StoreError};

const TICK: Duration = Duration::from_secs(1);
/// While copies are added, their size is checked this often.
const SIZE_INTERVAL: Duration = Duration::from_millis(20);
/// Above this size, copies are released between ticks, while the store still has their pages in its cache.
const BUSY_BYTES: u64 = 512 << 10;
/// The copies in one commit, so that other writes are not delayed for long.
const BATCH: usize = 2048;
/// Programs create single-use response queues, and a destination with copies counts towards the limit of destinations.
const MAX_DESTINATIONS: usize = 1000;
/// Copies are dropped unless the volume has room for this much more.
const VOLUME_HEADROOM: u64 = 32 << 20;

impl ArrivalChecks {
    pub(crate) async fn run(self: Arc<Self>, mut stop: Stop) {
        tokio::select! {
            // It ends only when the store is closed.
            _ = self.maintain() => {}
            () = stop.requested() => {}
        }
    }

    async fn maintain(&self) -> Result<(), StoreError> {
        let clock = self.services.clock;
        let mut next_tick = clock.now() + TICK;
        loop {
            tokio::select! {
                () = clock.sleep_until(next_tick) => {}
                () = self.has_kept.notified() => clock.sleep(SIZE_INTERVAL).await,
            }
            let with_copies = |queue: Arc<OutgoingQueue>| {
                let sent = queue.sent_queue.get().copied().filter(|_| !queue.copies().is_empty())?;
                Some((queue, sent))
            };
            let queues: Vec<_> = self.outgoing.with_sent_queue().into_iter().filter_map(with_copies).collect();
            if clock.now() >= next_tick {
                // All at the same moment, so that a slow disk does not shorten the time between two ticks of a queue.
                let tick = |(queue, sent): &(Arc<_>, _)| self.tick(queue, *sent, queues.len() > MAX_DESTINATIONS);
                let decisions: Vec<_> = queues.iter().map(tick).collect();
                next_tick = clock.now() + TICK;
                for ((queue, sent), Decided { released, in_doubt }) in queues.iter().zip(decisions) {
                    self.fail_in_doubt(queue, *sent, &in_doubt).await?;
                    self.release_all(queue, *sent, &released).await?;
                }
            }
            for (queue, sent) in queues.iter().filter(|(_, sent)| self.services.store.depth(*sent).bytes > BUSY_BYTES) {
                let released = queue.copies().release_early();
                self.release_all(queue, *sent, &released).await?;
            }
            while !queues.is_empty() && self.drop_excess(&queues).await? {}
        }
    }

    fn tick(&self, queue: &OutgoingQueue, sent: QueueId, is_crowded: bool) -> Decided {
        let mut copies = queue.copies();
        // Read under the lock, so that no copy is added in between.
        if self.services.store.depth(sent).messages == 0 {
            copies.on_emptied();
        }
        copies.on_tick(is_crowded, self.services.clock.now())
    }

    async fn fail_in_doubt(
        &self,
        queue: &OutgoingQueue,
        sent: QueueId,
        in_doubt: &[Position],
    ) -> Result<(), StoreError> {
        let (store, clock) = (&self.services.store, self.services.clock);
        let failed = |error: &StoreError| warn_of_removal(queue, error);
        let Some(&last) = in_doubt.last() else { return Ok(()) };
        // The requests may leave first. If the bridge stops before the end, this mark keeps the rest in doubt.
        let mark = || store.shift_marking(sent, vec![last], sent, vec![(last, OutgoingMarks::REQUEST)]);
        if let Err(StoreError::Closed) = until_written(clock, mark(), mark, failed).await {
            return Err(StoreError::Closed);
        }
        for positions in in_doubt.chunks(BATCH) {
            let _disposal = queue.disposal.lock().await;
            let fail = || self.fail(queue, sent, positions.iter().map(|it| (*it, Failure::Unanswered)).collect());
            if let Err(StoreError::Closed) = until_written(clock, fail(), fail, failed).await {
                return Err(StoreError::Closed);
            }
        }
        queue.progress.notify_one();
        Ok(())
    }

    async fn release_all(
        &self,
        queue: &OutgoingQueue,
        sent: QueueId,
        positions: &[Position],
    ) -> Result<(), StoreError> {
        for positions in positions.chunks(BATCH) {
            let _disposal = queue.disposal.lock().await;
            self.release(queue, sent, positions).await?;
        }
        Ok(())
    }

    /// Drops some of the oldest copies of each queue that has too many, and returns whether there were any. The store
    /// needs its room for messages that have not been delivered yet.
    async fn drop_excess(&self, queues: &[(Arc<OutgoingQueue>, QueueId)]) -> Result<bool, StoreError> {
        let store = &self.services.store;
        let share = if store.check_volume(VOLUME_HEADROOM).is_err() {
            0
        } else if store.total_depth().bytes > store.quota() / 4 * 3 {
            store.quota() / 64
        } else {
            u64::MAX
        };
        let mut has_dropped = false;
        for (queue, sent) in queues {
            // Failed messages that fill the quota stop their route, and are no reason to drop others.
            let quota = if queue.stranded_by().is_some() { u64::MAX } else { queue.sent_quota.load(Ordering::Relaxed) };
            if store.depth(*sent).bytes >= quota.min(share) || queue.copies().is_overfull() {
                let oldest = queue.copies().drop_oldest();
                has_dropped |= !oldest.is_empty();
                self.release_all(queue, *sent, &oldest).await?;
            }
        }
        Ok(has_dropped)
    }
}
