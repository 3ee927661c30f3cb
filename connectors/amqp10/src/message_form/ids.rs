//! Message ids and correlation ids. AMQP 1.0 allows four types, and the connector API has only text.

use connector_api::amqp10::{EncodedValue, UUID_PREFIX, code};

use super::MessageRules;
use crate::writer::Writer;

/// The header with the type of an id that is not a string: `uuid`, `ulong` or `binary`. On a received request it
/// describes the id that the reply must have as its correlation id. On a message to send it describes the correlation
/// id, and is not sent itself. The bridge leaves `x-opt-…` headers out of the fingerprint of a delivery.
pub(crate) const ID_TYPE: &str = "x-opt-mqbridge-id-type";

/// Returns the value of [`ID_TYPE`] for an id.
pub(crate) fn type_name(id: EncodedValue<'_>) -> Option<&'static str> {
    match id.code {
        code::UUID => Some("uuid"),
        code::BINARY8 | code::BINARY32 => Some("binary"),
        _ => id.unsigned().map(|_| "ulong"),
    }
}

/// Writes the inverse of [`id_text`](connector_api::amqp10::id_text), or a string if the text is not of that type or the broker rejects the type.
pub(crate) fn write(out: &mut Writer, text: &str, type_name: Option<&str>, rules: &MessageRules) {
    match type_name.filter(|name| rules.allows_numeric_ids || *name == "binary") {
        Some("uuid") if let Some(bytes) = parse_uuid(text) => out.fixed(code::UUID, &bytes),
        Some("ulong") if let Ok(number) = text.parse::<u64>() => out.fixed(code::ULONG, &number.to_be_bytes()),
        Some("binary") if let Some(bytes) = parse_hex(text) => out.variable(code::BINARY8, &bytes),
        _ => out.text(Some(text)),
    }
}

fn parse_uuid(text: &str) -> Option<[u8; 16]> {
    parse_hex(&text.strip_prefix(UUID_PREFIX)?.replace('-', ""))?.try_into().ok()
}

pub(super) fn parse_hex(text: &str) -> Option<Vec<u8>> {
    let (pairs, []) = text.as_bytes().as_chunks() else { return None };
    let digit = |byte| char::from(byte).to_digit(16);
    pairs.iter().map(|&[high, low]| Some((digit(high)? << 4 | digit(low)?) as u8)).collect()
}
