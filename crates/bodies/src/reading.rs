//! Detects the format of a body, and hands it to that format's reader.

use std::borrow::Cow;

use crate::decode_error::{BodyDecodeError, unsupported};
use crate::formats::{JSON, TEXT, XML};
use crate::{BodyFormat, Charset, DecodedBody, OriginalText, OutputFormat, ReadOptions, activex, nrbf, text, wcf, xml};

/// Converts a body to text or JSON. `body_type` is the message's body type, such as 8 for a string or 768 for .NET
/// binary serialization.
///
/// A body that is empty, or already JSON or plain text in bare UTF-8, is returned unchanged.
pub fn decode_body<'a>(
    body: &'a [u8],
    body_type: u32,
    wanted: OutputFormat,
    options: &ReadOptions,
) -> Result<DecodedBody<'a>, BodyDecodeError> {
    let json_or = |other| if wanted == OutputFormat::Json { JSON } else { other };
    let read_activex = || {
        let (converted, charset) = activex::read(body, body_type, wanted, options.code_page)?;
        Ok((DecodedBody::new(converted, json_or(TEXT), BodyFormat::ActiveX), charset))
    };
    let mut soap_action = None;
    let (decoded, charset) = if body.is_empty() {
        (DecodedBody::of(body.into(), TEXT, None), None)
    } else if activex::is_self_describing(body_type) {
        read_activex()?
    } else if wcf::is_frame(body) {
        let (converted, action) = wcf::read(body, wanted, options)?;
        soap_action = action;
        (DecodedBody::new(converted, json_or(XML), BodyFormat::Wcf), None)
    } else if nrbf::is_binary(body) {
        (DecodedBody::new(nrbf::read(body, wanted, options.shape)?, json_or(TEXT), BodyFormat::DotnetBinary), None)
    } else {
        let is_byte_array = activex::BYTES.contains(&body_type);
        match read_text(body, is_byte_array, wanted, options)? {
            Some(decoded) => decoded,
            None if is_byte_array => read_activex()?,
            None => return unsupported("its format is not recognized"),
        }
    };
    let original = charset.map(|charset| OriginalText::of(body, body_type, charset));
    Ok(DecodedBody { soap_action, original, ..decoded })
}

/// A converted body, with its original encoding if the conversion has changed nothing else.
type Converted<'a> = (DecodedBody<'a>, Option<Charset>);

/// Converts XML, JSON or plain text. Returns `None` for a body that is to be treated as bytes.
fn read_text<'a>(
    body: &'a [u8],
    is_byte_array: bool,
    wanted: OutputFormat,
    options: &ReadOptions,
) -> Result<Option<Converted<'a>>, BodyDecodeError> {
    let wants_base64 = is_byte_array && wanted == OutputFormat::Json;
    let text::Decoded { text, charset } = match text::decode_untyped(body, options.code_page) {
        Ok(decoded) => decoded,
        Err(why) if xml::is_xml(body) || (!is_byte_array && text::starts_like_text(body)) => return Err(why),
        Err(no_code_page @ BodyDecodeError::Unsupported(_)) if !wants_base64 => return Err(no_code_page),
        Err(_) => return Ok(None),
    };
    if xml::is_xml(text.as_bytes()) {
        return Ok(Some(match xml::read(&text, body.len(), wanted, options)? {
            xml::ConvertedXml::Text(text) => (DecodedBody::new(text.into_bytes(), TEXT, BodyFormat::Xml), None),
            xml::ConvertedXml::Xml(xml) => (DecodedBody::new(xml.into_bytes(), XML, BodyFormat::Xml), Some(charset)),
            xml::ConvertedXml::Json(json) => (DecodedBody::new(json, JSON, BodyFormat::Xml), None),
        }));
    }
    let only_zeros = text.is_empty() && !text::starts_like_text(body);
    let content_type = if text::is_json(&text) {
        JSON
    } else if wants_base64 || only_zeros || !text::is_plain(&text) {
        return Ok(None);
    } else if wanted == OutputFormat::Json && text::is_json_value(&text) {
        JSON
    } else {
        TEXT
    };
    let form = (text.as_bytes() != body).then_some(BodyFormat::Text);
    let body = match text {
        Cow::Borrowed(text) => text.as_bytes().into(),
        Cow::Owned(text) => text.into_bytes().into(),
    };
    Ok(Some((DecodedBody::of(body, content_type, form), form.map(|_| charset))))
}
