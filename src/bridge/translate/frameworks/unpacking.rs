//! From the extension into headers of AMQP.

use connector_api::{Headers, Value};

use super::{FrameworkHeaders, recognise};
use crate::bridge::translate::to_msmq::correlation;
use crate::config::{AmqpTarget, Framework};
use crate::mqqb::wire::UserMessage;

/// The header that says why an extension could not be unpacked.
pub const UNPARSED: &str = "msmq-headers-unparsed";
/// The header that counts those that were left out.
pub const OMITTED: &str = "msmq-headers-omitted";

/// A header frame of AMQP holds all properties and headers, and is not split: what is in it for headers, at RabbitMQ's own
/// `frame_max`. Which one a connection has is known to its connector only, and to nobody while there is none.
const ROOM: usize = 131_072 /* frame_max */
    - 8 /* frame: type, channel, size, end */
    - 14 /* class, weight, body size, property flags */
    - 10 /* delivery mode, priority, timestamp */
    - 5 * 256 /* content type, correlation id, reply-to, expiration, message id */
    - 4 /* length of the table */
    - 64 /* the two headers above */;

/// The longest short string, as which AMQP carries names of headers and the correlation id.
const SHORT_STRING: usize = 255;

/// Names that RabbitMQ takes for orders: to send a copy to a queue of the sender's choice.
const ORDERS: [&str; 2] = ["CC", "BCC"];

/// Whether a name is neither this bridge's nor RabbitMQ's, so that a framework's header may have it.
pub(super) fn is_free(name: &str) -> bool {
    let begins = |prefix: &str| name.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix));
    !begins("msmq-") && !begins("x-") && !ORDERS.iter().any(|order| name.eq_ignore_ascii_case(order))
}

/// Copies the headers in the message's extension behind those that it has already, as far as there is room. Returns the
/// framework's own spelling of the correlation id, which its transport for RabbitMQ takes from the property and not from the
/// headers; `None` when it does not say the same as the message's.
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

/// Versions up to 4 said in the application value alone what a message is for.
fn state_intent(message: &UserMessage, found: &mut FrameworkHeaders) {
    let number = usize::try_from(message.properties.app_specific).ok().and_then(|number| number.checked_sub(1));
    if let Some(intent) = number.and_then(|number| super::packing::INTENTS.get(number)) {
        found.complete(super::packing::INTENT, intent);
    }
}

fn place(found: &FrameworkHeaders, limit: u64, headers: &mut Headers) {
    let limit = usize::try_from(limit).unwrap_or(usize::MAX);
    let mut room = ROOM.saturating_sub(headers.table_size()).min(limit);
    let mut omitted: i64 = 0;
    for (key, value) in found.iter() {
        let size = 1 /* length */ + key.len() + 1 /* type */ + 4 /* length */ + value.len();
        let is_name = (1..=SHORT_STRING).contains(&key.len()) && !key.contains('\0') && is_free(key);
        // Shorter ones behind a long one may fit: a stack trace does not take the message's type with it.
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
    // It comes back as the same 20 bytes, so that it may stand for them.
    (fits && correlation(spelling) == message.properties.correlation_id).then(|| spelling.to_owned())
}
