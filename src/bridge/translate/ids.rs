//! Reads MSMQ message IDs and correlation IDs from the properties of a delivery.

use connector_api::{IncomingMessage, Value};

use super::signed_headers::text;
use super::to_msmq::header_values::is_lost;
use crate::mqqb::wire::MessageId;

/// Parses an MSMQ message ID. It is reused, so that the receiver can detect duplicates.
pub(super) fn message_id(text: &str) -> Option<MessageId> {
    text.parse().ok().filter(|id: &MessageId| !id.source.is_null())
}

/// The header with the MSMQ correlation ID, if the property has another value.
pub(super) const CORRELATION_ID: &str = "msmq-correlation-id";

/// Returns whether a delivery carries an MSMQ signature.
pub(in crate::bridge) fn is_signed(incoming: &IncomingMessage) -> bool {
    incoming.headers.get("msmq-signature").is_some_and(|signature| *signature != Value::Null && !is_lost(signature))
}

/// Returns the correlation ID from the property or the header; all zeros unless one is an MSMQ ID or a bare GUID.
pub(super) fn correlation_id(incoming: &IncomingMessage) -> [u8; MessageId::SIZE] {
    let (property, header) = (incoming.correlation_id.as_deref(), text(&incoming.headers, CORRELATION_ID));
    // The signature of a reply covers the MSMQ value, not the requester's.
    let given = if header.is_some() && is_signed(incoming) { [header, property] } else { [property, header] };
    given.into_iter().flatten().map(correlation).find(|id| *id != NONE).unwrap_or(NONE)
}

const NONE: [u8; MessageId::SIZE] = [0; MessageId::SIZE];

/// Converts an MSMQ ID or a bare GUID to the 20 bytes of a correlation ID; all zeros for any other text.
pub(super) fn correlation(text: &str) -> [u8; MessageId::SIZE] {
    let text = without_jms_prefix(text);
    let bare = |text: &str| text.trim().parse().ok().map(|source| MessageId { source, ordinal: 0 });
    // Applications may use any 20 bytes, also with a null GUID.
    text.parse().ok().or_else(|| bare(text)).map_or(NONE, MessageId::to_wire)
}

/// Removes what JMS clients put before an ID: `ID:`, and the type names of the AMQP JMS mapping.
fn without_jms_prefix(text: &str) -> &str {
    let Some(id) = text.strip_prefix("ID:") else { return text };
    ["AMQP_NO_PREFIX:", "AMQP_STRING:", "AMQP_UUID:"].iter().find_map(|kind| id.strip_prefix(kind)).unwrap_or(id)
}
