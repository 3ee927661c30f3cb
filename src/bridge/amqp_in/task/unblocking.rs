//! Detects when a blocked route can resume, without consuming a delivery as a probe.

use std::time::Duration;

use connector_api::Fault;

use super::ConsumerTask;
use crate::bridge::amqp_in::consumer::{BlockReason, DroppedDeliveries};
use crate::bridge::services::backoff::Backoff;
use crate::bridge::services::store_fault::store_fault;
use crate::store::{QueueId, StoreError, VolumeSpace};

/// The longest wait for space: unread messages may keep a queue half full forever. Equal to RabbitMQ's consumer
/// timeout.
const MAX_SPACE_WAIT: Duration = Duration::from_mins(30);

impl ConsumerTask {
    /// Waits until many of the requeued messages fit, so that each is requeued only a few times.
    pub(super) async fn wait_for_space(&self, DroppedDeliveries { queue, count, bytes }: DroppedDeliveries) {
        tracing::warn!(
            event = "deliveries_returned", route = %self.route.config.name, count, bytes,
            "deliveries did not fit into memory while the route was blocked, and went back to the broker"
        );
        let Some(queue) = queue else { return };
        let (clock, mut backoff) = (self.services.clock, Backoff::new());
        let deadline = clock.now() + MAX_SPACE_WAIT;
        while self.check_quota(queue, bytes).is_err() && clock.now() < deadline {
            clock.sleep(backoff.step((self.services.chance)())).await;
        }
    }

    pub(super) async fn wait_until_cleared(&self, obstacle: &BlockReason) {
        let mut backoff = Backoff::new();
        while let Some(fault) = self.check(obstacle).await {
            self.fail(fault);
            self.services.clock.sleep(backoff.step((self.services.chance)())).await;
        }
    }

    /// Returns why the route is still blocked, or `None` if it is not.
    async fn check(&self, obstacle: &BlockReason) -> Option<Fault> {
        let config = &self.route.config;
        match obstacle {
            BlockReason::Deferred(job) => {
                if let Err(lack) = self.protector.check(&config.to.queue, config.protection).await {
                    return Some(lack.into_fault());
                }
                match self.translate_for_queue(job).await.err()? {
                    why if why.is_waited_for(&config.to.queue) => Some(why.into_fault()),
                    _ => self.why_not_kept(&job.message).await,
                }
            }
            BlockReason::NoSpace(queue, bytes) => {
                let room = async {
                    self.check_quota(*queue, *bytes)?;
                    self.check_store(*queue, *bytes).await
                };
                room.await.err().map(|error| store_fault(&error))
            }
        }
    }

    fn check_quota(&self, queue: QueueId, bytes: u64) -> Result<(), StoreError> {
        let quota = self.route.config.to.quota;
        let kept = self.outgoing.kept_until_final(queue).map_or(0, |kept| self.services.store.depth(kept).bytes);
        let used = self.services.store.depth(queue).bytes + kept;
        // Ask for at most half the quota, because the backlog may be larger than the queue can ever hold.
        if used + bytes.min(quota / 2) > quota { Err(StoreError::QueueFull { used, quota }) } else { Ok(()) }
    }

    /// Checks that the store and its volume have room for a queue, and that the disk works.
    pub(super) async fn check_store(&self, queue: QueueId, bytes: u64) -> Result<(), StoreError> {
        let store = &self.services.store;
        store.check_quota(queue, bytes.min(store.quota() / 2))?;
        match store.condition().volume {
            Some(VolumeSpace { free, reserve, .. }) if free.saturating_sub(2 * bytes) < reserve => {
                Err(StoreError::VolumeFull { free, reserve })
            }
            // Only a write shows whether the disk works.
            _ => store.take_ordinals(1).await.map(drop),
        }
    }
}
