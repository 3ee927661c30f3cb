//! Converts XML bodies, from `XmlMessageFormatter` or any other source.

mod document;
mod encoding;
mod render;
mod simple;
mod write;

use std::borrow::Cow;

use crate::decode_error::BodyDecodeError;
use crate::{OutputFormat, limits};

pub(crate) use document::Document;
pub(crate) use encoding::{declared_as_utf8, decode, is_xml};
pub(crate) use render::soap_body;
pub(crate) use write::{is_name, push_attribute, push_text, write, write_text};

/// The result of converting an XML body.
pub(crate) enum ConvertedXml {
    /// The text of a simple value.
    Text(String),
    Xml(String),
    Json(Vec<u8>),
}

pub(crate) fn read(body: &[u8], wanted: OutputFormat) -> Result<ConvertedXml, BodyDecodeError> {
    let text = decode(body)?;
    let document = Document::read(&text)?;
    let simple = simple::read(&document);
    match wanted {
        OutputFormat::Text => match simple {
            Some(value) => Ok(ConvertedXml::Text(value.into_text())),
            None => Ok(ConvertedXml::Xml(match declared_as_utf8(&text) {
                Cow::Owned(text) => text,
                Cow::Borrowed(_) => text.into_owned(),
            })),
        },
        OutputFormat::Json => {
            let limit = limits::result_size(body.len());
            match simple {
                Some(value) => value.json(limit),
                None => render::json(&document, limit),
            }
            .map(ConvertedXml::Json)
        }
    }
}
