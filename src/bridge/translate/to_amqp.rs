use std::time::Duration;

use connector_api::{Address, Body, GROUP_ID, Headers, MESSAGE_TYPE, Message, NO_PRIORITY, Value};
use msmq::wire::{BaseHeader, MessageId, SecurityHeader, SenderId, TransactionHeader, UserMessage, WideText};

use super::addressing::RESPONSE_ADDRESS;
use super::body_type::{BODY_CRC, BSTR, LPSTR, LPWSTR, body_headers, content_type};
use super::frameworks::{self, BodyState};
use super::{ConversionResult, deadline, ids, signed_headers};
use crate::bridge::encryption::reencryptor::Resealed;
use crate::bridge::routes::RouteEntry;
use crate::bridge::routes::authentication_flags::AuthenticationFlags;
use crate::bridge::routes::destination_cache::DestinationCache;
use crate::config::names::queue_name::short_name;
use crate::config::{AmqpProperties, BODY_CLASS, Correlation, Expiry, ExtensionPolicy, Placeholder, fill};
use crate::security::{BadSignature, CarriedSignature, ClearBody, Provider};

/// The longest AMQP routing key and the longest short string, in bytes.
const SHORT_STRING: usize = 255;

/// The header with the priority that the sender chose, if `to.priority` replaces it.
pub(super) const PRIORITY: &str = "msmq-priority";

/// Most messages have no more headers than this.
const USUAL_HEADERS: usize = 10;

/// The last value of the header `msmq-destination`.
pub(in crate::bridge) type DestinationText = DestinationCache<String>;

/// A permanent error in translating a message to AMQP.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Untranslatable {
    /// The routing key would be too long.
    #[error("its routing key would have {0} bytes; AMQP allows {SHORT_STRING}")]
    RoutingKey(usize),
    /// The extension is too long, and `to.extension_policy` does not let the route omit it.
    #[error(
        "its extension has {size} bytes; to.extension_limit allows {limit}; raise that limit, or set \
         to.extension_policy = \"omit\" to publish the message without its extension"
    )]
    Extension {
        /// The extension's size in bytes.
        size: usize,
        /// The configured maximum in bytes.
        limit: u64,
    },
    /// What the message's signature covers cannot be passed on.
    #[error(
        "its signed headers cannot be encoded: {0}; set to.extension_policy = \"omit\" to publish the message \
         without them"
    )]
    SignedHeaders(String),
    /// The message exceeded its `TimeToBeReceived`.
    #[error("the message expired in its queue: it had {limit} s to be received and is {age} s old")]
    Expired {
        /// Seconds since the message was sent.
        age: u64,
        /// The sender's time limit in seconds.
        limit: u32,
    },
}

/// The content type of a JWE in compact form (RFC 7515 9.2.1).
const JOSE: &str = "application/jose";

/// The processed body and authentication result of a message, as input to its translation.
pub(crate) struct ProcessedBody {
    /// The body as the route forwards it.
    pub contents: ForwardedBody,
    /// The authentication result from when the message arrived.
    pub marks: AuthenticationFlags,
}

/// The form in which a route forwards a body.
#[derive(Debug)]
pub(crate) enum ForwardedBody {
    /// Unchanged, with its signature and encryption headers.
    AsItCame,
    /// The plaintext.
    Clear(ClearBody),
    /// The plaintext, re-encrypted for another machine.
    Resealed(Resealed),
}

/// When a message arrived, and how long it has been queued.
#[derive(Clone, Copy, Debug)]
pub(in crate::bridge) struct QueueTime {
    /// Arrival time in Unix seconds.
    pub(in crate::bridge) since: u64,
    /// Time in the queue, by the bridge's clock.
    pub(in crate::bridge) waited: Duration,
}

/// Translates a message that arrives on `route` at `now` (Unix seconds) to AMQP. `redelivered` means that it may have
/// been published before.
pub(crate) fn to_amqp(
    message: &UserMessage,
    route: &RouteEntry,
    now: u64,
    redelivered: bool,
    found: ProcessedBody,
) -> Result<Message, Untranslatable> {
    let conversion = match (&found.contents, route.config.to.body.conversion) {
        (ForwardedBody::Clear(clear), Some(body)) => {
            let body_type = message.properties.body_type;
            ConversionResult::of(clear.plaintext(), body_type, body, &route.config.to.body, message.is_encrypted())
        }
        _ => ConversionResult::AsIs,
    };
    let stay = QueueTime { since: now, waited: Duration::ZERO };
    forwarded(message, route, stay, redelivered, found, &conversion, &mut DestinationText::default())
}

