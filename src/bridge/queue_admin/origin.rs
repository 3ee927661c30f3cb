//! Finds the routes of a stored message. The store records only the queue that it came from.

use std::sync::Arc;

use super::naming::{CALLED, QueueKind, ResolvedQueue, is_same_name, outgoing_destination};
use super::{QueueAdmin, QueueError};
use crate::bridge::routes::return_entry::ReturnEntry;
use crate::bridge::services::queue_names::{PREFIX, ROUTE_PREFIX};
use crate::config::Destination;
use crate::mqqb::wire::FormatName;
use crate::store::StoredMessage;

impl ResolvedQueue {
    /// Returns the name of the queue that a message of this queue belongs to.
    pub(super) fn origin_of<'a>(&'a self, stored: &'a StoredMessage) -> &'a str {
        match (self.kind, &stored.reason) {
            (QueueKind::DeadLetter, Some(why)) => &why.origin,
            _ => self.whole(),
        }
    }
}

impl QueueAdmin {
    /// Returns the names of the routes whose messages have this origin. Routes to MSMQ can share a destination.
    pub(super) fn routes_of(&self, origin: &str) -> Result<Vec<String>, QueueError> {
        if let Some(route) = origin.strip_prefix(ROUTE_PREFIX) {
            return Ok(vec![route.to_owned()]);
        }
        if let Some(Ok(destination)) = outgoing_destination(origin) {
            let mut routes = self.sending_routes(&destination)?;
            // The store records no route with `{reply_to}`, so any may have sent to a destination that no other has.
            let last = self.store.find(origin).and_then(|queue| self.services.balances.sender_of(queue));
            let (active, is_free) = (self.active_routes.now(), routes.is_empty());
            let may_have_sent = |route: &&Arc<ReturnEntry>| {
                route.config.to.queue == Destination::ReplyTo && (is_free || last.as_ref() == Some(&route.config.name))
            };
            routes.extend(active.return_routes.iter().filter(may_have_sent).cloned());
            return Ok(routes.iter().map(|route| route.config.name.clone()).collect());
        }
        // A message that was refused for its host has its whole destination as its origin.
        let by_format_name = || self.admission.find(&origin.parse().ok()?, CALLED).ok();
        let route = self.admission.routes().of_path(&origin.to_lowercase()).cloned().or_else(by_format_name);
        Ok(route.iter().map(|route| route.config.name.clone()).collect())
    }

    /// Returns the routes that have this destination as their `to.queue`, or else the one that had it last.
    pub(super) fn sending_routes(&self, name: &FormatName) -> Result<Vec<Arc<ReturnEntry>>, QueueError> {
        let active = self.active_routes.now();
        let routes = || active.return_routes.iter().cloned();
        let current: Vec<_> =
            routes().filter(|route| fixed_destination(route).is_some_and(|own| is_same_name(own, name))).collect();
        if !current.is_empty() {
            return Ok(current);
        }
        let former = self.store.route_of(&format!("{PREFIX}{name}"))?;
        Ok(routes().filter(|route| Some(&route.config.name) == former.as_ref()).collect())
    }
}

pub(super) const fn fixed_destination(route: &ReturnEntry) -> Option<&FormatName> {
    match &route.config.to.queue {
        Destination::Fixed(name) => Some(name),
        Destination::ReplyTo => None,
    }
}
