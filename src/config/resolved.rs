//! The settings that follow from several keys or fields. The bridge, `check` and `route explain` all resolve them here,
//! so that what the commands say is what a route does.

use std::time::Duration;

use super::{Acknowledge, AmqpTarget, FailureDestination, ReturnOptions, ReturnRoute, Route, RouteOptions, Unroutable};

/// `on_failure.unroutable`, including the value that the released [`Unroutable`] has no variant for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UnroutablePolicy<'a> {
    Retry,
    Drop,
    SetAside(&'a FailureDestination),
}

impl Route {
    pub(crate) const fn unroutable_policy(&self, options: &RouteOptions) -> UnroutablePolicy<'_> {
        match &self.unroutable {
            _ if options.drop_unroutable => UnroutablePolicy::Drop,
            Unroutable::Retry | Unroutable::RetryUntilOthersPass => UnroutablePolicy::Retry,
            Unroutable::SetAside(place) => UnroutablePolicy::SetAside(place),
        }
    }

    /// Returns whether [`UnroutablePolicy::Retry`] ends, with a failure, once the broker takes other routing keys.
    pub(crate) fn fails_unbound_keys(&self) -> bool {
        self.unroutable == Unroutable::RetryUntilOthersPass
    }

    /// Returns where a message goes that has expired or that `to.extension_policy` dead-letters.
    pub(crate) fn dead_letters(&self) -> &FailureDestination {
        if self.from.acknowledge == Acknowledge::Confirmed { &self.refused } else { &FailureDestination::DeadLetter }
    }

    /// Returns the key that makes the route need a directory, if any.
    pub(crate) fn key_needing_directory(&self) -> Option<&'static str> {
        if self.reseal.is_some() {
            Some("security.reseal_for")
        } else if self.from.is_proven_by_directory() {
            Some("from.authenticate")
        } else if self.from.senders.named().next().is_some() {
            Some("from.senders")
        } else {
            None
        }
    }
}

impl AmqpTarget {
    /// Returns how many messages may be published but unconfirmed.
    pub(crate) const fn window(&self) -> u16 {
        if self.strict_order { 1 } else { self.max_in_flight }
    }
}

impl ReturnRoute {
    /// Returns when a stored delivery is settled without the destination's acknowledgment; `None` for never.
    pub(crate) fn settle_after(&self, options: &ReturnOptions) -> Option<Duration> {
        (options.acknowledge != Acknowledge::Confirmed).then_some(self.from.settle_after)
    }
}
