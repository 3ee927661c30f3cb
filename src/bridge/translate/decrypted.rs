//! Marks a body that has been decrypted, so that it does not leave a bridge as plaintext unnoticed.

use connector_api::{IncomingMessage, Message, Value};

use super::addressing::{SOURCE_MACHINE, is_reply};
use super::body_type::{BODY_CRC, is_unchanged};
use super::ids::message_id;
use super::signed_headers::text;
use super::to_msmq::header_values::boolean;
use crate::bridge::routes::RouteEntry;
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
    if let Some(broker) = route.exposed_broker() {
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

/// Returns whether a delivery is a reply that has merely copied the mark from its request. One sign alone also fits a
/// program that passes the request on.
pub(in crate::bridge) fn has_copied_mark(incoming: &IncomingMessage, route: &ReturnRoute) -> bool {
    let source = text(&incoming.headers, SOURCE_MACHINE).and_then(|source| source.parse().ok());
    let has_own_id = message_id(incoming).is_none_or(|id| source.is_some_and(|source| id.source != source));
    let signs = [has_own_id, is_unchanged(incoming) == Some(false), is_reply(incoming, route)];
    signs.into_iter().filter(|sign| *sign).count() >= 2
}
