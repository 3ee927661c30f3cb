//! Converts the body of a delivery for a Windows program: to the format of `to.body`, or to the encoding of its body type.

use std::borrow::Cow;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use connector_api::{IncomingMessage, Value};
use msmq_bodies::{
    BodyEncodeError, BodyFormat, Charset, CharsetError, CodePage, OriginalText, Schema, WriteFormat, WriteOptions,
    transcode,
};

use super::addressing::destination;
use super::body_type::{BODY_FORM, BODY_ORIGINAL, BODY_TYPE, BSTR, LPSTR, LPWSTR, SOAP_ACTION, body_type};
use super::conversion::{CODE_PAGE_REMEDY, ConversionError, by_size};
use super::ids::message_id;
use super::signed_headers::text;
use super::to_msmq::header_values::integer;
use crate::bridge::routes::return_entry::ReturnEntry;
use crate::bridge::services::cpu_pool::CpuPool;
use crate::config::{BodyPolicy, CONVERTED_BODY_REMEDY, Protection, ReturnRoute, wcf_address};
use crate::mqqb::wire::MAX_PACKET_SIZE;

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
    let config = &route.config;
    let settings = route.body_writing();
    if let Some(mut options) = settings.options(&config.to) {
        if let WriteFormat::Wcf(call) = &mut options.format {
            // Without a destination the message fails anyway, and the cause is not its body.
            let Ok(queue) = destination(incoming, config) else { return Ok(None) };
            // The route's action wins, because a forwarded message still has the header of its first call.
            call.action = call.action.take().or_else(|| text(&incoming.headers, SOAP_ACTION).map(str::to_owned));
            call.address = call.address.take().or_else(|| wcf_address::of_queue(&queue));
        }
        return match &settings.schema {
            Some(schema) => write_by_schema(incoming, route, schema.clone(), options.format, cpu_pool).await.map(Some),
            None => write(incoming, options, cpu_pool).await.map(Some),
        };
    }
    if let Some(original) = original_text(incoming, route)
        && let Some(restored) = restore(incoming, original, cpu_pool).await?
    {
        if original.is_trimmed() {
            warn_if_converted(incoming, route);
        }
        return Ok(Some(restored));
    }
    warn_if_converted(incoming, route);
    let converted = match Transcoding::of(incoming, config, settings.code_page)? {
        Some(transcoding) => transcoding.apply(incoming, cpu_pool).await?,
        None => None,
    };
    warn_of_misreading(incoming, converted.as_ref(), route);
    Ok(converted)
}

/// Warns once if a route sends a body that a route from MSMQ has converted.
fn warn_if_converted(incoming: &IncomingMessage, route: &ReturnEntry) {
    if let Some(form) = text(&incoming.headers, BODY_FORM)
        && !route.has_sent_converted_body.swap(true, Ordering::Relaxed)
    {
        tracing::warn!(
            event = "body_not_restored", route = %route.config.name, foreign_id = incoming.message_id.as_deref(), form,
            "a body that a route from MSMQ has converted is not converted back, so a reader of the original format \
             may fail; {CONVERTED_BODY_REMEDY}"
        );
    }
}

/// Warns, once for each cause, if the reader of a text may decode it wrongly, and the route does not say what that
/// reader expects.
fn warn_of_misreading(incoming: &IncomingMessage, converted: Option<&IncomingMessage>, route: &ReturnEntry) {
    let config = &route.config;
    if route.body_writing().code_page.is_some() || is_opaque(config) {
        return;
    }
    let sent = converted.unwrap_or(incoming);
    let undeclared_utf8 = || {
        let is_undeclared = converted.is_none() && charset_of(incoming) == Ok(None);
        is_undeclared.then(|| str::from_utf8(&incoming.body).ok()).flatten()
    };
    // UTF-16 can be valid UTF-8, but then has NULs or other control characters.
    let is_plain = |text: &str| !text.contains(|letter: char| letter.is_control() && !letter.is_whitespace());
    let is_undeclared = match chosen_type(sent, config).or_else(|| is_bare_text(sent).then_some(LPSTR)) {
        Some(LPSTR | BSTR | LPWSTR) if sent.body.is_empty() || is_returned(incoming) => return,
        Some(LPSTR) if !sent.body.is_ascii() => undeclared_utf8().is_some(),
        Some(BSTR | LPWSTR) if undeclared_utf8().is_some_and(is_plain) => true,
        _ => return,
    };
    let has_warned = if is_undeclared { &route.has_sent_undeclared_utf8 } else { &route.has_sent_8_bit_text };
    if has_warned.swap(true, Ordering::Relaxed) {
        return;
    }
    let foreign_id = incoming.message_id.as_deref();
    if is_undeclared {
        tracing::warn!(
            event = "charset_undeclared", route = %config.name, foreign_id,
            "UTF-8 without a charset is sent under a body type that means another encoding, so Windows may read the \
             wrong characters; {CODE_PAGE_REMEDY}"
        );
    } else {
        tracing::warn!(
            event = "text_not_ascii", route = %config.name, foreign_id,
            "a text with characters beyond ASCII is sent as 8-bit text, in which ActiveXMessageFormatter reads them as \
             question marks; {CODE_PAGE_REMEDY}"
        );
    }
}

