use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use connector_api::QueueDeclaration;
use msmq::wire::UserMessage;

use super::outgoing_marks::{OutgoingMarks, may_check_arrival};
use super::sharing::SharingState;
use crate::config::{
    Acknowledge, BodyWriting, Delivery, Destination, Options, PriorityRule, Protection, ReplyOptions, ReturnOptions,
    ReturnRoute, SigningOptions,
};
use crate::telemetry::RouteCounters;

/// The runtime state of a route from a broker to MSMQ.
#[derive(Debug)]
pub(crate) struct ReturnEntry {
    /// The route's configuration.
    pub(crate) config: ReturnRoute,
    /// The settings that `config` has no field for. Read them through the methods below.
    pub(crate) options: ReturnOptions,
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
    pub(crate) fn new(config: ReturnRoute, options: &Options, before: &[Arc<Self>]) -> Self {
        let previous = before.iter().find(|entry| entry.config.name == config.name);
        let options = options.return_route(&config.name);
        let (counters, sharing) = previous.map_or_default(|it| (Arc::clone(&it.counters), Arc::clone(&it.sharing)));
        Self {
            config,
            options,
            counters,
            sharing,
            has_risked_signature: false.into(),
            has_unlimited_returns: false.into(),
            is_near_delivery_limit: false.into(),
            has_reached_delivery_limit: false.into(),
        }
    }

    /// Returns whether `options` leave this route's own unchanged.
    pub(crate) fn has_options(&self, options: &Options) -> bool {
        self.options == options.return_route(&self.config.name)
    }

    /// `from.acknowledge`.
    pub(crate) const fn acknowledge(&self) -> Acknowledge {
        self.options.acknowledge
    }

    /// `from.settle_after`; `None` if deliveries wait for the destination without a limit.
    pub(crate) fn settle_after(&self) -> Option<Duration> {
        self.config.settle_after(&self.options)
    }

    /// `from.ledger`.
    pub(crate) fn ledger(&self) -> Option<&str> {
        self.options.ledger.as_deref()
    }

    /// Returns whether a second bridge on the route's queue would weaken its promise in a way that `shared` prevents.
    pub(crate) fn needs_queue_alone(&self) -> bool {
        let needs_ledger = self.config.to.delivery == Some(Delivery::Transactional) && self.ledger().is_none();
        (needs_ledger || self.acknowledge() != Acknowledge::Confirmed) && self.config.to.queue != Destination::ReplyTo
    }

    /// `to.message_id = "keep"`.
    pub(crate) const fn keeps_message_id(&self) -> bool {
        self.options.keep_message_id
    }

    /// Returns the marks that a message of this route is stored with.
    pub(crate) fn marks(&self, message: &UserMessage) -> OutgoingMarks {
        let checks_arrival = self.config.to.checks_arrival && may_check_arrival(message);
        OutgoingMarks { keeps_failed: self.options.keep_expired, checks_arrival, is_request: false }
    }

    /// `to.translate_addresses`.
    pub(crate) const fn translates_addresses(&self) -> bool {
        self.options.translate_addresses
    }

    /// `to.response_queue` and `to.reply_timeout`.
    pub(crate) const fn replies(&self) -> &ReplyOptions {
        &self.options.replies
    }

    /// Returns how bodies are converted for Windows.
    pub(crate) const fn body_writing(&self) -> &BodyWriting {
        &self.options.body
    }

    /// `security.sign_as` and `security.signature_version`.
    pub(crate) const fn signing(&self) -> SigningOptions {
        self.options.signing
    }

    /// `security.keep_destination`.
    pub(crate) const fn keeps_destination(&self) -> bool {
        self.options.keep_destination
    }

    /// Returns whether `security.encrypt` says what becomes of a body that was once encrypted.
    pub(crate) const fn may_send_decrypted(&self) -> bool {
        self.options.permits_plaintext || matches!(self.config.protection, Protection::Own { encrypt: Some(_), .. })
    }

    /// Returns whether the route keeps a copy of a message whose signature it may have invalidated.
    pub(crate) const fn journals_at_risk(&self) -> bool {
        self.options.journals_at_risk
    }

    /// `to.label`.
    pub(crate) fn label(&self) -> Option<&str> {
        self.options.label.as_deref()
    }

    /// `to.priority`.
    pub(crate) const fn priority(&self) -> Option<&PriorityRule> {
        self.options.priority.as_ref()
    }

    /// `declare`: what the route creates in its broker.
    pub(crate) fn declarations(&self) -> Option<Vec<QueueDeclaration>> {
        self.config.declarations(&self.options)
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
