//! A bounded wait for the delivery of stored acknowledgment messages.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use msmq::net::Clock;
use parking_lot::Mutex;

use crate::store::{QueueId, Reader, Store};

/// Enough to open a session and get its acknowledgment, which Windows delays by 500 ms.
const TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Waits for acknowledgment messages to be delivered. Shared by all sessions, so that an unreachable machine costs one
/// timeout per outage.
#[derive(Debug)]
pub(crate) struct DeliveryWait {
    store: Store,
    clock: Clock,
    /// The messages on which a wait has timed out.
    overdue: Mutex<HashMap<QueueId, PendingAckSnapshot>>,
}

impl DeliveryWait {
    pub(crate) fn new(store: Store, clock: Clock) -> Self {
        Self { store, clock, overdue: Mutex::default() }
    }

    /// Waits until the messages now in `queue` have left it, or for [`TIMEOUT`]. Does not wait while it has overdue messages.
    pub(super) async fn wait(&self, queue: QueueId) {
        if self.store.depth(queue).messages == 0 {
            return;
        }
        let overdue = self.overdue.lock().get(&queue).cloned();
        if let Some(overdue) = overdue {
            if !overdue.is_delivered(&self.store, queue).await {
                return;
            }
            self.overdue.lock().remove(&queue);
        }
        let snapshot = PendingAckSnapshot::default();
        let delivered = async {
            while !snapshot.is_delivered(&self.store, queue).await {
                self.clock.sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            () = delivered => {}
            () = self.clock.sleep(TIMEOUT) => self.mark_overdue(queue, snapshot.clone()),
        }
    }

    fn mark_overdue(&self, queue: QueueId, snapshot: PendingAckSnapshot) {
        let mut overdue = self.overdue.lock();
        overdue.retain(|queue, _| self.store.depth(*queue).messages > 0);
        if overdue.insert(queue, snapshot).is_none() {
            tracing::warn!(
                event = "acknowledgments_overdue",
                queue = self.store.queue_name(queue),
                "acknowledgments were not delivered in time; the bridge keeps them on disk and retries, and messages \
                 flow meanwhile"
            );
        }
    }
}

/// The messages that a queue held at the first successful check.
#[derive(Clone, Debug, Default)]
struct PendingAckSnapshot(Arc<Mutex<Option<Reader>>>);

impl PendingAckSnapshot {
    /// A read error counts as not delivered; the store reports it.
    async fn is_delivered(&self, store: &Store, queue: QueueId) -> bool {
        let (reader, store) = (Arc::clone(&self.0), store.clone());
        let check = move || {
            let mut reader = reader.lock();
            if reader.is_none() {
                *reader = store.snapshot(queue).ok();
            }
            reader.as_mut().is_some_and(|reader| {
                reader.rewind();
                reader.next(1, 1).is_ok_and(|left| left.is_empty())
            })
        };
        tokio::task::spawn_blocking(check).await.unwrap_or(false)
    }
}

#[cfg(test)]
mod tests {
    use msmq::wire::{Guid, MessageId, QueueField, UserMessage};
    use test_support::event_log::EventLog;

    use super::*;
    use crate::bridge::tracking::acks::companion;
    use crate::store::StoreOptions;

    #[tokio::test(start_paused = true)]
    async fn each_outage_costs_one_timeout() {
        let log = EventLog::capture();
        let folder = tempfile::tempdir().unwrap();
        let options = StoreOptions { quota: 1 << 20, history_lifetime: TIMEOUT, history_rows: 1 };
        let store = Store::open(&folder.path().join("store.redb"), options).unwrap();
        let (queue, clock) = (store.queue("acks").unwrap(), Clock::start());
        let delivery = DeliveryWait::new(store.clone(), clock);
        let message =
            UserMessage::new(MessageId { source: Guid::NULL, ordinal: 1 }, 0, Guid::NULL, QueueField::default());
        let add_and_wait = async || {
            store.submit(companion(queue, "x".into(), &message, 0, u64::MAX), |stored| assert!(stored.is_ok()));
            store.checkpoint().await.unwrap();
            let start = clock.instant(clock.now());
            delivery.wait(queue).await;
            (clock.instant(clock.now()) - start).as_secs()
        };
        let deliver = |count| {
            let messages = store.snapshot(queue).unwrap().next(count, 1024).unwrap();
            let positions = messages.iter().map(|message| message.position).collect();
            futures_executor::block_on(store.remove(queue, positions)).unwrap();
        };
        assert_eq!(add_and_wait().await, 5);
        assert_eq!(add_and_wait().await, 0);
        assert_eq!(log.only("acknowledgments_overdue")["queue"], "acks");
        deliver(1);
        assert_eq!(add_and_wait().await, 5, "the overdue message has left");
        deliver(1);
        assert_eq!(add_and_wait().await, 0, "one overdue message remains");
        deliver(1);
        let start = clock.instant(clock.now());
        tokio::join!(delivery.wait(queue), async {
            clock.sleep(Duration::from_secs(1)).await;
            deliver(1);
        });
        assert_eq!((clock.instant(clock.now()) - start).as_secs(), 1, "delivery ends the wait");
    }
}
