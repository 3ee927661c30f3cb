//! Converts AMQP 1.0 values to those of a message in this API.

use std::fmt::Write;

use bytes::Bytes;

use super::encoded_value::{EncodedValue, big_endian, code};
use crate::{MAX_DEPTH, Value};

/// The exponent bias of IEEE 754 decimal64.
pub const EXPONENT_BIAS: u64 = 398;
/// The width of its coefficient.
pub const COEFFICIENT_BITS: u32 = 53;

/// What precedes a uuid that is written as an id. RabbitMQ writes the same.
pub const UUID_PREFIX: &str = "urn:uuid:";

/// Converts a message id or a correlation id, which can have four types.
pub fn id_text(id: EncodedValue<'_>) -> Option<String> {
    match id.code {
        code::UUID => Some(format!("{UUID_PREFIX}{}", uuid(id.data))),
        code::BINARY8 | code::BINARY32 => Some(hex(id.data)),
        _ => id.text().map(str::to_owned).or_else(|| Some(id.unsigned()?.to_string())),
    }
}

/// Converts a timestamp to seconds since 1970.
pub fn seconds(time: EncodedValue<'_>) -> Option<u64> {
    u64::try_from(time.signed()? / 1000).ok()
}

/// Converts a header value; types without an equivalent stay bytes. `room` is the remaining value budget.
pub fn value(item: EncodedValue<'_>, depth: usize, room: &mut usize) -> Value {
    let known = if item.is_compound() { compound(item, depth, room) } else { simple(item) };
    known.unwrap_or_else(|| Value::Bytes(Bytes::copy_from_slice(item.data)))
}

fn compound(item: EncodedValue<'_>, depth: usize, room: &mut usize) -> Option<Value> {
    if depth >= MAX_DEPTH {
        return None;
    }
    if matches!(item.code, code::MAP8 | code::MAP32) {
        let entries = item.entries()?;
        *room = std::mem::take(room).checked_sub(entries.len())?;
        let entries = entries.into_iter().map(|(name, item)| (name.to_owned().into(), value(item, depth + 1, room)));
        return Some(Value::Table(entries.collect()));
    }
    let children = item.children()?;
    *room = std::mem::take(room).checked_sub(children.len())?;
    Some(Value::List(children.into_iter().map(|item| value(item, depth + 1, room)).collect()))
}

fn simple(item: EncodedValue<'_>) -> Option<Value> {
    let bits = || big_endian(item.data);
    Some(match item.code {
        code::NULL => Value::Null,
        code::TRUE | code::FALSE | code::BOOLEAN => Value::Bool(item.is_true()),
        code::FLOAT => Value::Float(f32::from_bits(bits() as u32).into()),
        code::DOUBLE => Value::Float(f64::from_bits(bits())),
        code::TIMESTAMP => Value::Timestamp(seconds(item)?),
        code::CHAR => Value::Text(char::from_u32(bits() as u32)?.into()),
        code::UUID => Value::Text(uuid(item.data)),
        code::DECIMAL64 => Value::Decimal {
            scale: EXPONENT_BIAS.checked_sub(bits() >> COEFFICIENT_BITS)?.try_into().ok()?,
            unscaled: (bits() % (1 << COEFFICIENT_BITS)).try_into().ok()?,
        },
        _ => match item.text() {
            Some(text) => Value::Text(text.to_owned()),
            None => Value::Int(item.signed().or_else(|| item.unsigned()?.try_into().ok())?),
        },
    })
}

fn uuid(bytes: &[u8]) -> String {
    [0..4, 4..6, 6..8, 8..10, 10..16].map(|part| hex(bytes.get(part).unwrap_or_default())).join("-")
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}
