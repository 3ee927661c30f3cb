//! Finds the MSMQ destination and response queue of a delivery.

use std::borrow::Cow;

use connector_api::{Address, IncomingMessage};
use msmq::wire::{FormatName, FormatNameError};

use super::ids::{is_signed, message_id};
use super::signed_headers::text;
use super::{ReplyQueueLookup, Unsendable};
use crate::bridge::routes::replies::OwnQueues;
use crate::config::names::queue_name::{check_destination, is_same_name};
use crate::config::names::reply_to::{find_target, queue_name};
use crate::config::names::wcf_address;
use crate::config::{Destination, Protection, ReturnRoute, check_sendable};
use crate::text::abridged;

const RESPONSE_QUEUE: &str = "msmq-response-queue";
const ADMIN_QUEUE: &str = "msmq-admin-queue";
pub(super) const SOURCE_MACHINE: &str = "msmq-source-machine";
/// The `reply-to` that the bridge published with the response queue; empty if there was none.
pub(super) const RESPONSE_ADDRESS: &str = "msmq-response-address";

pub(super) fn destination(incoming: &IncomingMessage, route: &ReturnRoute) -> Result<FormatName, Unsendable> {
    if let Destination::Fixed(name) = &route.to.queue {
        return Ok(name.clone());
    }
    let mut candidates = [incoming.reply_to.as_deref(), text(&incoming.headers, RESPONSE_QUEUE)];
    // The header is more exact than WCF's address, in which a client often calls its own machine `localhost`.
    if candidates[0].and_then(wcf_address::to_format_name).is_some() {
        candidates.reverse();
    }
    let mut why = String::new();
    for given in candidates.into_iter().flatten() {
        check_destination(&in_msmq(given)).map_err(Unsendable::Destination)?;
        match format_name(given) {
            Ok(name) => {
                check_sendable(&name).map_err(Unsendable::Destination)?;
                return Ok(name);
            }
            // The error quotes the publisher's text, which may be of any length.
            Err(error) => why = format!("; {}", abridged(&error.to_string(), 200)),
        }
    }
    Err(Unsendable::NoDestination(why))
}

/// Returns whether a delivery goes to the response queue in its header, as a reply with copied headers does.
pub(super) fn is_reply(incoming: &IncomingMessage, route: &ReturnRoute) -> bool {
    let response = text(&incoming.headers, RESPONSE_QUEUE).and_then(|name| format_name(name).ok());
    response.is_some_and(|response| destination(incoming, route).is_ok_and(|queue| is_same_name(&queue, &response)))
}

/// Refuses a delivery that names a list of response or administration queues. A packet's field holds one queue, so
/// every reply would go to a queue that does not exist.
pub(super) fn check_no_lists(incoming: &IncomingMessage, route: &ReturnRoute) -> Result<(), Unsendable> {
    let response = text(&incoming.headers, RESPONSE_QUEUE);
    let has_response = response.is_some_and(|name| format_name(name).is_ok());
    let used = [
        (RESPONSE_QUEUE, response),
        ("reply-to", incoming.reply_to.as_deref().filter(|_| !has_response)),
        (ADMIN_QUEUE, text(&incoming.headers, ADMIN_QUEUE).filter(|_| passes_admin_queue(route))),
    ];
    match used.into_iter().find(|(_, given)| given.is_some_and(|given| FormatName::is_list(&in_msmq(given)))) {
        Some((name, _)) => Err(Unsendable::Header {
            name,
            what: "a list, because a comma separates format names; the publisher must name one queue",
        }),
        None => Ok(()),
    }
}

/// Returns the administration queue that a transparent route passes on.
pub(super) fn admin_queue(incoming: &IncomingMessage, route: &ReturnRoute) -> Option<FormatName> {
    text(&incoming.headers, ADMIN_QUEUE).filter(|_| passes_admin_queue(route))?.parse().ok()
}

fn passes_admin_queue(route: &ReturnRoute) -> bool {
    route.protection == Protection::Transparent && !route.to.acknowledgments.any()
}