/// Like [`to_amqp`], for an invented message. On a route with a schema, its body counts as one of the first class.
pub(in crate::bridge) fn example_to_amqp(
    message: &UserMessage,
    route: &RouteEntry,
    now: u64,
    found: ProcessedBody,
) -> Result<Message, Untranslatable> {
    let Some(class) = route.config.to.body.schema.as_ref().and_then(|schema| schema.classes().next()) else {
        return to_amqp(message, route, now, false, found);
    };
    let conversion = ConversionResult::example(class.to_owned());
    let stay = QueueTime { since: now, waited: Duration::ZERO };
    forwarded(message, route, stay, false, found, &conversion, &mut DestinationText::default())
}

/// Translates a queued message to AMQP, taking its waiting time and body conversion into account.
pub(in crate::bridge) fn forwarded(
    message: &UserMessage,
    route: &RouteEntry,
    stay: QueueTime,
    redelivered: bool,
    found: ProcessedBody,
    conversion: &ConversionResult,
    destination: &mut DestinationText,
) -> Result<Message, Untranslatable> {
    let properties = &message.properties;
    let left = expiration(message, route, stay)?;
    let label = properties.label.as_ref().map(WideText::to_text);
    let values = PlaceholderValues { message, route, label: label.as_deref(), class: conversion.class() };
    let routing_key = routing_key(&values)?;
    let mut headers = Headers::with_capacity(USUAL_HEADERS);
    let expiration = left.and_then(|left| deadline::publish(message, route, stay.since, left, &mut headers));
    if let Some(template) = &route.config.to.group_id {
        let group = template.render_with_class(values.class, |placeholder| values.of(placeholder));
        headers.set(GROUP_ID, Value::Text(group));
    }
    body_headers(properties.body_type, conversion, &mut headers);
    if let Some(label) = &label {
        headers.set("msmq-label", Value::Text(label.clone()));
    }
    if properties.app_specific != 0 {
        headers.set("msmq-app-specific", Value::Int(i64::from(properties.app_specific)));
    }
    if properties.class.0 != 0 {
        headers.set("msmq-class", Value::Int(i64::from(properties.class.0)));
    }
    let overlong = extension(message, route, &mut headers);
    if let Some(name) = destination_text(message, destination) {
        headers.set("msmq-destination", Value::Text(name));
    }
    let response_queue = message.response_queue();
    for (name, queue) in [("msmq-response-queue", &response_queue), ("msmq-admin-queue", &message.admin_queue())] {
        if let Some(queue) = queue {
            headers.set(name, Value::Text(queue.to_text()));
        }
    }
    let reply_to = response_queue.and_then(|queue| {
        let address = route.replies.now().on_broker_of(&route.config.to.connector, &queue).map(str::to_owned);
        headers.set(RESPONSE_ADDRESS, Value::Text(address.clone().unwrap_or_default()));
        address
    });
    headers.set("msmq-source-machine", Value::Text(message.id().source.to_text()));
    if let Some(sender) = message.security.as_ref().and_then(sender_id) {
        headers.set("msmq-sender-id", Value::Text(sender));
    }
    headers.set("msmq-authenticated", Value::Bool(found.marks.authenticated));
    if found.marks.certificate_verified {
        headers.set("msmq-certificate-verified", Value::Bool(true));
    }
    if found.marks.certificate_checked {
        headers.set("msmq-certificate-checked", Value::Bool(true));
    }
    if found.marks.signature_unread {
        let why = BadSignature::of_unread(message).map(|why| why.to_string());
        headers.set("msmq-signature-unread", Value::Text(why.unwrap_or_else(|| "its form is unknown".to_owned())));
    }
    if let Some(version) = found.marks.signature {
        headers.set("msmq-signature-version", Value::Text(version.to_string()));
    }
    if let Some(header) = message.transaction() {
        headers.set("msmq-transaction", Value::Table(transaction(header)));
    }
    headers.set("msmq-redelivered", Value::Bool(redelivered));
    let is_jwe = matches!(found.contents, ForwardedBody::Resealed(Resealed::Jwe(_)));
    let unpacking = route.config.to.unpack.map(|how| (how, body_state(message, route, &found.contents, conversion)));
    let body = match found.contents {
        ForwardedBody::AsItCame => transparent_body(message, route, &mut headers)?,
        ForwardedBody::Clear(_) if let ConversionResult::Done { body, .. } = conversion => Body::Clear(body.clone()),
        ForwardedBody::Clear(body) => Body::Clear(body.plaintext().clone()),
        ForwardedBody::Resealed(Resealed::Msmq { message, provider }) => {
            resealed_body(&message, route, provider, &mut headers)?
        }
        ForwardedBody::Resealed(Resealed::Jwe(jwe)) => Body::Clear(jwe.as_str().as_bytes().to_vec().into()),
    };
    let (content_type, content_encoding) = match &body {
        Body::Clear(_) if is_jwe => (JOSE.to_owned(), None),
        Body::Clear(plaintext) => {
            if matches!(properties.body_type, BSTR | LPSTR | LPWSTR) && conversion.body().is_none() {
                headers.set(BODY_CRC, Value::Int(crc32fast::hash(plaintext).into()));
            }
            content_type(route, properties.body_type, Some(plaintext), conversion)
        }
        Body::Sealed { .. } => content_type(route, properties.body_type, None, conversion),
    };
    let mut amqp = Message {
        address: Address { exchange: route.config.to.exchange.clone(), routing_key },
        message_id: message.id().to_text(),
        correlation_id: correlation_id(properties.correlation_id),
        reply_to,
        timestamp: Some(u64::from(message.user.sent_time)),
        priority: message.base.priority(),
        durable: message.is_recoverable(),
        expiration,
        content_type,
        content_encoding,
        headers,
        body,
    };
    let is_unpacked =
        unpacking.is_some_and(|(how, body)| frameworks::unpack(message, route, how, body, redelivered, &mut amqp));
    if let Some(why) = overlong.filter(|_| !may_omit_extension(route, is_unpacked)) {
        return Err(why);
    }
    apply_settings(&values, is_unpacked, &mut amqp);
    Ok(amqp)
}

