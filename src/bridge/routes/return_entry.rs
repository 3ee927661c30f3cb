use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use msmq::wire::UserMessage;

use super::outgoing_marks::{OutgoingMarks, may_check_arrival};
use super::sharing::SharingState;
use crate::config::{Acknowledge, Delivery, Destination, Protection, ReturnRoute};
use crate::telemetry::RouteCounters;

/// The runtime state of a route from a broker to MSMQ.
#[derive(Debug)]
pub(crate) struct ReturnEntry {
    /// The route's configuration.
    pub(crate) config: ReturnRoute,
    /// The route's counters.
    pub(crate) counters: Arc<RouteCounters>,
    pub(crate) sharing: Arc<SharingState>,
    /// Whether `signature_at_risk` has been logged for this configuration.
    pub(crate) has_risked_signature: AtomicBool,
    /// Whether the management API has shown that the queue has no delivery limit.
    pub(crate) has_unlimited_returns: AtomicBool,
    /// Whether the route holds deliveries that are near a usual delivery limit.
    pub(crate) is_near_delivery_limit: AtomicBool,
    /// Whether it has returned deliveries at that limit, and they have not come again.
    pub(crate) has_reached_delivery_limit: AtomicBool,
}

impl ReturnEntry {
    /// Creates the entry, keeping the counters of a previous route with the same name.
    pub(crate) fn new(config: ReturnRoute, before: &[Arc<Self>]) -> Self {
        let previous = before.iter().find(|entry| entry.config.name == config.name);
        let (counters, sharing) = previous.map_or_default(|it| (Arc::clone(&it.counters), Arc::clone(&it.sharing)));
        Self {
            config,
            counters,
            sharing,
            has_risked_signature: false.into(),
            has_unlimited_returns: false.into(),
            is_near_delivery_limit: false.into(),
            has_reached_delivery_limit: false.into(),
        }
    }

    /// Returns whether a second bridge on the route's queue would weaken its promise in a way that `shared` prevents.
    pub(crate) fn needs_queue_alone(&self) -> bool {
        let needs_ledger =
            self.config.to.delivery == Some(Delivery::Transactional) && self.config.from.ledger.is_none();
        (needs_ledger || self.config.from.acknowledge != Acknowledge::Confirmed)
            && self.config.to.queue != Destination::ReplyTo
    }

    /// Returns the marks that a message of this route is stored with.
    pub(crate) fn marks(&self, message: &UserMessage) -> OutgoingMarks {
        let checks_arrival = self.config.to.checks_arrival && may_check_arrival(message);
        OutgoingMarks { keeps_failed: self.config.to.keep_expired, checks_arrival, is_request: false }
    }

    /// Returns whether `security.encrypt` says what becomes of a body that was once encrypted.
    pub(crate) const fn may_send_decrypted(&self) -> bool {
        self.config.permits_plaintext || matches!(self.config.protection, Protection::Own { encrypt: Some(_), .. })
    }
}

/// Returns the routes that send to a destination. A route for replies can send anywhere, so it counts only if no route
/// has the destination as its own.
pub(crate) fn routes_to<'a>(routes: impl Iterator<Item = &'a ReturnRoute>, destination: &str) -> Vec<&'a ReturnRoute> {
    let (for_replies, mut fixed): (Vec<_>, Vec<_>) = routes.partition(|route| route.to.queue == Destination::ReplyTo);
    let wanted = destination.to_lowercase();
    fixed
        .retain(|route| matches!(&route.to.queue, Destination::Fixed(own) if own.to_string().to_lowercase() == wanted));
    if fixed.is_empty() { for_replies } else { fixed }
}
