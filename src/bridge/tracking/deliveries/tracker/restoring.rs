//! Rule 7 of the [shared ledger](crate::bridge::tracking::deliveries::ledger) for the routes that send to one queue, and so share its
//! sequences. After a restore, none of them sends a new message until all ledgers show the former sequence as complete.

use std::collections::{BTreeMap, BTreeSet};

use super::DeliveryTracker;
use crate::bridge::tracking::deliveries::Source;

#[derive(Debug, Default)]
pub(super) struct Restoring {
    destinations: BTreeMap<Source, String>,
    /// The routes whose ledgers may list messages that the restored store lacks. `None` before the first routes.
    routes: Option<BTreeSet<Source>>,
}

impl DeliveryTracker {
    /// Notes the configured routes of a restored store, with their destinations.
    pub(crate) fn set_restored_routes(&mut self, destinations: BTreeMap<Source, String>) {
        let with_ledger = || destinations.keys().copied().filter(|source| source.has_ledger()).collect();
        self.restoring.routes.get_or_insert_with(with_ledger).retain(|source| destinations.contains_key(source));
        self.restoring.destinations = destinations;
        self.wake();
    }

    pub(crate) fn is_restoring(&self, source: Source) -> bool {
        self.restoring.routes.as_ref().is_some_and(|routes| routes.contains(&source))
    }

    pub(crate) fn on_restored(&mut self, source: Source) {
        if let Some(routes) = &mut self.restoring.routes {
            routes.remove(&source);
        }
        self.wake();
    }

    /// Whether a route has nothing to resend itself, and may not yet send new messages.
    pub(crate) fn waits_for_other_route(&self, source: Source) -> bool {
        !self.is_restoring(source) && self.is_other_restoring(source)
    }

    /// Whether a route may send a new message. If not, [`Action::Wake`](super::Action::Wake) follows.
    pub(crate) fn may_begin_sequence(&mut self, source: Source) -> bool {
        let must_wait = self.is_other_restoring(source);
        self.has_waiters |= must_wait;
        !must_wait
    }

    fn is_other_restoring(&self, source: Source) -> bool {
        let Restoring { destinations, routes } = &self.restoring;
        routes.iter().flatten().any(|other| *other != source && destinations.get(other) == destinations.get(&source))
    }
}
