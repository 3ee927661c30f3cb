//! Converts MSMQ message bodies between the formats of Windows programs and text or JSON.
//!
//! Pure functions over bytes: no I/O and no clock. Bodies are only parsed; the types that they name are never
//! instantiated.
//!
//! ```
//! use msmq_bodies::{TargetFormat, OutputFormat, read, write};
//!
//! let written = write(br#"{"OrderingScope":{"Id":7}}"#, TargetFormat::Xml)?;
//! let again = read(&written.body, written.body_type, OutputFormat::Json)?;
//! assert_eq!(&again.body[..], br#"{"OrderingScope":{"Id":"7"}}"#);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Why not the crate `nrbf`
//!
//! `nrbf` 0.2.2 builds a tree of values, which cannot represent shared objects or cycles. It rejects 23 of the 62
//! binary fixtures here, including dictionaries and tables. It also trusts the sizes that a body declares: 32 bytes
//! with a long run of nulls make it allocate until the process aborts.

use std::borrow::Cow;
use std::fmt;

use encoding_rs::{Encoding, UTF_8};
use serde::de::IgnoredAny;

mod activex;
mod code_page;
mod compat;
mod cursor;
mod decode_error;
mod encode_error;
mod json;
mod json_index;
mod limits;
mod lists;
mod nrbf;
mod options;
mod values;
mod wcf;
mod xml;

pub use code_page::{CodePage, UnknownCodePage};
pub use decode_error::BodyDecodeError;
pub use encode_error::BodyEncodeError;
pub use lists::{ListError, Lists};
pub use options::{JsonShape, ReadOptions, WriteFormat, WriteOptions};
pub use wcf::writer::*;

#[doc(hidden)]
pub use crate::compat::root::*;

const JSON: &str = "application/json";
const TEXT: &str = "text/plain";
const XML: &str = "application/xml";

/// The output format for reading a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutputFormat {
    /// Text in UTF-8, or XML.
    Text,
    /// The value as JSON.
    Json,
}

/// The detected format of a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BodyFormat {
    /// COM, or .NET's `ActiveXMessageFormatter`: the body type identifies the content.
    ActiveX,
    /// `XmlMessageFormatter`, or anything else that writes XML.
    Xml,
    /// `BinaryMessageFormatter`.
    DotnetBinary,
    /// WCF's `netMsmqBinding`.
    Wcf,
}

impl BodyFormat {
    /// Returns the format's name in headers and logs.
    pub fn name(self) -> &'static str {
        match self {
            Self::ActiveX => "activex",
            Self::Xml => "xml",
            Self::DotnetBinary => "dotnet-binary",
            Self::Wcf => "wcf",
        }
    }
}

impl fmt::Display for BodyFormat {
    fn fmt(&self, formatter: &mut fmt::Formatter) -> fmt::Result {
        formatter.write_str(self.name())
    }
}

/// A body converted to text, XML or JSON.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DecodedBody<'a> {
    /// The converted body.
    pub body: Cow<'a, [u8]>,
    /// The MIME type of the converted body.
    pub content_type: &'static str,
    /// The original format; `None` if the body was already readable and is unchanged.
    pub form: Option<BodyFormat>,
}

impl DecodedBody<'_> {
    fn new(body: Vec<u8>, content_type: &'static str, form: BodyFormat) -> Self {
        Self { body: body.into(), content_type, form: Some(form) }
    }
}

/// Converts a body to text or JSON. `body_type` is the message's body type, such as 8 for a string or 768 for .NET
/// binary serialization.
///
/// A body that is empty, or already JSON or plain text, is returned unchanged.
pub fn read(body: &[u8], body_type: u32, wanted: OutputFormat) -> Result<DecodedBody<'_>, BodyDecodeError> {
    read_with(body, body_type, wanted, &ReadOptions::default()).map(|read| read.decoded)
}

/// A converted body, with the metadata that it contained.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DecodedMessage<'a> {
    /// The converted body.
    pub decoded: DecodedBody<'a>,
    /// The SOAP action of a WCF call.
    pub soap_action: Option<String>,
}

/// Like [`read`], with settings.
pub fn read_with<'a>(
    body: &'a [u8],
    body_type: u32,
    wanted: OutputFormat,
    options: &ReadOptions,
) -> Result<DecodedMessage<'a>, BodyDecodeError> {
    if !activex::is_self_describing(body_type) && wcf::is_frame(body) {
        let content_type = if wanted == OutputFormat::Json { JSON } else { XML };
        let (converted, soap_action) = wcf::read(body, wanted, options)?;
        return Ok(DecodedMessage { decoded: DecodedBody::new(converted, content_type, BodyFormat::Wcf), soap_action });
    }
    Ok(DecodedMessage { decoded: decode(body, body_type, wanted, options)?, soap_action: None })
}

