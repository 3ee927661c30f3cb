//! Converts the output of .NET's `BinaryFormatter` and `BinaryMessageFormatter` (MS-NRBF) to JSON.
//!
//! `graph` scans the records once and indexes each object's offset. `render` then reads the objects in JSON order. No
//! object is ever built, so a body needs little more memory than its length.

mod graph;
mod known;
mod primitive;
mod render;

use crate::decode_error::{BodyDecodeError, unsupported};
use crate::{BodyEncodeError, JsonShape, OutputFormat};

/// Returns whether the body starts with a serialization header of version 1.0.
pub(crate) fn is_binary(body: &[u8]) -> bool {
    body.len() > 17 && body[0] == 0 && body[9..17] == [1, 0, 0, 0, 0, 0, 0, 0]
}

/// Converts the serialized object.
pub(crate) fn read(body: &[u8], wanted: OutputFormat, _shape: JsonShape) -> Result<Vec<u8>, BodyDecodeError> {
    match wanted {
        OutputFormat::Text => unsupported("a .NET binary object can't be converted to text, only to JSON"),
        OutputFormat::Json => render::json(&graph::ObjectGraph::read(body)?),
    }
}

/// Serializes a string.
pub(crate) fn write_string(_text: &str) -> Result<Vec<u8>, BodyEncodeError> {
    Err(BodyEncodeError::new("binary strings are not supported"))
}
