//! Marks a body that has been decrypted, so that it does not leave a bridge as plaintext unnoticed.

use connector_api::{IncomingMessage, Message, Value};
use msmq::wire::MessageId;

use super::addressing::{SOURCE_MACHINE, is_reply};
use super::body_type::{BODY_CRC, is_unchanged};
use super::ids::{MESSAGE_ID, correlation, message_id};
use super::signed_headers::text;
use super::to_msmq::header_values::boolean;
use crate::bridge::routes::RouteEntry;
use crate::bridge::services::guid_ids::guid_of;
use crate::config::ReturnRoute;
use crate::config::connector::ExposedBroker;

pub(super) const WAS_ENCRYPTED: &str = "msmq-was-encrypted";

/// A decrypted body that its route may not publish.
#[derive(Debug, thiserror::Error)]
#[error("it was sent encrypted, and {0}")]
pub(in crate::bridge) struct ExposedBody(ExposedBroker);

/// Marks a message whose body the bridge or Windows has decrypted, or refuses it if others could read it on its way.
pub(in crate::bridge) fn mark_decrypted(amqp: &mut Message, route: &RouteEntry) -> Result<(), ExposedBody> {
    amqp.headers.set(WAS_ENCRYPTED, Value::Bool(true));
    if route.config.reseal.is_some() {
        return Ok(());
    }
    if let Some(broker) = route.config.to.exposed_broker.as_ref() {
        return Err(ExposedBody(broker.clone()));
    }
    amqp.headers.set(BODY_CRC, Value::Int(crc32fast::hash(amqp.body.bytes()).into()));
    Ok(())
}

/// Returns whether a delivery has the mark.
pub(in crate::bridge) fn is_marked_decrypted(incoming: &IncomingMessage) -> bool {
    // A value that is no boolean does not say "false".
    boolean(&incoming.headers, WAS_ENCRYPTED).map_or(true, |value| value == Some(true))
}

/// Returns whether a delivery is a reply that has merely copied the mark from its request, and has a body of its own.
pub(in crate::bridge) fn has_copied_mark(incoming: &IncomingMessage, route: &ReturnRoute) -> bool {
    // A body that the bridge has encrypted again has no checksum.
    let has_own_body = is_unchanged(incoming).map_or_else(|| !has_id_of_request(incoming), |is_same| !is_same);
    has_own_body && (is_reply(incoming, route) || is_correlated_with_request(incoming))
}

fn is_from_requester(incoming: &IncomingMessage, id: MessageId) -> bool {
    text(&incoming.headers, SOURCE_MACHINE).is_some_and(|source| source.parse() == Ok(id.source))
}

fn has_id_of_request(incoming: &IncomingMessage) -> bool {
    message_id(incoming).is_some_and(|id| is_from_requester(incoming, id))
}

/// A message that keeps the id of the request has its correlation id from the request, too.
fn is_correlated_with_request(incoming: &IncomingMessage) -> bool {
    let Some(id) = incoming.correlation_id.as_deref().map(correlation).map(MessageId::from_wire) else { return false };
    let guid = text(&incoming.headers, MESSAGE_ID).and_then(|native| native.parse().ok()).map(guid_of);
    !has_id_of_request(incoming) && (is_from_requester(incoming, id) || guid == Some(id.source))
}
