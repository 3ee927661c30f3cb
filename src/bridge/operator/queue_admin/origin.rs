//! Reads the route of a stored message.
//!
//! A message for Windows is stored with the name of its route, because routes can share a destination. A message from
//! Windows is stored with its queue, which at most one route has.

use std::sync::Arc;

use msmq::wire::FormatName;

use super::naming::{CALLED, QueueKind, ResolvedQueue, outgoing_destination};
use super::{QueueAdmin, QueueError};
use crate::bridge::routes::return_entry::ReturnEntry;
use crate::bridge::services::queue_names::{PREFIX, REFUSED, ROUTE_PREFIX, UNREADABLE, UNSENDABLE};
use crate::config::Destination;
use crate::config::names::queue_name::is_same_name;
use crate::store::{SetAside, StoredMessage};

/// What the store has recorded about the route of a message.
pub(super) enum RouteRecord<'a> {
    /// The name that a route to MSMQ had when it took the message; empty for an acknowledgment.
    Name(&'a str),
    /// The queue of this machine that the message was sent to, or its whole destination if that was refused.
    Queue(&'a str),
    /// An older version has stored the message, with nothing but its destination.
    Missing(FormatName),
}

impl ResolvedQueue {
    /// Returns the name of the queue that a message of this queue belongs to.
    pub(super) fn origin_of<'a>(&'a self, stored: &'a StoredMessage) -> &'a str {
        self.origin(stored.reason.as_ref())
    }

    fn origin<'a>(&'a self, why: Option<&'a SetAside>) -> &'a str {
        why.filter(|_| self.kind == QueueKind::DeadLetter).map_or(self.whole(), |why| &why.origin)
    }

    /// Interprets the reason and the route of a message of this queue.
    pub(super) fn route_record<'a>(&'a self, why: Option<&'a SetAside>, route: Option<&'a str>) -> RouteRecord<'a> {
        let origin = self.origin(why);
        match (route, self.name.as_str()) {
            (Some(route), _) => RouteRecord::Name(route),
            (None, UNSENDABLE) => RouteRecord::Name(origin.strip_prefix(ROUTE_PREFIX).unwrap_or_default()),
            // Senders choose these origins.
            (None, REFUSED | UNREADABLE) => RouteRecord::Queue(origin),
            (None, _) if let Some(Ok(destination)) = outgoing_destination(origin) => RouteRecord::Missing(destination),
            (None, _) => RouteRecord::Queue(origin),
        }
    }
}

impl QueueAdmin {
    /// Returns the name of the route for a [`RouteRecord::Queue`]; empty without one.
    pub(super) fn route_with_queue(&self, queue: &str) -> String {
        let by_format_name = || self.admission.find(&queue.parse().ok()?, CALLED).ok();
        let route = self.admission.routes().of_path(&queue.to_lowercase()).cloned().or_else(by_format_name);
        route.map_or_default(|route| route.config.name.clone())
    }

    pub(super) fn return_route(&self, name: &str) -> Option<Arc<ReturnEntry>> {
        let active = self.active_routes.now();
        active.return_routes.iter().find(|route| route.config.name.eq_ignore_ascii_case(name)).cloned()
    }

    /// Returns the route to MSMQ that passes a test, unless several do.
    pub(super) fn only_return_route(&self, test: impl Fn(&ReturnEntry) -> bool) -> Option<Arc<ReturnEntry>> {
        let active = self.active_routes.now();
        let mut routes = active.return_routes.iter().filter(|route| test(route));
        routes.next().filter(|_| routes.next().is_none()).cloned()
    }

    /// Returns the route that was the last to send to a destination under an older version. Others may have sent too.
    pub(super) fn former_sender(&self, destination: &FormatName) -> Result<Option<Arc<ReturnEntry>>, QueueError> {
        Ok(self.store.former_route_of(&format!("{PREFIX}{destination}"))?.and_then(|name| self.return_route(&name)))
    }

    /// Returns the route that still sends to the destination of an older version's messages, unless anything suggests
    /// that they belong to another.
    pub(super) fn only_sender(&self, destination: &FormatName) -> Result<Option<Arc<ReturnEntry>>, QueueError> {
        let Some(route) = self.only_return_route(|route| sends_to(route, destination)) else { return Ok(None) };
        let last = self.store.former_route_of(&format!("{PREFIX}{destination}"))?;
        Ok(last.is_none_or(|name| name.eq_ignore_ascii_case(&route.config.name)).then_some(route))
    }

    /// Returns whether anything suggests that an older version's messages for a destination belong to this route.
    pub(super) fn may_have_sent(&self, name: &str, destination: &FormatName) -> Result<bool, QueueError> {
        let Some(route) = self.return_route(name) else {
            // The route may have been removed.
            return Ok(!self.route_names().iter().any(|other| other.eq_ignore_ascii_case(name)));
        };
        let Some(own) = fixed_destination(&route) else { return Ok(true) };
        let may_be_redirected = self.store.former_route_of(&format!("{PREFIX}{own}"))?.is_none();
        Ok(is_same_name(own, destination)
            || may_be_redirected
            || self.former_sender(destination)?.is_some_and(|former| former.config.name == route.config.name))
    }
}

pub(super) const fn fixed_destination(route: &ReturnEntry) -> Option<&FormatName> {
    match &route.config.to.queue {
        Destination::Fixed(name) => Some(name),
        Destination::ReplyTo => None,
    }
}

pub(super) fn sends_to(route: &ReturnEntry, destination: &FormatName) -> bool {
    fixed_destination(route).is_none_or(|own| is_same_name(own, destination))
}