fn decode<'a>(
    body: &'a [u8],
    body_type: u32,
    wanted: OutputFormat,
    options: &ReadOptions,
) -> Result<DecodedBody<'a>, BodyDecodeError> {
    if body.is_empty() {
        return Ok(DecodedBody { body: body.into(), content_type: TEXT, form: None });
    }
    if activex::is_self_describing(body_type) {
        return read_activex(body, body_type, wanted);
    }
    if nrbf::is_binary(body) {
        let content_type = if wanted == OutputFormat::Json { JSON } else { TEXT };
        return Ok(DecodedBody::new(nrbf::read(body, wanted, options.shape)?, content_type, BodyFormat::DotnetBinary));
    }
    if xml::is_xml(body) {
        return Ok(match xml::read(&xml::decode(body)?, body.len(), wanted, options)? {
            xml::ConvertedXml::Text(text) => DecodedBody::new(text.into_bytes(), TEXT, BodyFormat::Xml),
            xml::ConvertedXml::Xml(xml) => DecodedBody::new(xml.into_bytes(), XML, BodyFormat::Xml),
            xml::ConvertedXml::Json(json) => DecodedBody::new(json, JSON, BodyFormat::Xml),
        });
    }
    if let Ok(text) = str::from_utf8(body) {
        let text = text.trim_start_matches('\u{feff}');
        let is_object = text.trim_start().starts_with(['{', '[']);
        if is_object && serde_json::from_str::<IgnoredAny>(text).is_ok() {
            return Ok(DecodedBody { body: body.into(), content_type: JSON, form: None });
        }
        let is_typed = activex::BYTES.contains(&body_type);
        let is_plain = !text.contains(|letter: char| letter.is_control() && !letter.is_whitespace());
        if is_plain && !(is_typed && wanted == OutputFormat::Json) {
            return Ok(DecodedBody { body: body.into(), content_type: TEXT, form: None });
        }
    }
    if activex::BYTES.contains(&body_type) {
        return read_activex(body, body_type, wanted);
    }
    decode_error::unsupported("its format is not recognized")
}

fn read_activex(body: &[u8], body_type: u32, wanted: OutputFormat) -> Result<DecodedBody<'_>, BodyDecodeError> {
    let content_type = if wanted == OutputFormat::Json { JSON } else { TEXT };
    Ok(DecodedBody::new(activex::read(body, body_type, wanted)?, content_type, BodyFormat::ActiveX))
}

/// The format in which to write a body for Windows programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TargetFormat {
    /// Text for COM, VB6, VBScript and .NET's `ActiveXMessageFormatter`.
    ActiveXString,
    /// Text for `XmlMessageFormatter`, as an object of type `string`.
    XmlString,
    /// XML built from JSON; the inverse of `read`.
    Xml,
}

/// A body encoded for Windows programs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncodedBody {
    /// The encoded body.
    pub body: Vec<u8>,
    /// The body type to set on the message.
    pub body_type: u32,
    /// The MIME type of the encoded body.
    pub content_type: &'static str,
}

/// Encodes a body that is text, or JSON for [`TargetFormat::Xml`]. The input is UTF-8, unless a byte order mark indicates
/// otherwise.
pub fn write(body: &[u8], target: TargetFormat) -> Result<EncodedBody, BodyEncodeError> {
    write_declared(body, TEXT, target)
}

/// Like `write`, for a body whose content type may specify a `charset`.
pub fn write_declared(body: &[u8], content_type: &str, target: TargetFormat) -> Result<EncodedBody, BodyEncodeError> {
    write_with(body, content_type, &WriteOptions::new(WriteFormat::Basic(target)))
}

/// Like [`write_declared`], with more formats and settings.
pub fn write_with(body: &[u8], content_type: &str, options: &WriteOptions) -> Result<EncodedBody, BodyEncodeError> {
    const BINARY: &str = "application/octet-stream";
    let (text, encoding, is_malformed) = charset(content_type)?.decode(body);
    if is_malformed {
        return Err(BodyEncodeError::new(format!("it is not valid {} text", encoding.name())));
    }
    let (body, body_type, content_type) = match &options.format {
        WriteFormat::Basic(TargetFormat::ActiveXString) => {
            (activex::write_text(&text), activex::STRING, "text/plain; charset=utf-16le")
        }
        WriteFormat::Basic(TargetFormat::XmlString) => (xml::write::write_text(&text).into(), 0, XML),
        WriteFormat::Basic(TargetFormat::Xml) if text.is_empty() => (Vec::new(), 0, XML),
        WriteFormat::Basic(TargetFormat::Xml) => (xml::write::write(&text, &options.lists)?.into(), 0, XML),
        WriteFormat::BinaryString => (nrbf::write_string(&text)?, 0x300, BINARY),
        WriteFormat::Wcf(call) => (wcf::writer::write(&text, call, &options.lists)?, 0, BINARY),
    };
    Ok(EncodedBody { body, body_type, content_type })
}

fn charset(content_type: &str) -> Result<&'static Encoding, BodyEncodeError> {
    let mut parameters = content_type.split(';').filter_map(|parameter| parameter.split_once('='));
    let Some((_, label)) = parameters.find(|(name, _)| name.trim().eq_ignore_ascii_case("charset")) else {
        return Ok(UTF_8);
    };
    let label = label.trim_matches([' ', '"']);
    Encoding::for_label(label.as_bytes())
        .ok_or_else(|| BodyEncodeError::new(format!("its charset {label:?} is unknown")))
}
