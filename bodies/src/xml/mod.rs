//! Converts XML bodies, from `XmlMessageFormatter` or any other source.

mod document;
pub(crate) mod encoding;
mod render;
mod simple;
pub(crate) mod write;

use crate::decode_error::BodyDecodeError;
use crate::{OutputFormat, ReadOptions, limits};

pub(crate) use document::Document;
pub(crate) use encoding::{declared_as_utf8, decode, is_xml};
pub(crate) use render::soap_body;
pub(crate) use write::{is_name, push_attribute, push_text};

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
    _options: &ReadOptions,
) -> Result<ConvertedXml, BodyDecodeError> {
    let document = Document::read(text)?;
    let simple = simple::read(&document);
    match wanted {
        OutputFormat::Text => match simple {
            Some(value) => Ok(ConvertedXml::Text(value.into_text())),
            None => Ok(ConvertedXml::Xml(declared_as_utf8(text).into_owned())),
        },
        OutputFormat::Json => {
            let limit = limits::result_size(size);
            match simple {
                Some(value) => value.json(limit),
                None => render::json(&document, limit),
            }
            .map(ConvertedXml::Json)
        }
    }
}
