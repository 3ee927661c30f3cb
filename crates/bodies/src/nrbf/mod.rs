//! Converts the output of .NET's `BinaryFormatter` and `BinaryMessageFormatter` (MS-NRBF) to JSON or text, and writes
//! strings for them.
//!
//! `scan` reads the records once and indexes each object's offset. `render` then reads the objects in JSON order. No
//! object is ever built, so a body needs little more memory than its length.

mod class;
mod collection;
mod graph;
mod items;
mod layout;
mod names;
mod primitive;
mod record;
mod references;
mod render;
mod scalar;
mod scan;

use self::graph::ObjectGraph;
use self::scalar::Scalar;
use crate::decode_error::{BodyDecodeError, unsupported};
use crate::json::{JsonWriter, not_finite};
use crate::{BodyEncodeError, JsonShape, OutputFormat, limits, xml};

/// Returns whether the body starts with a serialization header of version 1.0.
pub(crate) fn is_binary(body: &[u8]) -> bool {
    body.len() > 17 && body[0] == record::HEADER && body[9..17] == [1, 0, 0, 0, 0, 0, 0, 0]
}

/// Returns whether the body is a serialized string, as [`write_string`] writes it.
pub(crate) fn is_string(body: &[u8]) -> bool {
    /// The header, and the type and id of the string's record.
    const BEFORE_LENGTH: usize = 17 + 5;
    let Some([rest @ .., _end]) = body.get(BEFORE_LENGTH..).filter(|_| is_binary(body)) else { return false };
    // Only the last byte of the length has no high bit.
    let text = rest.splitn(2, u8::is_ascii).nth(1).and_then(|text| str::from_utf8(text).ok());
    text.is_some_and(|text| write_string(text).is_ok_and(|written| written == body))
}

/// Converts the serialized object.
pub(crate) fn read(body: &[u8], wanted: OutputFormat, shape: JsonShape) -> Result<Vec<u8>, BodyDecodeError> {
    match wanted {
        OutputFormat::Text => text(body),
        OutputFormat::Json => render::json(&ObjectGraph::read(body, shape)?, shape),
    }
}

/// Converts a single value to the text that it would have in a body from COM.
fn text(body: &[u8]) -> Result<Vec<u8>, BodyDecodeError> {
    // The stable shape knows more classes that stand for one value.
    let graph = ObjectGraph::read(body, JsonShape::Stable)?;
    let Some(scalar) = Scalar::of(&graph, graph.root()?)? else {
        return unsupported("a .NET binary object can't be converted to text, only to JSON");
    };
    let word = match &scalar {
        Scalar::Text(text) => return Ok(xml::declared_as_utf8(text).into_owned().into()),
        Scalar::Bytes(_) => return unsupported("a byte array can't be converted to text"),
        Scalar::Null => Some(""),
        Scalar::Single(number) => not_finite((*number).into()),
        Scalar::Double(number) => not_finite(*number),
        Scalar::Boolean(_) | Scalar::Integer(_) | Scalar::Decimal(_) => None,
    };
    if let Some(word) = word {
        return Ok(word.into());
    }
    let mut json = JsonWriter::new(limits::result_size(body.len()));
    scalar.write(&mut json)?;
    Ok(json.into_text())
}

/// Serializes a string as `BinaryMessageFormatter` does.
pub(crate) fn write_string(text: &str) -> Result<Vec<u8>, BodyEncodeError> {
    const ROOT: i32 = 1;
    const NO_HEADERS: i32 = -1;
    const VERSION: [i32; 2] = [1, 0];
    if i32::try_from(text.len()).is_err() {
        return Err(BodyEncodeError::new("it is too long for a .NET string"));
    }
    let mut body = Vec::with_capacity(text.len() + 28);
    body.push(record::HEADER);
    body.extend([ROOT, NO_HEADERS].into_iter().chain(VERSION).flat_map(i32::to_le_bytes));
    body.push(record::STRING);
    body.extend(ROOT.to_le_bytes());
    // The length has seven bits per byte (MS-NRBF 2.1.1.6).
    let mut length = text.len();
    while length >= 0x80 {
        body.push(length as u8 | 0x80);
        length >>= 7;
    }
    body.push(length as u8);
    body.extend_from_slice(text.as_bytes());
    body.push(record::END);
    Ok(body)
}
