//! Reads typed values from the `msmq-…` headers of a delivery. Frameworks turn all headers into text when they forward
//! a message: numbers and booleans survive that, and bytes do not.

use connector_api::{Headers, Value};

use super::Unsendable;

/// What `ToString()` gives for a byte array of RabbitMQ's .NET client.
const BINARY_TABLE_VALUE: &str = "RabbitMQ.Client.BinaryTableValue";

/// What it gives for the other types that hold bytes, tables and lists.
const TYPE_NAMES: [&str; 7] = [
    BINARY_TABLE_VALUE,
    "System.Byte[]",
    "System.Object[]",
    "System.Collections.ArrayList",
    "System.Collections.Hashtable",
    "System.Collections.Generic.List`1[System.Object]",
    "System.Collections.Generic.Dictionary`2[System.String,System.Object]",
];

/// Whether the value is what remains of bytes that a program turned into text: the name of a .NET type, or the result
/// of decoding them as UTF-8 with replacement characters.
pub(in crate::bridge::translate) fn is_lost(value: &Value) -> bool {
    match value {
        Value::Text(text) => TYPE_NAMES.contains(&text.as_str()) || text.contains(char::REPLACEMENT_CHARACTER),
        // A Windows program may well put the name of another type into an extension.
        Value::Bytes(bytes) => bytes == BINARY_TABLE_VALUE.as_bytes(),
        _ => false,
    }
}

pub(in crate::bridge::translate) fn integer(headers: &Headers, name: &'static str) -> Result<Option<u32>, Unsendable> {
    let invalid = |what| Unsendable::Header { name, what };
    let number = match headers.get(name) {
        None | Some(Value::Null) => return Ok(None),
        Some(Value::Int(number)) => *number,
        Some(other) => match trimmed(other) {
            Some("") => return Ok(None),
            text => text.and_then(|text| text.parse().ok()).ok_or_else(|| invalid("not an integer"))?,
        },
    };
    u32::try_from(number).map(Some).map_err(|_| invalid("not between 0 and 4294967295"))
}

pub(in crate::bridge::translate) fn boolean(headers: &Headers, name: &'static str) -> Result<Option<bool>, Unsendable> {
    match headers.get(name) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::Bool(flag)) => Ok(Some(*flag)),
        Some(other) => match trimmed(other) {
            Some("") => Ok(None),
            Some(text) if text.eq_ignore_ascii_case("true") => Ok(Some(true)),
            Some(text) if text.eq_ignore_ascii_case("false") => Ok(Some(false)),
            _ => Err(Unsendable::Header { name, what: "not a boolean" }),
        },
    }
}

/// Returns a value's text. It is empty where `NServiceBus` has forwarded a null.
fn trimmed(value: &Value) -> Option<&str> {
    match value {
        Value::Text(text) => Some(text.trim()),
        Value::Bytes(bytes) => str::from_utf8(bytes).ok().map(str::trim),
        _ => None,
    }
}
