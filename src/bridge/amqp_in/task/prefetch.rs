//! Stores the prefetch of a route that has raised it, because the next consumer must take all returned messages at once.

use super::ConsumerTask;
use super::unblocking::describe;
use crate::bridge::amqp_in::consumer::WindowLimits;
use crate::bridge::services::backoff::Backoff;
use crate::store::StoreError;

impl ConsumerTask {
    /// Returns `None` if the prefetch is fixed. A connector without round trips does not raise it: an AMQP 1.0 broker may
    /// lock each delivery for a short time only, and would leave a whole window of messages without ids in doubt.
    pub(super) fn window_limits(&self, prefetch: u16, has_round_trips: bool) -> Option<WindowLimits> {
        let (base, quota) = (self.route.config.from.prefetch, self.route.config.to.quota);
        let quota = quota.min(self.services.store.quota());
        (self.route.adapts_prefetch() && (has_round_trips || prefetch > base)).then_some(WindowLimits { base, quota })
    }

    /// Returns the prefetch to start with. Waits while the store can't be read.
    pub(super) async fn first_prefetch(&self) -> u16 {
        let (from, mut backoff) = (&self.route.config.from, Backoff::new());
        while self.route.adapts_prefetch() {
            let (store, key) = (self.services.store.clone(), self.prefetch_key());
            match tokio::task::spawn_blocking(move || store.prefetch_of(&key)).await.unwrap_or(Err(StoreError::Closed))
            {
                Ok(stored) => return stored.unwrap_or_default().max(from.prefetch),
                Err(error) => self.fail(describe(&error)),
            }
            self.services.clock.sleep(backoff.step((self.services.chance)())).await;
        }
        from.prefetch
    }

    /// Returns the prefetch to continue with, which is `last` if the store can't be written. The store logs that.
    pub(super) async fn change_prefetch(&self, last: u16, wanted: u16) -> u16 {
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
