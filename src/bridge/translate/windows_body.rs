//! Gives the body of a delivery the form that its reader expects: that of `to.body`, of its body type, or the one that
//! it had before a route from MSMQ converted it. If nothing names a form, no byte changes.

use bytes::Bytes;
use connector_api::{IncomingMessage, Value, amqp10};
use msmq::wire::MAX_PACKET_SIZE;
use msmq_bodies::{
    BodyEncodeError, BodyFormat, Charset, CodePage, OriginalText, Schema, WriteFormat, WriteOptions, is_evidently_utf8,
    is_evidently_utf16, is_utf8_text, is_xml, transcode,
};

use super::addressing::{destination, is_reply};
use super::body_type::{
    BODY_FORM, BODY_ORIGINAL, BODY_TYPE, BSTR, LPSTR, LPWSTR, SOAP_ACTION, TEXT, is_unchanged, media_type,
};
use super::conversion::{ConversionError, JSON, by_size};
use super::ids::message_id;
use super::signed_headers::text;
use super::to_msmq::header_values::integer;
use crate::bridge::routes::return_entry::ReturnEntry;
use crate::bridge::services::cpu_pool::CpuPool;
use crate::config::names::wcf_address;
use crate::config::{BodyPolicy, Protection, ReturnRoute};

/// The header in which a converted delivery has the value of `{body_class}`. It is not sent.
pub(super) const FOUND_CLASS: &str = "msmq-body-class";

/// The headers in which frameworks name the class of a body: `MassTransit`, `NServiceBus`, Rebus and Spring.
const CLASS_HEADERS: [&str; 4] = ["MT-MessageType", "NServiceBus.EnclosedMessageTypes", "rbs2-msg-type", "__TypeId__"];

/// Returns the delivery with its body converted for Windows, or `None` if it needs no change.
pub(in crate::bridge) async fn for_windows(
    incoming: &IncomingMessage,
    route: &ReturnEntry,
    cpu_pool: &CpuPool,
) -> Result<Option<IncomingMessage>, ConversionError> {
    let (config, settings) = (&route.config, &route.config.to.body);
    if amqp10::is_encoded(incoming) {
        return Err(ConversionError::AmqpValue);
    }
    if let Some(mut options) = settings.options() {
        if let WriteFormat::Wcf(call) = &mut options.format {
            // Without a destination the message fails anyway, and the cause is not its body.
            let Ok(queue) = destination(incoming, config) else { return Ok(None) };
            // The route's action wins, because a forwarded message still has the header of its first call.
            call.action = call.action.take().or_else(|| text(&incoming.headers, SOAP_ACTION).map(str::to_owned));
            call.address = call.address.take().or_else(|| wcf_address::of_queue(&queue));
        }
        return match &settings.schema {
            Some(schema) => write_by_schema(incoming, route, schema.clone(), options.format, cpu_pool).await.map(Some),
            None => write(incoming, config, options, cpu_pool).await.map(Some),
        };
    }
    // A framework decodes bodies by its own headers.
    let is_opaque = config.protection == Protection::Transparent || config.to.pack.is_some();
    match (named_type(incoming, config, settings.code_page), original_text(incoming, config)) {
        (Some(body_type @ (LPSTR | BSTR | LPWSTR)), _) if !is_opaque => {
            encode(incoming, body_type, settings.code_page, cpu_pool).await
        }
        (None, Some(original)) => restore(incoming, original, cpu_pool).await.map(Some),
        (_, None) if is_converted(incoming, config) => Err(ConversionError::NotRestored),
        _ => Ok(None),
    }
}

async fn write_by_schema(
    incoming: &IncomingMessage,
    route: &ReturnEntry,
    schema: Schema,
    format: WriteFormat,
    cpu_pool: &CpuPool,
) -> Result<IncomingMessage, ConversionError> {
    let (body, charset) = (limited(incoming)?, charset(incoming, true)?);
    let in_headers = CLASS_HEADERS.iter().filter_map(|name| text(&incoming.headers, name));
    let names: Vec<_> = in_headers.chain(incoming.kind.as_deref()).map(str::to_owned).collect();
    let written = by_size(body.len(), cpu_pool, move || match &format {
        WriteFormat::Wcf(call) => schema.to_wcf(&body, charset, &names, call),
        _ => schema.to_xml(&body, charset, &names),
    });
    let written = written.await??;
    if let Some(reason) = written.warning {
        if written.is_empty && route.config.to.body.policy == BodyPolicy::SetAside {
            return Err(ConversionError::Empty(reason));
        }
        tracing::warn!(
            event = "body_incomplete", route = %route.config.name, foreign_id = incoming.message_id.as_deref(), reason,
            "a body is sent without a value that its publisher has probably meant to give"
        );
    }
    let content_type = if written.form == BodyFormat::Wcf { "application/octet-stream" } else { "application/xml" };
    let mut converted = with_body(incoming, written.body, 0, content_type.to_owned(), None);
    converted.headers.set(FOUND_CLASS, Value::Text(written.class));
    Ok(converted)
}