/// Applies [`AmqpProperties`] and `to.priority`. `is_unpacked` says that the message has a framework's headers.
fn apply_settings(values: &PlaceholderValues<'_>, is_unpacked: bool, amqp: &mut Message) {
    let PlaceholderValues { message, route, class, .. } = *values;
    let AmqpProperties { headers, kind, has_guid_ids, correlation } = &route.config.to.properties;
    for (name, value) in headers {
        amqp.headers.set(name.clone(), Value::Text(values.fill(value)));
    }
    // Without its root element, the JSON does not show the class.
    let kind = kind.as_ref().map_or_else(|| class.to_owned(), |kind| values.fill(kind));
    if !kind.is_empty() {
        amqp.headers.set(MESSAGE_TYPE, Value::Text(kind));
    }
    if *has_guid_ids {
        ids::use_guid(message, amqp);
    }
    // A framework correlates by its own headers, which this property would replace.
    let is_request =
        || message.response_queue().is_some() && !is_unpacked && !route.config.to.routing_key.is_reply_to();
    match correlation {
        Some(Correlation::MsmqId) => ids::correlate_by(message.id().to_text(), message, amqp),
        None if amqp.correlation_id.is_none() && is_request() => {
            ids::correlate_by(amqp.message_id.clone(), message, amqp);
        }
        _ => {}
    }
    let Some(rule) = route.config.to.priority.as_ref() else { return };
    amqp.headers.set(PRIORITY, Value::Int(amqp.priority.into()));
    match rule.apply(Some(amqp.priority)) {
        Some(priority) => amqp.priority = priority,
        None => amqp.headers.set(NO_PRIORITY, Value::Bool(true)),
    }
}

fn body_state(
    message: &UserMessage,
    route: &RouteEntry,
    contents: &ForwardedBody,
    conversion: &ConversionResult,
) -> BodyState {
    let (is_plaintext, is_signed) = match contents {
        ForwardedBody::Clear(_) => (true, false),
        ForwardedBody::AsItCame => (!message.is_encrypted(), message.is_signed()),
        ForwardedBody::Resealed(_) => (false, false),
    };
    let is_decided = match conversion {
        ConversionResult::AsIs => route.config.to.content_type.is_some(),
        ConversionResult::Unread { .. } => false,
        ConversionResult::Done { .. } | ConversionResult::Needless { .. } => true,
    };
    BodyState {
        needs_content_type: is_plaintext && !is_decided,
        is_editable: is_plaintext && !is_signed && conversion.body().is_none(),
    }
}

fn destination_text(message: &UserMessage, last: &mut DestinationText) -> Option<String> {
    if let Some(text) = last.get(message) {
        return Some(text.clone());
    }
    let text = message.destination()?.to_text();
    last.set(message, text.clone());
    Some(text)
}

