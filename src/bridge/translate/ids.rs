//! Reads MSMQ message IDs and correlation IDs from the properties of a delivery.

use connector_api::IncomingMessage;

use super::signed_headers::text;
use crate::mqqb::wire::MessageId;

/// Parses an MSMQ message ID. It is reused, so that the receiver can detect duplicates.
pub(super) fn message_id(text: &str) -> Option<MessageId> {
    text.parse().ok().filter(|id: &MessageId| !id.source.is_null())
}

/// Returns the correlation ID from the property or the header; all zeros unless it is an MSMQ ID or a bare GUID.
pub(super) fn correlation_id(incoming: &IncomingMessage) -> [u8; MessageId::SIZE] {
    let given = incoming.correlation_id.as_deref().or_else(|| text(&incoming.headers, "msmq-correlation-id"));
    given.map_or([0; MessageId::SIZE], correlation)
}

/// Converts an MSMQ ID or a bare GUID to the 20 bytes of a correlation ID; all zeros for any other text.
pub(super) fn correlation(text: &str) -> [u8; MessageId::SIZE] {
    let bare = |text: &str| text.trim().parse().ok().map(|source| MessageId { source, ordinal: 0 });
    // Applications may use any 20 bytes, also with a null GUID.
    text.parse().ok().or_else(|| bare(text)).map_or([0; MessageId::SIZE], MessageId::to_wire)
}
