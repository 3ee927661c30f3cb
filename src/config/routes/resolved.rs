//! The settings that follow from several keys or fields. The bridge, `check` and `route explain` all resolve them here,
//! so that what the commands say is what a route does.

use std::time::Duration;

use super::amqp_target::AmqpTarget;
use super::msmq_source::Acknowledge;
use super::on_failure::FailureDestination;
use super::return_route::ReturnRoute;
use super::route::Route;

impl Route {
    /// Returns the queue as operators name it: `private$\orders`, `warehouse\private$\orders` on a foreign computer, or
    /// `pull:win01\private$\orders`.
    pub(crate) fn queue_name(&self) -> String {
        let from = &self.from;
        match (&from.pull, &from.computer) {
            (Some(source), _) => source.queue_name(),
            (None, Some(computer)) => format!("{computer}\\{}", from.queue),
            (None, None) => from.queue.to_string(),
        }
    }

    /// Returns the machine that senders address for the queue; `own` is the bridge's name.
    pub(crate) fn addressed_machine<'a>(&'a self, own: &'a str) -> &'a str {
        self.from.pull.as_ref().map_or_else(|| self.owner(own), |source| &source.queue.address)
    }

    /// Returns the foreign computer that has the queue, or else `own`, the bridge's name.
    pub(crate) fn owner<'a>(&'a self, own: &'a str) -> &'a str {
        self.from.computer.as_deref().unwrap_or(own)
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
    pub(crate) fn settle_after(&self) -> Option<Duration> {
        (self.from.acknowledge != Acknowledge::Confirmed).then_some(self.from.settle_after)
    }

    /// Returns whether the route's file says that other bridges may consume its queue.
    pub(crate) const fn expects_other_bridges(&self) -> bool {
        self.is_shared || self.from.ledger.is_some()
    }
}