/// Builds the header table with the transaction's index and the first and last flags.
fn transaction(header: &TransactionHeader) -> Headers {
    let mut table = Headers::new();
    table.set("index", Value::Int(i64::from(header.transaction_index())));
    table.set("first", Value::Bool(header.has(TransactionHeader::FIRST)));
    table.set("last", Value::Bool(header.has(TransactionHeader::LAST)));
    table
}

/// Returns the remaining time to be received in milliseconds; `None` if unlimited.
fn expiration(message: &UserMessage, route: &RouteEntry, stay: QueueTime) -> Result<Option<u64>, Untranslatable> {
    let limit = message.user.time_to_be_received;
    if limit == BaseHeader::INFINITE || route.config.from.expiry == Expiry::Ignored {
        return Ok(None);
    }
    // The time before arrival compares the sender's clock with the bridge's, so allow for skew.
    let before = Duration::from_secs(stay.since.saturating_sub(u64::from(message.user.sent_time)));
    let used = before.saturating_sub(route.clock_skew).saturating_add(stay.waited);
    match left(limit, used) {
        Some(left) => Ok(Some(left)),
        None => Err(Untranslatable::Expired { age: before.saturating_add(stay.waited).as_secs(), limit }),
    }
}

/// Returns the time after which a message has certainly expired: zero if it has, `None` if it never does.
pub(in crate::bridge) fn time_left(message: &UserMessage, route: &RouteEntry, stay: QueueTime) -> Option<Duration> {
    match expiration(message, route, stay) {
        // A message is still valid during its last second.
        Ok(millis) => millis.map(|millis| Duration::from_millis(millis) + Duration::from_secs(1)),
        Err(_) => Some(Duration::ZERO),
    }
}

/// Returns the milliseconds left of a limit in seconds, or `None` if it has passed. As on arrival, a message is still
/// valid during its last second. Never returns 0, which would make RabbitMQ drop the message unless a consumer accepts
/// it at once.
fn left(limit: u32, used: Duration) -> Option<u64> {
    if used.as_secs() > u64::from(limit) {
        return None;
    }
    let left = Duration::from_secs(limit.into()).saturating_sub(used);
    Some(u64::try_from(left.as_millis()).unwrap_or(u64::MAX).max(1))
}

/// Returns a message's routing key, unless that depends on its body or is too long.
pub(in crate::bridge) fn routing_key_of(message: &UserMessage, route: &RouteEntry) -> Option<String> {
    if route.config.to.routing_key.has_body_class() {
        return None;
    }
    let label = message.properties.label.as_ref().map(WideText::to_text);
    routing_key(&PlaceholderValues { message, route, label: label.as_deref(), class: "" }).ok()
}

fn routing_key(values: &PlaceholderValues<'_>) -> Result<String, Untranslatable> {
    let to = &values.route.config.to;
    let value = |placeholder| values.of(placeholder);
    let key = to.routing_key.render_with_class(values.class, value);
    if key.len() > SHORT_STRING {
        return Err(Untranslatable::RoutingKey(key.len()));
    }
    Ok(to.escaped(key, values.class, value))
}

struct PlaceholderValues<'a> {
    message: &'a UserMessage,
    route: &'a RouteEntry,
    label: Option<&'a str>,
    class: &'a str,
}

impl PlaceholderValues<'_> {
    fn of(&self, placeholder: Placeholder) -> String {
        match placeholder {
            // A label may contain NUL, but AMQP names may not.
            Placeholder::Label => self.label.and_then(|label| label.split('\0').next()).unwrap_or_default().to_owned(),
            Placeholder::Queue => short_name(&self.route.config.from.queue).to_owned(),
            Placeholder::Class => self.message.properties.class.0.to_string(),
            Placeholder::AppSpecific => self.message.properties.app_specific.to_string(),
            Placeholder::SenderMachine => self.message.id().source.to_string(),
        }
    }

    fn fill(&self, text: &str) -> String {
        fill(text, |name| match name {
            BODY_CLASS => Some(self.class.to_owned()),
            name => Placeholder::named(name).map(|placeholder| self.of(placeholder)),
        })
    }
}