async fn write(
    incoming: &IncomingMessage,
    route: &ReturnRoute,
    mut options: WriteOptions,
    cpu_pool: &CpuPool,
) -> Result<IncomingMessage, ConversionError> {
    let (mut body, media_type) = (limited(incoming)?, media_type(incoming).unwrap_or_default().to_owned());
    // A route with `"json"` has put a string from Windows in quotes.
    if options.format.is_string() && media_type == JSON && is_converted(incoming, route) {
        body = serde_json::from_slice::<String>(&body).map_or(body, Bytes::from);
    }
    options.content_encoding = charset(incoming, true)?.map(|charset| charset.name().to_owned());
    let written =
        by_size(body.len(), cpu_pool, move || msmq_bodies::encode_body(&body, &media_type, &options)).await??;
    Ok(with_body(incoming, written.body, written.body_type, written.content_type.to_owned(), None))
}

/// Returns the body type that a key or the header names.
fn named_type(incoming: &IncomingMessage, route: &ReturnRoute, code_page: Option<CodePage>) -> Option<u32> {
    let is_text =
        || media_type(incoming).map_or_else(|| is_utf8_text(&incoming.body), |it| it.eq_ignore_ascii_case(TEXT));
    let named = route.to.body_type.or_else(|| type_in_header(incoming));
    named.or_else(|| (code_page.is_some() && is_text()).then_some(LPSTR))
}

fn type_in_header(incoming: &IncomingMessage) -> Option<u32> {
    integer(&incoming.headers, BODY_TYPE).ok().flatten()
}

/// Returns the charset that a delivery declares, unless its bytes contradict the properties that it has copied.
/// `expects_utf8` says that the route converts bodies, so that its publishers have no reason to write UTF-16.
fn charset(incoming: &IncomingMessage, expects_utf8: bool) -> Result<Option<Charset>, ConversionError> {
    let IncomingMessage { content_type, content_encoding, body, .. } = incoming;
    let is_string = || matches!(type_in_header(incoming), Some(BSTR | LPWSTR)) && is_unchanged(incoming) == Some(true);
    match Charset::declared(content_type.as_deref(), content_encoding.as_deref()).map_err(BodyEncodeError::from)? {
        Some(declared) if declared.is_wide() && is_evidently_utf8(body) => Ok(Some(Charset::UTF_8)),
        Some(declared) if is_unchanged(incoming) == Some(false) && !body.is_empty() && is_utf8_text(body) => {
            if declared.is_wide() && !expects_utf8 { Err(ConversionError::Ambiguous) } else { Ok(Some(Charset::UTF_8)) }
        }
        None if is_evidently_utf16(body) || is_string() && !is_evidently_utf8(body) => Ok(Some(Charset::UTF_16LE)),
        declared => Ok(declared),
    }
}

/// Encodes a text as `body_type` demands, if it evidently has another encoding.
async fn encode(
    incoming: &IncomingMessage,
    body_type: u32,
    code_page: Option<CodePage>,
    cpu_pool: &CpuPool,
) -> Result<Option<IncomingMessage>, ConversionError> {
    let is_from_msmq = || message_id(incoming).is_some() && incoming.content_encoding.is_none();
    if type_in_header(incoming) == Some(body_type) && is_unchanged(incoming).unwrap_or_else(is_from_msmq) {
        return Ok(None);
    }
    let mut body = limited(incoming)?;
    let is_utf8 = || match body_type {
        LPSTR => str::from_utf8(&body).is_ok(),
        // UTF-16 has an even size.
        _ => is_utf8_text(&body) || body.len() % 2 == 1,
    };
    if let Some(charset) = charset(incoming, false)?.or_else(|| is_utf8().then_some(Charset::UTF_8)) {
        let encode = move || transcode(&body, charset, body_type, code_page).map(|it| Bytes::from(it.into_owned()));
        body = by_size(incoming.body.len(), cpu_pool, encode).await?.map_err(ConversionError::CodePage)?;
    }
    let target = match (body_type, code_page) {
        (LPSTR, Some(code_page)) => code_page.charset(),
        _ if body == incoming.body => return Ok(None),
        (LPSTR, None) => Charset::UTF_8,
        _ => Charset::UTF_16LE,
    };
    Ok(Some(with_text(incoming, body, body_type, target)))
}

