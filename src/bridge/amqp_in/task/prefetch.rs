//! Chooses the prefetch of each channel. A raised one is stored, because the next consumer must take all returned messages
//! at once.

use super::ConsumerTask;
use crate::bridge::amqp_in::consumer::WindowLimits;
use crate::bridge::services::backoff::Backoff;
use crate::bridge::services::store_fault::store_fault;
use crate::store::StoreError;

/// The prefetch of one channel.
#[derive(Clone, Copy, Debug)]
pub(super) struct Prefetch {
    pub(super) count: u16,
    /// Whether the queue had no consumer before the channel opened. Another one would take only a part of a larger
    /// window that is handed over, and would put that part behind the rest when it stops.
    may_grow: bool,
}

impl ConsumerTask {
    /// Returns `None` if the prefetch is fixed.
    pub(super) fn window_limits(&self, Prefetch { count, may_grow }: Prefetch) -> Option<WindowLimits> {
        let (base, quota) = (self.route.config.from.prefetch, self.route.config.to.quota);
        let quota = if may_grow { quota.min(self.services.store.quota()) } else { 0 };
        (may_grow || count > base).then_some(WindowLimits { base, quota })
    }

    /// Chooses the prefetch of the next channel. `last` is that of the one before, which may have `wanted` another.
    pub(super) async fn next_prefetch(&self, last: Option<u16>, wanted: Option<u16>) -> Prefetch {
        let config = &self.route.config;
        if !self.route.adapts_prefetch() {
            return Prefetch { count: config.from.prefetch, may_grow: false };
        }
        let unconsumed = self.connector.unconsumed(&config.name, &config.from.queue).await;
        let count = match (last, wanted) {
            (None, _) => self.stored_prefetch().await,
            // A quorum queue that is too busy to answer reports no messages and no consumers.
            (Some(last), Some(wanted)) if wanted < last || unconsumed > Some(0) => {
                self.change_prefetch(last, wanted).await
            }
            (Some(last), _) => last,
        };
        Prefetch { count, may_grow: unconsumed.is_some() }
    }

    /// Lowers the prefetch of one channel to `limit`.
    pub(super) fn limit_prefetch(&self, prefetch: Prefetch, limit: Option<u16>) -> Prefetch {
        let Some(count) = limit.filter(|limit| *limit < prefetch.count) else { return prefetch };
        tracing::info!(
            event = "prefetch_changed",
            route = %self.route.config.name,
            from = prefetch.count,
            to = count,
            "the route has lowered its prefetch, because its deliveries keep going back for lack of space"
        );
        Prefetch { count, may_grow: false }
    }

    /// Returns the prefetch to start with. Waits while the store can't be read.
    async fn stored_prefetch(&self) -> u16 {
        let (from, mut backoff) = (&self.route.config.from, Backoff::new());
        loop {
            let (store, key) = (self.services.store.clone(), self.prefetch_key());
            match tokio::task::spawn_blocking(move || store.prefetch_of(&key)).await.unwrap_or(Err(StoreError::Closed))
            {
                Ok(stored) => return stored.unwrap_or_default().max(from.prefetch),
                Err(error) => self.fail(store_fault(&error)),
            }
            self.services.clock.sleep(backoff.step((self.services.chance)())).await;
        }
    }

    /// Returns the prefetch to continue with, which is `last` if the store can't be written. The store logs that.
    async fn change_prefetch(&self, last: u16, wanted: u16) -> u16 {
        let config = &self.route.config;
        let raised = (wanted > config.from.prefetch).then_some(wanted);
        if self.services.store.note_prefetch(&self.prefetch_key(), raised).await.is_err() {
            return last;
        }
        tracing::info!(
            event = "prefetch_changed",
            route = %config.name,
            from = last,
            to = wanted,
            "the route has adapted its prefetch to its traffic and to the delay of the order acknowledgments"
        );
        wanted
    }

    fn prefetch_key(&self) -> String {
        let from = &self.route.config.from;
        format!("{}\0{}", from.connector, from.queue)
    }
}