fn charset_of(incoming: &IncomingMessage) -> Result<Option<Charset>, CharsetError> {
    Charset::declared(incoming.content_type.as_deref(), incoming.content_encoding.as_deref())
}

async fn write_by_schema(
    incoming: &IncomingMessage,
    route: &ReturnEntry,
    schema: Schema,
    format: WriteFormat,
    cpu_pool: &CpuPool,
) -> Result<IncomingMessage, ConversionError> {
    let body = limited(incoming)?;
    let charset = charset_of(incoming).map_err(BodyEncodeError::from)?;
    let in_headers = CLASS_HEADERS.iter().filter_map(|name| text(&incoming.headers, name));
    let names: Vec<_> = in_headers.chain(incoming.kind.as_deref()).map(str::to_owned).collect();
    let written = by_size(body.len(), cpu_pool, move || match &format {
        WriteFormat::Wcf(call) => schema.to_wcf(&body, charset, &names, call),
        _ => schema.to_xml(&body, charset, &names),
    });
    let written = written.await??;
    if let Some(reason) = written.warning {
        if written.is_empty && route.body_writing().policy(&route.config.to) == BodyPolicy::SetAside {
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

/// Returns how a text was encoded before a route from MSMQ converted it, unless something has chosen another encoding.
fn original_text(incoming: &IncomingMessage, route: &ReturnEntry) -> Option<OriginalText> {
    let original = OriginalText::parse(text(&incoming.headers, BODY_ORIGINAL)?)?;
    let is_chosen = route.body_writing().code_page.is_some() || chosen_type(incoming, &route.config).is_some();
    // A service may have copied the header to a body of another kind.
    let is_same_text = own_text_form(incoming).is_some()
        || message_id(incoming).is_some()
            && incoming.content_encoding.is_none()
            && charset_of(incoming).is_ok_and(|charset| charset.is_none_or(|charset| charset == Charset::UTF_8));
    (is_same_text && !is_chosen && !is_opaque(&route.config)).then_some(original)
}

/// Returns `None` if a program has changed the text, so that its original encoding cannot hold it.
async fn restore(
    incoming: &IncomingMessage,
    original: OriginalText,
    cpu_pool: &CpuPool,
) -> Result<Option<IncomingMessage>, ConversionError> {
    let body = limited(incoming)?;
    let restored = by_size(body.len(), cpu_pool, move || original.restore(str::from_utf8(&body).ok()?)).await?;
    Ok(restored.map(|(body, body_type, charset)| with_text(incoming, body, body_type, charset)))
}

async fn write(
    incoming: &IncomingMessage,
    mut options: WriteOptions,
    cpu_pool: &CpuPool,
) -> Result<IncomingMessage, ConversionError> {
    let (body, declared) = (limited(incoming)?, incoming.content_type.clone().unwrap_or_default());
    options.content_encoding.clone_from(&incoming.content_encoding);
    let written = by_size(body.len(), cpu_pool, move || msmq_bodies::write_with(&body, &declared, &options)).await??;
    Ok(with_body(incoming, written.body, written.body_type, written.content_type.to_owned(), None))
}

/// The change of a text from its declared charset to the encoding that Windows assumes for its body type.
#[derive(Clone, Copy)]
struct Transcoding {
    charset: Charset,
    body_type: u32,
    code_page: CodePage,
    /// Whether the text may become UTF-16 if the code page lacks a character, because no setting chose 8 bits.
    may_widen: bool,
}

impl Transcoding {
    fn of(
        incoming: &IncomingMessage,
        route: &ReturnRoute,
        code_page: Option<CodePage>,
    ) -> Result<Option<Self>, BodyEncodeError> {
        let (content_type, encoding) = (incoming.content_type.as_deref(), incoming.content_encoding.as_deref());
        let may_declare = encoding.is_some() || content_type.is_some_and(|text| text.contains('='));
        let own_form = own_text_form(incoming);
        if !may_declare && code_page.is_none() && own_form.is_none() || is_opaque(route) || is_returned(incoming) {
            return Ok(None);
        }
        let (charset, is_declared) = match (Charset::declared(content_type, encoding), code_page) {
            (Ok(Some(charset)), _) => (charset, true),
            (Ok(None), _) if own_form.is_some() => (Charset::UTF_8, true),
            // 8-bit text that is not UTF-8 is in the code page already.
            (Ok(None), Some(_)) if str::from_utf8(&incoming.body).is_ok() => (Charset::UTF_8, false),
            (Err(unknown @ CharsetError::Unknown(_)), Some(_)) => return Err(unknown.into()),
            _ => return Ok(None),
        };
        let chosen = chosen_type(incoming, route);
        let is_plain = || content_type.is_none_or(|text| media_type(text).eq_ignore_ascii_case("text/plain"));
        let body_type = match chosen {
            Some(chosen) => chosen,
            None if code_page.is_some() && is_plain() => LPSTR,
            None if own_form.is_some() && incoming.body.is_ascii() => return Ok(None),
            // Only UTF-16 gives the same string in every locale. The form `text` was bytes, and not a string.
            None if own_form.is_some_and(|form| form != BodyFormat::Text.name()) => BSTR,
            None => body_type(content_type),
        };
        let is_needed = match body_type {
            // Without a setting, a publisher's 8-bit charset is taken to be the reader's.
            LPSTR => code_page.is_some() || charset.name().starts_with("UTF-"),
            BSTR | LPWSTR => is_declared,
            _ => false,
        };
        let may_widen = chosen.is_none() && code_page.is_none();
        Ok(is_needed.then(|| Self { charset, body_type, code_page: code_page.unwrap_or_default(), may_widen }))
    }

    async fn apply(
        self,
        incoming: &IncomingMessage,
        cpu_pool: &CpuPool,
    ) -> Result<Option<IncomingMessage>, ConversionError> {
        let body = limited(incoming)?;
        let (body, body_type) = by_size(body.len(), cpu_pool, move || self.encode(&body)).await??;
        if body == incoming.body && body_type == self.body_type && self.may_widen {
            return Ok(None);
        }
        let charset = if body_type == LPSTR { self.code_page.name() } else { "utf-16le" };
        Ok(Some(with_text(incoming, body, body_type, charset)))
    }

    fn encode(self, body: &Bytes) -> Result<(Bytes, u32), ConversionError> {
        let encode = |body_type| match transcode(body, self.charset, body_type, self.code_page)? {
            Cow::Borrowed(_) => Ok::<_, BodyEncodeError>((body.clone(), body_type)),
            Cow::Owned(encoded) => Ok((encoded.into(), body_type)),
        };
        // UTF-16 has every character, so only an invalid text fails twice.
        encode(self.body_type).or_else(|error| match encode(BSTR)? {
            wide if self.may_widen => Ok(wide),
            _ => Err(ConversionError::CodePage(error)),
        })
    }
}

/// Returns whether a route must not re-encode text. A framework decodes bodies by its own headers.
fn is_opaque(route: &ReturnRoute) -> bool {
    route.protection == Protection::Transparent || route.to.pack.is_some()
}

fn chosen_type(incoming: &IncomingMessage, route: &ReturnRoute) -> Option<u32> {
    route.to.body_type.or_else(|| integer(&incoming.headers, BODY_TYPE).ok().flatten())
}

fn is_bare_text(incoming: &IncomingMessage) -> bool {
    incoming.content_type.as_deref().is_some_and(|text| text.trim().eq_ignore_ascii_case("text/plain"))
}

/// Returns the original format of a text that a route from MSMQ has converted. Such a text is UTF-8, but cannot
/// declare it, because consumers compare the content type with `text/plain`.
fn own_text_form(incoming: &IncomingMessage) -> Option<&str> {
    if !is_bare_text(incoming) || incoming.content_encoding.is_some() {
        return None;
    }
    // A program may have copied the header to a body of its own.
    text(&incoming.headers, BODY_FORM)
        .filter(|_| incoming.headers.get(BODY_TYPE).is_none() && str::from_utf8(&incoming.body).is_ok())
}

/// Returns whether a delivery is a message from MSMQ that was published again with its body as it arrived.
fn is_returned(incoming: &IncomingMessage) -> bool {
    incoming.content_encoding.is_none() && incoming.headers.get(BODY_TYPE).is_some() && message_id(incoming).is_some()
}

fn media_type(content_type: &str) -> &str {
    content_type.split(';').next().unwrap_or_default().trim()
}

fn limited(incoming: &IncomingMessage) -> Result<Bytes, ConversionError> {
    match incoming.body.len() {
        size if size > MAX_PACKET_SIZE as usize => Err(ConversionError::TooLarge(size)),
        _ => Ok(incoming.body.clone()),
    }
}

/// `to.carry_headers` passes the content type and the content encoding on, so they must describe the new body.
fn with_text(incoming: &IncomingMessage, body: impl Into<Bytes>, body_type: u32, charset: &str) -> IncomingMessage {
    let media_type = media_type(incoming.content_type.as_deref().unwrap_or("text/plain"));
    let encoding = incoming.content_encoding.as_ref().map(|_| charset.to_owned());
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
