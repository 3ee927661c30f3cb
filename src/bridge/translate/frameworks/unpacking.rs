//! Unpacks an MSMQ extension into AMQP headers.

use connector_api::{Headers, Value};

use super::{FrameworkHeaders, recognise};
use crate::bridge::translate::ids::correlation;
use crate::config::{AmqpTarget, Framework};
use crate::mqqb::wire::UserMessage;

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

/// Appends the headers in the message's extension to `headers`, as far as they fit. Returns the framework's spelling of
/// the correlation ID if it equals the message's, because the framework's RabbitMQ transport reads it from the
/// property.
pub(in crate::bridge::translate) fn unpack(
    message: &UserMessage,
    target: &AmqpTarget,
    headers: &mut Headers,
) -> Option<String> {
    let extension = &message.properties.extension;
    let (framework, headers_in_it) = recognise(target.unpack?, extension)?;
    let mut found = match headers_in_it {
        Ok(found) => found,
        Err(why) => {
            headers.set(UNPARSED, Value::Text(format!("{}: {why}", framework.word())));
            return None;
        }
    };
    if framework == Framework::NServiceBus && !found.is_empty() {
        state_intent(message, &mut found);
    }
    place(&found, target.extension_limit, headers);
    own_spelling(message, framework, &found)
}

/// Adds the intent header from the application value, where `NServiceBus` up to version 4 stored it.
fn state_intent(message: &UserMessage, found: &mut FrameworkHeaders) {
    let number = usize::try_from(message.properties.app_specific).ok().and_then(|number| number.checked_sub(1));
    if let Some(intent) = number.and_then(|number| super::packing::INTENTS.get(number)) {
        found.complete(super::packing::INTENT, intent);
    }
}

fn place(found: &FrameworkHeaders, limit: u64, headers: &mut Headers) {
    let limit = usize::try_from(limit).unwrap_or(usize::MAX);
    let mut room = MAX_HEADER_BYTES.saturating_sub(headers.table_size()).min(limit);
    let mut omitted: i64 = 0;
    for (key, value) in found.iter() {
        let size = 1 /* length */ + key.len() + 1 /* type */ + 4 /* length */ + value.len();
        let is_name = (1..=SHORT_STRING).contains(&key.len()) && !key.contains('\0') && is_free(key);
        // Keep going after a header that does not fit, so that a long stack trace does not displace the message type.
        if is_name && size <= room {
            room -= size;
            headers.set(key.to_owned(), Value::Text(value.to_owned()));
        } else {
            omitted += 1;
        }
    }
    if omitted > 0 {
        headers.set(OMITTED, Value::Int(omitted));
    }
}

fn own_spelling(message: &UserMessage, framework: Framework, found: &FrameworkHeaders) -> Option<String> {
    let spelling = found.get(super::packing::keys(framework).correlation_id)?;
    let fits = (1..=SHORT_STRING).contains(&spelling.len());
    // Use it only if it converts back to the same 20 bytes.
    (fits && correlation(spelling) == message.properties.correlation_id).then(|| spelling.to_owned())
}
