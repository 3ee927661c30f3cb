//! Unpacks an MSMQ extension into AMQP headers.

use connector_api::{Body, Headers, Message, Value};
use msmq::wire::UserMessage;

use super::addresses::{AddressTranslator, Towards};
use super::dialect::{Dialect, keys, state_intent};
use super::{FrameworkHeaders, recognise, trace_context};
use crate::bridge::routes::RouteEntry;
use crate::bridge::routes::replies::endpoints::BrokerNaming;
use crate::bridge::translate::ids::correlation;
use crate::config::{Framework, Unpack};

/// The header that gives the reason why an extension could not be unpacked.
pub const UNPARSED: &str = "msmq-headers-unparsed";
/// The header that gives the number of omitted framework headers.
pub const OMITTED: &str = "msmq-headers-omitted";

/// Bytes available for headers. All AMQP properties and headers must fit into one frame. This assumes RabbitMQ's
/// default `frame_max`, because only the connector knows the negotiated value, and only while connected.
const MAX_HEADER_BYTES: usize = 131_072 /* frame_max */
    - 8 /* frame: type, channel, size, end */
    - 14 /* class, weight, body size, property flags */
    - 10 /* delivery mode, priority, timestamp */
    - 5 * 256 /* content type, correlation id, reply-to, expiration, message id */
    - 4 /* length of the table */
    - 64 /* the two headers above */;

/// Maximum length of an AMQP short string, the type of header names and of the correlation ID.
const SHORT_STRING: usize = 255;

/// Headers that make RabbitMQ route a copy to a queue of the sender's choice.
const ROUTING_HEADERS: [&str; 2] = ["CC", "BCC"];

/// Returns whether a framework header may use this name, which must not be reserved by the bridge or RabbitMQ.
pub(super) fn is_free(name: &str) -> bool {
    let begins = |prefix: &str| name.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix));
    !begins("msmq-") && !begins("x-") && !ROUTING_HEADERS.iter().any(|order| name.eq_ignore_ascii_case(order))
}

/// Returns whether a key can be the name of an unpacked header.
pub(super) fn is_name(key: &str) -> bool {
    (1..=SHORT_STRING).contains(&key.len()) && !key.contains('\0') && is_free(key)
}

/// What a route has done with a body.
#[derive(Clone, Copy)]
pub(in crate::bridge::translate) struct BodyState {
    /// It is the plaintext that the framework wrote, and no setting has decided its content type.
    pub(in crate::bridge::translate) needs_content_type: bool,
    /// It is that plaintext, and no signature that covers it is passed on.
    pub(in crate::bridge::translate) is_editable: bool,
}

/// Adds the headers in the extension of `message` to its AMQP form, as far as they fit, and sets the properties that
/// the framework's RabbitMQ transport prefers to its headers. Returns whether the extension is a list of
/// headers, and all of them are added.
pub(in crate::bridge::translate) fn unpack(
    message: &UserMessage,
    route: &RouteEntry,
    how: Unpack,
    body: BodyState,
    is_repeated: bool,
    amqp: &mut Message,
) -> bool {
    let (extension, limit) = (&message.properties.extension, route.config.to.extension_limit);
    let (framework, found) = match recognise(how, extension) {
        Some((framework, Ok(found))) => (framework, found),
        Some((framework, Err(why))) => {
            amqp.headers.set(UNPARSED, Value::Text(format!("{}: {why}", framework.word())));
            return false;
        }
        None => {
            place(&trace_context::carried(extension).unwrap_or_default(), limit, &mut amqp.headers);
            return false;
        }
    };
    let mut found = as_published(framework, found, message.properties.app_specific);
    let dialect = Dialect::of(framework, &found, None);
    if route.config.to.translate_addresses {
        let replies = route.replies.now();
        let translator = AddressTranslator {
            endpoints: replies.endpoints().of(&route.config.to.connector),
            dialect,
            towards: Towards::Broker(message.id()),
            route: (!is_repeated).then_some(route.config.name.as_str()),
        };
        translate_addresses(&translator, &mut found, body.is_editable, amqp);
    }
    let is_complete = place(&found, limit, &mut amqp.headers);
    if let Some(spelling) = own_spelling(message, framework, &found) {
        amqp.correlation_id = Some(spelling);
    }
    let is_valid = |text: &&str| (1..=SHORT_STRING).contains(&text.len()) && is_printable_ascii(text);
    if let Some(content_type) = dialect.content_type(&found).filter(is_valid).filter(|_| body.needs_content_type) {
        content_type.clone_into(&mut amqp.content_type);
    }
    is_complete
}

/// AMQP 1.0 allows only ASCII in a content type.
fn is_printable_ascii(text: &str) -> bool {
    text.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic())
}

/// Adds the headers that are derived from others, or from the application value.
pub(super) fn as_published(framework: Framework, mut found: FrameworkHeaders, app_specific: u32) -> FrameworkHeaders {
    if framework == Framework::NServiceBus && !found.is_empty() {
        state_intent(app_specific, &mut found);
    }
    trace_context::add_standard_header(Dialect::of(framework, &found, None), &mut found);
    found
}

fn translate_addresses(
    translator: &AddressTranslator<'_>,
    found: &mut FrameworkHeaders,
    is_editable: bool,
    amqp: &mut Message,
) {
    translator.headers(found, &FrameworkHeaders::default());
    // NServiceBus replaces its header with this property, so the two must agree.
    if let Some(address) = translator.dialect.reply_header().and_then(|key| found.get(key)) {
        let has_route = translator.endpoints.in_msmq(address, BrokerNaming::Exchange).is_some();
        amqp.reply_to = has_route.then(|| address.to_owned());
    }
    if let Some(body) = translator.body(found, is_editable.then_some(amqp.body.bytes().as_ref())) {
        amqp.body = Body::Clear(body.into());
    }
}

/// Returns whether all headers have a place.
fn place(found: &FrameworkHeaders, limit: u64, headers: &mut Headers) -> bool {
    let limit = usize::try_from(limit).unwrap_or(usize::MAX);
    let mut room = MAX_HEADER_BYTES.saturating_sub(headers.table_size()).min(limit);
    let mut omitted: i64 = 0;
    for (key, value) in found.iter() {
        let size = 1 /* length */ + key.len() + 1 /* type */ + 4 /* length */ + value.len();
        // Keep going after a header that does not fit, so that a long stack trace does not displace the message type.
        if is_name(key) && size <= room {
            room -= size;
            headers.set(key.to_owned(), Value::Text(value.to_owned()));
        } else {
            omitted += 1;
        }
    }
    if omitted > 0 {
        headers.set(OMITTED, Value::Int(omitted));
    }
    omitted == 0
}

fn own_spelling(message: &UserMessage, framework: Framework, found: &FrameworkHeaders) -> Option<String> {
    let spelling = found.get(keys(framework).correlation_id)?;
    let fits = (1..=SHORT_STRING).contains(&spelling.len());
    // Use it only if it converts back to the same 20 bytes.
    (fits && correlation(spelling) == message.properties.correlation_id).then(|| spelling.to_owned())
}
