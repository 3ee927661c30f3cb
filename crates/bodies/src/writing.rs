//! Decodes a published body, and hands its text to the writer of the target format.

use std::borrow::Cow;

use crate::formats::{BINARY, XML};
use crate::xml::Document;
use crate::{
    BodyDecodeError, BodyEncodeError, Charset, EncodedBody, Lists, OutputFormat, ReadOptions, WriteFormat,
    WriteOptions, activex, nrbf, wcf, xml,
};

/// Encodes a body that is text or JSON. It is UTF-8, unless its content type, a byte order mark or an XML declaration
/// indicates otherwise. A body that already has the format keeps its bytes.
pub fn encode_body(body: &[u8], content_type: &str, options: &WriteOptions) -> Result<EncodedBody, BodyEncodeError> {
    let text = || decode(body, Charset::declared(Some(content_type), options.content_encoding.as_deref())?);
    let (body, body_type, content_type) = match &options.format {
        WriteFormat::ActiveXString => (activex::write_text(&text()?), activex::STRING, "text/plain; charset=utf-16le"),
        WriteFormat::XmlString => match text()? {
            text if is_xml_string(&text, content_type) => (passed_xml(body, &text), 0, XML),
            text => (xml::write::write_text(&text).into(), 0, XML),
        },
        WriteFormat::Xml => (write_xml(body, &text()?, &options.lists)?, 0, XML),
        // Other objects do not pass, because deserializing them can run a publisher's code.
        WriteFormat::BinaryString if nrbf::is_string(body) => (body.to_vec(), activex::DOTNET_BINARY, BINARY),
        WriteFormat::BinaryString => (nrbf::write_string(&text()?)?, activex::DOTNET_BINARY, BINARY),
        WriteFormat::Wcf(_) if wcf::is_frame(body) => (passed_call(body)?, 0, BINARY),
        WriteFormat::Wcf(call) => (wcf::writer::write(&text()?, call, &options.lists)?, 0, BINARY),
    };
    Ok(EncodedBody { body, body_type, content_type })
}

fn write_xml(body: &[u8], text: &str, lists: &Lists) -> Result<Vec<u8>, BodyEncodeError> {
    if text.is_empty() {
        return Ok(Vec::new());
    }
    if !xml::is_xml(text.as_bytes()) {
        return Ok(xml::write::write(text, lists)?.into());
    }
    check_form(Document::read(text.trim_end_matches('\0')))?;
    Ok(passed_xml(body, text))
}

/// Returns a WCF call as it was published, unless it is damaged.
pub(crate) fn passed_call(body: &[u8]) -> Result<Vec<u8>, BodyEncodeError> {
    check_form(wcf::read(body, OutputFormat::Text, &ReadOptions::default()))?;
    Ok(body.to_vec())
}

/// Fails only for a malformed body. The reader on Windows has neither the limits nor the gaps of a conversion.
fn check_form<T>(read: Result<T, BodyDecodeError>) -> Result<(), BodyEncodeError> {
    match read {
        Err(BodyDecodeError::Malformed(reason)) => Err(BodyEncodeError::new(reason)),
        _ => Ok(()),
    }
}

/// Returns whether a text is what `XmlMessageFormatter` writes for a string. A bare `<string>` may be plain text.
fn is_xml_string(text: &str, content_type: &str) -> bool {
    let is_document = xml::encoding::has_declaration(text.as_bytes()) || content_type.contains("xml");
    is_document && Document::read(text).is_ok_and(|document| document.name(Document::ROOT) == "string")
}

/// Returns XML as it was published, or in UTF-8 if a parser could not tell its encoding from the bytes. MSMQ has no
/// field for a charset, and .NET declares UTF-16 in every string of XML.
pub(crate) fn passed_xml(body: &[u8], text: &str) -> Vec<u8> {
    let in_utf8 = xml::declared_as_utf8(text);
    let is_declared_wide = || matches!((&in_utf8, xml::encoding::declared_encoding(body)), (Cow::Owned(_), Ok(None)));
    let is_8_bit = xml::encoding::has_declaration(body);
    let is_readable = xml::decode(body).is_ok_and(|parsed| parsed == text.trim_end_matches('\0'));
    if is_readable && !(is_8_bit && is_declared_wide()) { body.to_vec() } else { in_utf8.as_bytes().to_vec() }
}

/// Decodes a body in its declared charset, or else as UTF-8, or else as XML in the encoding that it declares. UTF-8
/// comes first because programs publish strings with the declaration that they arrived with.
pub(crate) fn decode(body: &[u8], declared: Option<Charset>) -> Result<Cow<'_, str>, BodyEncodeError> {
    if let Some(charset) = declared {
        return charset.decode(body);
    }
    Charset::UTF_8.decode(body).or_else(|not_utf8| match xml::encoding::declared_encoding(body) {
        Ok(Some(encoding)) => Charset::new(encoding).decode(body),
        Ok(None) => Err(not_utf8),
        Err(unknown) => Err(BodyEncodeError::new(unknown.to_string())),
    })
}
