//! Periodic statistics in the log.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use super::BridgeView;
use super::snapshot::{BridgeSnapshot, RouteStats};
use crate::bridge::encryption::decryptor::{BodyDecryptor, DecryptionStats};
use crate::bridge::queues::outgoing::status::OutgoingStatus;
use crate::net::Stop;

const EVERY: Duration = Duration::from_secs(10);

/// The counter values at the previous summary, used to compute rates and detect changes.
#[derive(Default)]
struct PreviousTotals {
    /// Messages forwarded, by route.
    routes: HashMap<String, u64>,
    /// Messages sent, by destination.
    sent: HashMap<String, u64>,
    /// Messages refused because they matched no route.
    nowhere: u64,
    /// Lookups in the key cache, and RSA operations.
    opened: u64,
}

/// Every ten seconds, logs a summary of each route and each active destination, so that the log alone is enough for
/// monitoring. Also expires the key cache and the duplicate history.
pub(in crate::bridge) async fn run(view: Arc<BridgeView>, mut shutdown: Stop) {
    let mut before = PreviousTotals::default();
    loop {
        let is_over = tokio::select! {
            () = view.clock.sleep(EVERY) => false,
            () = shutdown.requested() => true,
        };
        view.opener.sweep();
        let figures = view.figures();
        before.log_unrouted(&figures);
        before.log_routes(&figures);
        before.log_destinations(&figures.outgoing);
        if is_over {
            return;
        }
        before.log_keys(&figures.opener, &view.opener);
        if let Err(error) = view.store.expire_history(view.clock.unix_now()).await {
            tracing::warn!(event = "history_not_expired", reason = %error, "cannot remove old message ids from the duplicate history");
        }
    }
}

impl PreviousTotals {
    /// Logs the number of messages that matched no route, if it has changed.
    fn log_unrouted(&mut self, figures: &BridgeSnapshot) {
        let nowhere = figures.refused_without_route;
        if std::mem::replace(&mut self.nowhere, nowhere) != nowhere {
            tracing::info!(
                event = "refusals_without_route",
                rejected_messages = nowhere,
                "messages refused since startup because they matched no route"
            );
        }
    }

    fn log_routes(&mut self, figures: &BridgeSnapshot) {
        // Forget removed routes, so that one that is added again starts from zero.
        let last = std::mem::take(&mut self.routes);
        let routes = figures.routes.iter().map(|route| (route, true));
        for (route, is_from_msmq) in routes.chain(figures.return_routes.iter().map(|route| (route, false))) {
            let RouteStats { name, reading, waiting, .. } = route;
            let done = if is_from_msmq { reading.confirmed } else { reading.received() };
            let before = last.get(name).copied().unwrap_or(0);
            // Omit the fields that routes to MSMQ do not have.
            let there = |number: u64| is_from_msmq.then_some(number);
            tracing::info!(
                event = "route_summary",
                route = %name,
                state = route.state.word(),
                received_messages = reading.received(),
                confirmed_messages = there(reading.confirmed),
                retried_messages = there(reading.retried),
                rejected_messages = route.refused,
                held_messages = there(reading.held),
                duplicates = reading.duplicates,
                dead_lettered_messages = there(reading.dead_lettered),
                set_aside_messages = there(route.set_aside),
                queue_messages = there(waiting.messages),
                queue_bytes = there(waiting.bytes),
                queue_oldest_seconds = there(waiting.oldest_age_s.unwrap_or(0)),
                rate = done.saturating_sub(before) / EVERY.as_secs(),
                "route statistics"
            );
            self.routes.insert(name.clone(), done);
        }
    }

    fn log_destinations(&mut self, outgoing: &[OutgoingStatus]) {
        let last = std::mem::take(&mut self.sent);
        for queue in outgoing {
            // A queue that was dropped and recreated counts from zero again.
            let sent = last.get(&queue.destination).and_then(|last| queue.sent_messages.checked_sub(*last));
            let sent = sent.unwrap_or(queue.sent_messages);
            self.sent.insert(queue.destination.clone(), queue.sent_messages);
            if sent == 0 && queue.queue_messages == 0 {
                continue;
            }
            tracing::info!(
                event = "outgoing_summary",
                queue = %queue.destination,
                state = %queue.state,
                sent_messages = queue.sent_messages,
                expired = queue.expired_messages,
                queue_messages = queue.queue_messages,
                queue_bytes = queue.queue_bytes,
                queue_oldest_seconds = queue.queue_oldest_seconds,
                rate = sent / EVERY.as_secs(),
                "outgoing queue statistics"
            );
        }
    }

    /// Logs the key cache statistics, if they have changed.
    fn log_keys(&mut self, figures: &DecryptionStats, opener: &BodyDecryptor) {
        let cache = &figures.cache;
        let opened = cache.hits + cache.joined + cache.misses + cache.rsa_operations;
        if std::mem::replace(&mut self.opened, opened) != opened {
            tracing::info!(
                event = "key_cache_summary",
                key_cache_hits = cache.hits + cache.joined,
                key_cache_misses = cache.misses,
                key_cache_evictions = cache.evictions,
                rsa_operations = cache.rsa_operations,
                rsa_seconds = figures.rsa_time.as_secs_f64(),
                key_cache_machines = cache.machines,
                key_cache_keys = cache.keys,
                most_misses = opener.most_misses(),
                "key cache statistics since startup"
            );
        }
    }
}
