//! Finds the MSMQ destination and response queue of a delivery.

use connector_api::{Address, IncomingMessage};

use super::signed_headers::text;
use super::{ReplyQueueLookup, Unsendable};
use crate::config::{Destination, ReturnRoute, check_sendable};
use crate::mqqb::wire::FormatName;

pub(super) fn destination(incoming: &IncomingMessage, route: &ReturnRoute) -> Result<FormatName, Unsendable> {
    if let Destination::Fixed(name) = &route.to.queue {
        return Ok(name.clone());
    }
    let from_header = text(&incoming.headers, "msmq-response-queue");
    let mut why = String::new();
    for given in [incoming.reply_to.as_deref(), from_header].into_iter().flatten() {
        match given.parse::<FormatName>() {
            Ok(name) => {
                check_sendable(&name).map_err(Unsendable::Destination)?;
                return Ok(name);
            }
            // The error quotes the publisher's text, which may be of any length.
            Err(error) => why = format!("; {}", shortened(&error.to_string())),
        }
    }
    Err(Unsendable::NoDestination(why))
}

fn shortened(text: &str) -> String {
    const LONGEST: usize = 200;
    if text.chars().count() <= LONGEST {
        return text.to_owned();
    }
    text.chars().take(LONGEST).chain(['…']).collect()
}

/// Returns the response queue: from the header, else from reply-to as a format name or as an address that a local queue
/// is forwarded to.
pub(super) fn response_queue(incoming: &IncomingMessage, leads_to: &dyn ReplyQueueLookup) -> Option<FormatName> {
    let named = |text: &str| text.parse::<FormatName>().ok();
    let from_header = text(&incoming.headers, "msmq-response-queue").and_then(named);
    from_header.or_else(|| {
        let reply_to = incoming.reply_to.as_deref()?;
        let address = Address { exchange: String::new(), routing_key: reply_to.to_owned() };
        named(reply_to).or_else(|| leads_to.queue(&address))
    })
}
