//! Converts XML bodies, from `XmlMessageFormatter` or any other source.

pub(crate) mod document;
pub(crate) mod encoding;
mod members;
pub(crate) mod names;
pub(crate) mod references;
mod render;
mod simple;
pub(crate) mod soap;
mod stable;
pub(crate) mod write;

pub(crate) use document::Document;
pub(crate) use encoding::{declared_as_utf8, decode, is_xml};
pub(crate) use names::ARRAYS;
pub(crate) use stable::CopyBudget;
pub(crate) use write::{is_name, push_attribute, push_text};

use crate::decode_error::BodyDecodeError;
use crate::{JsonShape, OutputFormat, ReadOptions, limits};

/// The result of converting an XML body.
pub(crate) enum ConvertedXml {
    /// The text of a simple value.
    Text(String),
    Xml(String),
    Json(Vec<u8>),
}

/// Converts the decoded text of a body of `size` bytes.
pub(crate) fn read(
    text: &str,
    size: usize,
    wanted: OutputFormat,
    options: &ReadOptions,
) -> Result<ConvertedXml, BodyDecodeError> {
    let document = Document::read(text)?;
    match wanted {
        OutputFormat::Text => match simple::read(&document, JsonShape::Literal) {
            // A string can hold XML, whose declaration must match the bytes that it becomes.
            Some(value) => Ok(ConvertedXml::Text(declared_as_utf8(&value.into_text()).into_owned())),
            None => Ok(ConvertedXml::Xml(declared_as_utf8(text).into_owned())),
        },
        OutputFormat::Json => {
            let limit = limits::result_size(size);
            match (simple::read(&document, options.shape), options.shape) {
                (Some(value), _) => value.json(limit),
                (None, JsonShape::Literal) => render::json(&document, limit, &options.lists),
                (None, JsonShape::Stable) => stable::json(&document, limit, &options.lists),
            }
            .map(ConvertedXml::Json)
        }
    }
}

/// Returns the content of a document that is a single string, if that is XML itself.
pub(crate) fn quoted_xml(document: &Document) -> Option<String> {
    let text = simple::read(document, JsonShape::Stable)?.into_text();
    is_xml(text.as_bytes()).then_some(text)
}
