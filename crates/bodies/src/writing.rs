//! Decodes a published body, and hands its text to the writer of the target format.

use std::borrow::Cow;

use crate::formats::{BINARY, TEXT, XML};
use crate::{BodyEncodeError, Charset, EncodedBody, TargetFormat, WriteFormat, WriteOptions, activex, nrbf, wcf, xml};

/// Encodes a body that is text, or JSON for [`TargetFormat::Xml`]. The input is UTF-8, unless a byte order mark or an
/// XML declaration indicates otherwise.
pub fn write(body: &[u8], target: TargetFormat) -> Result<EncodedBody, BodyEncodeError> {
    write_declared(body, TEXT, target)
}

/// Like `write`, for a body whose content type may specify a `charset`.
pub fn write_declared(body: &[u8], content_type: &str, target: TargetFormat) -> Result<EncodedBody, BodyEncodeError> {
    write_with(body, content_type, &WriteOptions::new(WriteFormat::Basic(target)))
}

/// Like [`write_declared`], with more formats and settings.
pub fn write_with(body: &[u8], content_type: &str, options: &WriteOptions) -> Result<EncodedBody, BodyEncodeError> {
    let text = match Charset::declared(Some(content_type), options.content_encoding.as_deref())? {
        Some(charset) => charset.decode(body)?,
        None => decode_undeclared(body)?,
    };
    let (body, body_type, content_type) = match &options.format {
        WriteFormat::Basic(TargetFormat::ActiveXString) => {
            (activex::write_text(&text), activex::STRING, "text/plain; charset=utf-16le")
        }
        WriteFormat::Basic(TargetFormat::XmlString) => (xml::write::write_text(&text).into(), 0, XML),
        WriteFormat::Basic(TargetFormat::Xml) if text.is_empty() => (Vec::new(), 0, XML),
        WriteFormat::Basic(TargetFormat::Xml) => (xml::write::write(&text, &options.lists)?.into(), 0, XML),
        WriteFormat::BinaryString => (nrbf::write_string(&text)?, activex::DOTNET_BINARY, BINARY),
        WriteFormat::Wcf(call) => (wcf::writer::write(&text, call, &options.lists)?, 0, BINARY),
    };
    Ok(EncodedBody { body, body_type, content_type })
}

/// Decodes UTF-8, or else XML in the encoding that it declares. UTF-8 comes first because programs publish strings with
/// the declaration that they arrived with.
fn decode_undeclared(body: &[u8]) -> Result<Cow<'_, str>, BodyEncodeError> {
    Charset::UTF_8.decode(body).or_else(|not_utf8| match xml::encoding::declared_encoding(body) {
        Ok(Some(encoding)) => Charset::new(encoding).decode(body),
        Ok(None) => Err(not_utf8),
        Err(unknown) => Err(BodyEncodeError::new(unknown.to_string())),
    })
}
