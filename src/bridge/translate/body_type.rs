//! Describes a body: by its MSMQ body type, and by AMQP headers.

use connector_api::{Headers, Value};

use super::ConversionResult;

/// The header with the action of a WCF call.
pub(super) const SOAP_ACTION: &str = "msmq-soap-action";
pub(super) const BODY_TYPE: &str = "msmq-body-type";
/// The header with the original format of a converted body.
pub(super) const BODY_FORM: &str = "msmq-body-form";
/// The header with the encoding that a converted text had.
pub(super) const BODY_ORIGINAL: &str = "msmq-body-original";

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

/// Maps a content type back to a body type, only where the match is certain.
pub(super) fn body_type(content_type: Option<&str>) -> u32 {
    const BYTES: u32 = 0x1011;
    let mut bare = content_type.unwrap_or_default().to_ascii_lowercase();
    if !bare.bytes().all(|byte| byte.is_ascii_graphic()) {
        bare.retain(|character| !character.is_whitespace());
    }
    match bare.as_str() {
        "text/plain;charset=utf-16le" => BSTR,
        "text/plain" => LPSTR,
        "application/octet-stream" => BYTES,
        // Unspecified; XML and JSON formatters ignore the body type.
        _ => 0,
    }
}
