//! Describes a body: by its MSMQ body type, and by AMQP properties and headers. A type says only what the bridge
//! knows.

use connector_api::{Headers, IncomingMessage, Value};
use msmq_bodies::{Charset, CodePage, is_evidently_utf8};

use super::ConversionResult;
use super::to_msmq::header_values::integer;
use crate::bridge::routes::RouteEntry;

/// The header with the action of a WCF call.
pub(super) const SOAP_ACTION: &str = "msmq-soap-action";
pub(super) const BODY_TYPE: &str = "msmq-body-type";
/// The header with the CRC-32 of an unconverted text or a decrypted body. It shows whether a program that has copied the
/// properties of a message has replaced its body.
pub(super) const BODY_CRC: &str = "msmq-body-crc";
/// The header with the original format of a converted body.
pub(super) const BODY_FORM: &str = "msmq-body-form";
/// The header with the encoding that a converted text had.
pub(super) const BODY_ORIGINAL: &str = "msmq-body-original";

pub(super) const TEXT: &str = "text/plain";
const OCTETS: &str = "application/octet-stream";

pub(super) const BSTR: u32 = 8;
pub(super) const LPSTR: u32 = 30;
pub(super) const LPWSTR: u32 = 31;

/// The header with the reason why a body was not converted.
pub(in crate::bridge) const BODY_UNREAD: &str = "msmq-body-unread";

/// Sets the headers that describe the body. A converted body gets no body type, because a route back to MSMQ would
/// apply it.
pub(super) fn body_headers(body_type: u32, conversion: &ConversionResult, headers: &mut Headers) {
    match conversion {
        ConversionResult::Done { form, .. } => headers.set(BODY_FORM, Value::Text(form.to_string())),
        _ => headers.set(BODY_TYPE, Value::Int(i64::from(body_type))),
    }
    if let ConversionResult::Done { source, .. } = conversion {
        if let Some(action) = &source.soap_action {
            headers.set(SOAP_ACTION, Value::Text(action.clone()));
        }
        if let Some(text) = source.text {
            headers.set(BODY_ORIGINAL, Value::Text(text.to_string()));
        }
    }
    if let ConversionResult::Unread { reason } = conversion {
        headers.set(BODY_UNREAD, Value::Text(reason.clone()));
    }
}

/// Returns the content type and the charset of a body from MSMQ. `plaintext` is `None` if it is published encrypted.
pub(super) fn content_type(
    route: &RouteEntry,
    body_type: u32,
    plaintext: Option<&[u8]>,
    conversion: &ConversionResult,
) -> (String, Option<String>) {
    let utf8 = || plaintext.map(|_| "utf-8".to_owned());
    let (content_type, charset) = match (conversion, route.config.to.content_type.as_deref()) {
        // A configured content type does not apply to a body that failed to convert.
        (ConversionResult::Unread { .. }, _) | (ConversionResult::AsIs, None) => match body_type {
            BSTR | LPWSTR if !plaintext.is_some_and(is_evidently_utf8) => ("text/plain; charset=utf-16le", None),
            LPSTR if plaintext.is_some_and(<[u8]>::is_ascii) => (TEXT, None),
            LPSTR => return of_8_bit_text(plaintext, route.config.to.body.options.code_page),
            _ => (OCTETS, None),
        },
        (ConversionResult::AsIs, Some(configured)) => (configured, None),
        (ConversionResult::Done { content_type, .. } | ConversionResult::Needless { content_type }, configured) => {
            let content_type = configured.unwrap_or(content_type);
            (content_type, if content_type == TEXT { utf8() } else { None })
        }
    };
    (content_type.to_owned(), charset)
}

fn of_8_bit_text(plaintext: Option<&[u8]>, code_page: Option<CodePage>) -> (String, Option<String>) {
    let Some(charset) = plaintext.and_then(|text| Charset::of_8_bit_text(text, code_page)) else {
        return (OCTETS.to_owned(), None);
    };
    let name = charset.name().to_ascii_lowercase();
    // Clients such as kombu and Rascal decode only `text/plain` without parameters, and take it for UTF-8.
    (if charset == Charset::UTF_8 { TEXT.to_owned() } else { format!("{TEXT}; charset={name}") }, Some(name))
}

/// Maps a content type back to a body type, only where the match is certain. `is_protected` says that the publisher has
/// encrypted the body, or has signed the type that it expects.
pub(super) fn body_type(incoming: &IncomingMessage, is_protected: bool) -> u32 {
    const BYTES: u32 = 0x1011;
    let (Some(content_type), Some(media_type)) = (incoming.content_type.as_deref(), media_type(incoming)) else {
        return 0;
    };
    let is_bare = !content_type.contains(';');
    if !media_type.eq_ignore_ascii_case(TEXT) {
        // XML and JSON formatters ignore the body type.
        return if is_bare && media_type.eq_ignore_ascii_case(OCTETS) { BYTES } else { 0 };
    }
    match Charset::declared(Some(content_type), incoming.content_encoding.as_deref()).ok().flatten() {
        Some(charset) if charset == Charset::UTF_16LE => BSTR,
        _ if !is_bare => 0,
        // Readers take this type for ASCII, or for their own code page.
        charset if is_protected || incoming.body.is_ascii() && !charset.is_some_and(Charset::is_wide) => LPSTR,
        _ => BYTES,
    }
}

/// Returns whether a delivery still has the body that the bridge has published with its headers, if they show that.
pub(super) fn is_unchanged(incoming: &IncomingMessage) -> Option<bool> {
    Some(integer(&incoming.headers, BODY_CRC).ok()?? == crc32fast::hash(&incoming.body))
}

pub(super) fn media_type(incoming: &IncomingMessage) -> Option<&str> {
    Some(incoming.content_type.as_deref()?.split(';').next()?.trim())
}