/// Returns the response queue: from the header, else from reply-to as a format name or as an address that a local queue
/// is forwarded to.
pub(super) fn response_queue(incoming: &IncomingMessage, leads_to: &dyn ReplyQueueLookup) -> Option<FormatName> {
    let named = |text: &str| format_name(text).ok();
    text(&incoming.headers, RESPONSE_QUEUE).and_then(named).or_else(|| {
        let reply_to = incoming.reply_to.as_deref()?;
        let route = |exchange: &str, key: &str| {
            leads_to.queue(&Address { exchange: exchange.to_owned(), routing_key: key.to_owned() })
        };
        named(reply_to).or_else(|| find_target(reply_to, route))
    })
}

/// Recognises the request of a service that has copied the headers of a request from Windows, and set its own
/// `reply-to`. Returns it without the response queue of the first requester, who must not get the reply.
pub(in crate::bridge) fn without_copied_response_queue(
    incoming: &IncomingMessage,
    route: &ReturnRoute,
    own_queues: &OwnQueues,
) -> Option<IncomingMessage> {
    let (headers, Destination::Fixed(destination)) = (&incoming.headers, &route.to.queue) else { return None };
    let (copied, source) = (text(headers, RESPONSE_QUEUE)?, text(headers, SOURCE_MACHINE)?);
    let reply_to = incoming.reply_to.as_deref().filter(|name| !name.is_empty())?;
    let is_named = |name: &str| queue_name(name) == queue_name(reply_to);
    // Version 0.2.0 wrote no such header. Only a forwarded message still has the id that its sender gave it.
    let is_forwarded = || {
        let id = message_id(incoming);
        own_queues.is_source(reply_to) || id.is_some_and(|id| id.source.to_text().eq_ignore_ascii_case(source))
    };
    let is_from_bridge = text(headers, RESPONSE_ADDRESS).map_or_else(is_forwarded, is_named);
    let is_reply =
        is_named(&route.from.queue) || format_name(copied).is_ok_and(|queue| is_same_name(&queue, destination));
    // A framework has its own reply address, and a signature covers the response queue.
    let is_fixed = route.to.pack.is_some() || route.protection == Protection::Transparent && is_signed(incoming);
    if is_from_bridge || is_reply || is_fixed || is_named(copied) {
        return None;
    }
    let mut own = incoming.clone();
    own.headers.remove(RESPONSE_QUEUE);
    Some(own)
}

fn format_name(text: &str) -> Result<FormatName, FormatNameError> {
    in_msmq(text).parse()
}

/// Returns the name of a queue as MSMQ writes it.
fn in_msmq(text: &str) -> Cow<'_, str> {
    wcf_address::to_format_name(text).map_or_else(|| queue_name(text), Cow::Owned)
}

/// Where the sender of a delivery expects a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::bridge) enum ReplyAddress<'a> {
    /// At this address in the broker.
    Broker(&'a str),
    /// In an MSMQ queue that the delivery names. It may have an address in the broker, too.
    Msmq(Option<&'a str>),
    /// In the response queue that the delivery already had on MSMQ.
    Forwarded,
    /// The header `msmq-response-queue` is not a format name.
    Invalid,
}

impl<'a> ReplyAddress<'a> {
    /// Returns `None` if a delivery from the broker queue `source` expects no reply. Responders often copy the address
    /// of their request, which then is the reply's own source or destination.
    pub(in crate::bridge) fn of(incoming: &'a IncomingMessage, source: &str, destination: &FormatName) -> Option<Self> {
        let header = text(&incoming.headers, RESPONSE_QUEUE).filter(|name| !name.is_empty());
        let reply_to =
            incoming.reply_to.as_deref().filter(|name| !name.is_empty() && queue_name(name) != queue_name(source));
        let in_reply_to = reply_to.and_then(|name| format_name(name).ok());
        let in_broker = reply_to.filter(|_| in_reply_to.is_none());
        match (header.and_then(|name| format_name(name).ok()).or(in_reply_to), in_broker) {
            (Some(queue), _) if is_same_name(&queue, destination) => None,
            (Some(_), _) if header.is_some() && incoming.headers.get(SOURCE_MACHINE).is_some() => Some(Self::Forwarded),
            (Some(_), _) => Some(Self::Msmq(in_broker)),
            (None, Some(address)) => Some(Self::Broker(address)),
            (None, None) => header.map(|_| Self::Invalid),
        }
    }
}
