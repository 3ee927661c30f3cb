//! Translates message IDs and correlation IDs.

use connector_api::amqp10::UUID_PREFIX;
use connector_api::{IncomingMessage, Message, Value};
use msmq::wire::{MessageId, UserMessage};

use super::signed_headers::text;
use super::to_msmq::header_values::is_lost;
use crate::bridge::services::guid_ids::guid_of;

/// The header with the MSMQ message ID, if the property has its GUID.
pub(super) const MESSAGE_ID: &str = "msmq-message-id";

/// Applies `to.message_id = "guid"`.
pub(super) fn use_guid(message: &UserMessage, amqp: &mut Message) {
    let native = std::mem::replace(&mut amqp.message_id, guid_of(message.id()).to_text());
    amqp.headers.set(MESSAGE_ID, Value::Text(native));
}

/// Publishes a message's own ID as its correlation ID, which services copy into their reply. The header has the MSMQ
/// value, even if that is zero, for the message's way back.
pub(super) fn correlate_by(own_id: String, message: &UserMessage, amqp: &mut Message) {
    amqp.correlation_id = Some(own_id);
    amqp.headers.set(CORRELATION_ID, Value::Text(MessageId::from_wire(message.properties.correlation_id).to_text()));
}

/// Returns whether a delivery is a message from MSMQ whose correlation ID is its own ID.
pub(in crate::bridge) fn is_correlated_by_own_id(incoming: &IncomingMessage) -> bool {
    let (Some(own), Some(property)) = (message_id(incoming), incoming.correlation_id.as_deref()) else { return false };
    incoming.correlation_id == incoming.message_id || correlation(property) == own.to_wire()
}

/// Returns the ID of a delivery that came from MSMQ. It is reused, so that the receiver can detect duplicates.
pub(super) fn message_id(incoming: &IncomingMessage) -> Option<MessageId> {
    let property = incoming.message_id.as_deref()?;
    let parse = |text: &str| text.parse().ok().filter(|id: &MessageId| !id.source.is_null());
    // A service may have copied the header to a message of its own.
    let is_behind_guid = |id: &MessageId| property.parse() == Ok(guid_of(*id));
    parse(property).or_else(|| parse(text(&incoming.headers, MESSAGE_ID)?).filter(is_behind_guid))
}

/// The header with the MSMQ correlation ID, if the property has another value.
pub(super) const CORRELATION_ID: &str = "msmq-correlation-id";

/// Returns whether a delivery carries an MSMQ signature.
pub(in crate::bridge) fn is_signed(incoming: &IncomingMessage) -> bool {
    incoming.headers.get("msmq-signature").is_some_and(|signature| *signature != Value::Null && !is_lost(signature))
}

/// Returns the correlation ID from the property or the header; all zeros unless one is an MSMQ ID or a bare GUID.
/// `is_reply` says that the delivery goes to the response queue that it names.
pub(super) fn correlation_id(incoming: &IncomingMessage, is_reply: bool) -> [u8; MessageId::SIZE] {
    let property = incoming.correlation_id.as_deref().map_or(NONE, correlation);
    let Some(header) = text(&incoming.headers, CORRELATION_ID).map(correlation) else { return property };
    let is_own_id = || !is_reply && is_correlated_by_own_id(incoming);
    // A signature covers the MSMQ value, and a forwarded message must get back what `correlate_by` has replaced.
    if property == NONE || is_signed(incoming) || is_own_id() { header } else { property }
}

const NONE: [u8; MessageId::SIZE] = [0; MessageId::SIZE];

/// Converts an MSMQ ID or a bare GUID to the 20 bytes of a correlation ID; all zeros for any other text.
pub(super) fn correlation(text: &str) -> [u8; MessageId::SIZE] {
    let text = without_jms_prefix(text.strip_prefix(UUID_PREFIX).unwrap_or(text));
    let bare = |text: &str| text.trim().parse().ok().map(|source| MessageId { source, ordinal: 0 });
    // Applications may use any 20 bytes, also with a null GUID.
    text.parse().ok().or_else(|| bare(text)).map_or(NONE, MessageId::to_wire)
}

/// Removes what JMS clients put before an ID: `ID:`, and the type names of the AMQP JMS mapping.
fn without_jms_prefix(text: &str) -> &str {
    let Some(id) = text.strip_prefix("ID:") else { return text };
    ["AMQP_NO_PREFIX:", "AMQP_STRING:", "AMQP_UUID:"].iter().find_map(|kind| id.strip_prefix(kind)).unwrap_or(id)
}