/// Sets the extension header, subject to the route's size limit: all headers must fit into one frame. If it sets only
/// the size, it returns the error for a route that may not omit the extension.
fn extension(message: &UserMessage, route: &RouteEntry, headers: &mut Headers) -> Option<Untranslatable> {
    let extension = &message.properties.extension;
    let limit = route.config.to.extension_limit;
    if extension.is_empty() {
        return None;
    }
    if extension.len() as u64 <= limit {
        headers.set("msmq-extension", Value::Bytes(extension.clone()));
        return None;
    }
    headers.set("msmq-extension-omitted", Value::Int(i64::try_from(extension.len()).unwrap_or(i64::MAX)));
    Some(Untranslatable::Extension { size: extension.len(), limit })
}

/// `is_unpacked` says that all headers of the extension are published.
const fn may_omit_extension(route: &RouteEntry, is_unpacked: bool) -> bool {
    match route.config.to.extension_policy {
        ExtensionPolicy::Refuse => is_unpacked,
        ExtensionPolicy::Omit => true,
        ExtensionPolicy::DeadLetter => false,
    }
}

/// Returns the sender that a message claims, as text.
pub(in crate::bridge) fn sender_id(security: &SecurityHeader) -> Option<String> {
    match security.sender() {
        // A malformed sender ID is treated as absent.
        Ok(SenderId::None) | Err(_) => None,
        Ok(SenderId::Sid(sid)) => Some(sid.to_string()),
        Ok(SenderId::QueueManager(machine)) => Some(machine.to_string()),
    }
}

/// Returns the body unchanged, and copies its signature and encryption fields to headers without verifying them.
fn transparent_body(message: &UserMessage, route: &RouteEntry, headers: &mut Headers) -> Result<Body, Untranslatable> {
    let body = message.properties.body.clone();
    let Some(security) = &message.security else { return Ok(Body::Clear(body)) };
    let encrypted = security.is_encrypted();
    headers.set("msmq-encrypted", Value::Bool(encrypted));
    if let Some(signature) = CarriedSignature::of(message) {
        headers.set("msmq-signature", Value::Bytes(signature.value));
        headers.set("msmq-hash-alg", Value::Int(i64::from(message.properties.hash_algorithm)));
        signed_headers::write(message, route.config.to.extension_policy, headers)?;
    }
    if !security.sender_certificate.data.is_empty() {
        headers.set("msmq-sender-cert", Value::Bytes(security.sender_certificate.data.clone()));
    }
    let provider = security.provider();
    if let Some((kind, name)) = &provider {
        headers.set("msmq-provider-type", Value::Int(i64::from(*kind)));
        headers.set("msmq-provider-name", Value::Text(name.to_string()));
    }
    if !encrypted {
        return Ok(Body::Clear(body));
    }
    let encrypted_key = security.encryption_key.data.clone();
    headers.set("msmq-dest-symm-key", Value::Bytes(encrypted_key.clone()));
    headers.set("msmq-encryption-alg", Value::Int(i64::from(message.properties.encryption_algorithm)));
    headers.set("msmq-privacy-level", Value::Int(i64::from(message.properties.privacy_level)));
    Ok(Body::Sealed {
        ciphertext: body,
        encrypted_key,
        algorithm: message.properties.encryption_algorithm,
        provider: provider.map(|(_, name)| name.to_string()),
    })
}

/// Returns a re-encrypted body. Sets the same headers as a transparent route, always including the provider.
fn resealed_body(
    message: &UserMessage,
    route: &RouteEntry,
    provider: Provider,
    headers: &mut Headers,
) -> Result<Body, Untranslatable> {
    let mut body = transparent_body(message, route, headers)?;
    headers.set("msmq-provider-type", Value::Int(i64::from(provider.type_code())));
    headers.set("msmq-provider-name", Value::Text(provider.name().to_owned()));
    if let Body::Sealed { provider: name, .. } = &mut body {
        *name = Some(provider.name().to_owned());
    }
    Ok(body)
}

/// Formats the correlation ID. All zeros means that there is none.
fn correlation_id(bytes: [u8; MessageId::SIZE]) -> Option<String> {
    (bytes != [0; MessageId::SIZE]).then(|| MessageId::from_wire(bytes).to_text())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expiration_is_the_remaining_time_and_at_least_1_ms_until_expiry() {
        let left = |limit, millis| left(limit, Duration::from_millis(millis));
        assert_eq!([0, 5, 1000, 2999].map(|used| left(3, used)), [Some(3000), Some(2995), Some(2000), Some(1)]);
        assert_eq!([3000, 3999, 4000, 11_000].map(|used| left(3, used)), [Some(1), Some(1), None, None]);
        assert_eq!((left(0, 0), left(0, 1000)), (Some(1), None));
        assert_eq!(left(u32::MAX - 1, 0), Some(4_294_967_294_000));
    }
}
