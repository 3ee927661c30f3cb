//! Finds out when a blocked route can go on, without taking a delivery to try it with.

use super::RouteIntake;
use super::preparation::Packet;
use crate::bridge::bodies::sealer::Unsealed;
use crate::bridge::returning::consumer::Obstacle;
use crate::bridge::running::backoff::Backoff;
use crate::store::{QueueId, StoreCondition, StoreError, VolumeSpace};

impl RouteIntake {
    pub(super) async fn wait_until_cleared(&self, obstacle: &Obstacle<Packet>) {
        let mut backoff = Backoff::new();
        while let Some(reason) = self.check(obstacle).await {
            self.fail(reason);
            self.ground.clock.sleep(backoff.step((self.ground.chance)())).await;
        }
    }

    /// Why the route is still blocked; `None` if it is not.
    async fn check(&self, obstacle: &Obstacle<Packet>) -> Option<String> {
        let config = &self.route.config;
        match obstacle {
            Obstacle::Deferred(job) => {
                if let Err(lack) = self.ground.sealer.check(&config.to.queue, config.protection).await {
                    return Some(lack.into_reason());
                }
                let outcome = self.translate(job).await;
                outcome.err().filter(|why| why.is_waited_for(&config.to.queue)).map(Unsealed::into_reason)
            }
            Obstacle::NoSpace(packet, bytes) => {
                if let Err(error) = self.has_room(packet.queue, *bytes) {
                    return Some(describe(&error));
                }
                // Only a write shows whether the disk works.
                self.ground.store.take_ordinals(1).await.err().map(|error| describe(&error))
            }
        }
    }

    fn has_room(&self, queue: QueueId, bytes: u64) -> Result<(), StoreError> {
        let quota = self.route.config.to.quota;
        let kept = self.outgoing.kept_until_final(queue).map_or(0, |kept| self.ground.store.depth(kept).bytes);
        let used = self.ground.store.depth(queue).bytes + kept;
        // What waited may be more than there ever is room for at once.
        if used + bytes.min(quota / 2) > quota {
            return Err(StoreError::QueueFull { used, quota });
        }
        let StoreCondition { used, quota, volume, .. } = self.ground.store.condition();
        if used + bytes.min(quota / 2) > quota {
            return Err(StoreError::Full { used, quota });
        }
        match volume {
            Some(VolumeSpace { free, reserve, .. }) if free.saturating_sub(2 * bytes) < reserve => {
                Err(StoreError::VolumeFull { free, reserve })
            }
            _ => Ok(()),
        }
    }
}

/// Describes an error without numbers that change with every attempt: each change would be logged.
pub(super) fn describe(error: &StoreError) -> String {
    match error {
        StoreError::QueueFull { quota, .. } => {
            format!("the outgoing queue is full: as many bytes wait for the destination as to.quota allows ({quota})")
        }
        StoreError::Full { quota, .. } => format!("the store is full: [store] quota allows {quota} bytes"),
        StoreError::VolumeFull { reserve, .. } => {
            format!("the volume of the store is nearly full: the last {reserve} bytes are kept for removals")
        }
        other => other.to_string(),
    }
}