/// Returns how a text was encoded before a route from MSMQ converted it, if the route may restore that.
fn original_text(incoming: &IncomingMessage, route: &ReturnRoute) -> Option<OriginalText> {
    let original = OriginalText::parse(text(&incoming.headers, BODY_ORIGINAL)?)?;
    // A service may have copied the header to a body of another kind.
    let is_text = message_id(incoming).is_some() || incoming.content_type.as_deref() == Some(TEXT);
    let may_be_utf8 = charset(incoming, true).is_ok_and(|charset| charset.is_none_or(|it| it == Charset::UTF_8));
    let is_utf8 = may_be_utf8 && str::from_utf8(&incoming.body).is_ok();
    let original = if is_forwarded(incoming, route) { original } else { original.unframed() };
    (is_text && is_utf8 && route.protection != Protection::Transparent).then_some(original)
}

async fn restore(
    incoming: &IncomingMessage,
    original: OriginalText,
    cpu_pool: &CpuPool,
) -> Result<IncomingMessage, ConversionError> {
    let body = limited(incoming)?;
    let restored = by_size(body.len(), cpu_pool, move || original.restore(&String::from_utf8_lossy(&body))).await?;
    Ok(with_text(incoming, restored.map_err(ConversionError::CodePage)?, original.body_type, original.charset))
}

/// Returns whether a delivery has the body that a route from MSMQ has converted, or an edit of it.
fn is_converted(incoming: &IncomingMessage, route: &ReturnRoute) -> bool {
    let Some(form) = text(&incoming.headers, BODY_FORM) else { return false };
    let body = &incoming.body;
    // Some programs forward a message without its id. A reply has a correlation id, and a reader of its own.
    let is_same_json =
        media_type(incoming) == Some(JSON) && incoming.correlation_id.is_none() && !is_reply(incoming, route);
    let is_xml_again = form == BodyFormat::Xml.name() && is_xml(body) && media_type(incoming) != Some(TEXT);
    // A converted string can have control characters, such as the STX and ETX of a laboratory instrument.
    let is_text = is_utf8_text(body) || incoming.content_type.as_deref() == Some(TEXT) && str::from_utf8(body).is_ok();
    (is_forwarded(incoming, route) || is_same_json) && type_in_header(incoming).is_none() && is_text && !is_xml_again
}

/// Returns whether a delivery is a message from MSMQ, and not a reply that has copied all its properties.
fn is_forwarded(incoming: &IncomingMessage, route: &ReturnRoute) -> bool {
    message_id(incoming).is_some() && !is_reply(incoming, route)
}

fn limited(incoming: &IncomingMessage) -> Result<Bytes, ConversionError> {
    match incoming.body.len() {
        size if size > MAX_PACKET_SIZE as usize => Err(ConversionError::TooLarge(size)),
        _ => Ok(incoming.body.clone()),
    }
}

/// `to.carry_headers` passes the content type and the content encoding on, so they must describe the new body.
fn with_text(incoming: &IncomingMessage, body: impl Into<Bytes>, body_type: u32, charset: Charset) -> IncomingMessage {
    let (media_type, charset) = (media_type(incoming).unwrap_or(TEXT), charset.name().to_ascii_lowercase());
    let encoding = incoming.content_encoding.as_ref().map(|_| charset.clone());
    with_body(incoming, body, body_type, format!("{media_type}; charset={charset}"), encoding)
}

fn with_body(
    incoming: &IncomingMessage,
    body: impl Into<Bytes>,
    body_type: u32,
    content_type: String,
    content_encoding: Option<String>,
) -> IncomingMessage {
    let mut converted =
        IncomingMessage { body: body.into(), content_type: Some(content_type), content_encoding, ..incoming.clone() };
    converted.headers.set(BODY_TYPE, Value::Int(body_type.into()));
    converted
}
