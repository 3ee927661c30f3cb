//! Packs AMQP properties and headers into an MSMQ extension.

use connector_api::{IncomingMessage, Value};

use super::unpacking::is_free;
use super::{FrameworkHeaders, write};
use crate::bridge::translate::carried::render;
use crate::config::Framework;
use crate::mqqb::wire::MessageId;

/// The `NServiceBus` header with the message intent.
pub(super) const INTENT: &str = "NServiceBus.MessageIntent";
/// The message intents. In MSMQ they are also stored as the application value, numbered from 1.
pub(super) const INTENTS: [&str; 5] = ["Send", "Publish", "Subscribe", "Unsubscribe", "Reply"];

/// Header that only routes from MSMQ set. It distinguishes a returning message from one that originated at the broker.
const FROM_MSMQ: &str = "msmq-source-machine";

/// A framework's header keys for the standard AMQP properties.
pub(super) struct PropertyHeaderKeys {
    pub(super) message_id: &'static str,
    pub(super) correlation_id: &'static str,
    pub(super) content_type: &'static str,
    pub(super) kind: &'static str,
}

pub(super) const fn keys(framework: Framework) -> PropertyHeaderKeys {
    match framework {
        Framework::NServiceBus => PropertyHeaderKeys {
            message_id: "NServiceBus.MessageId",
            correlation_id: "NServiceBus.CorrelationId",
            content_type: "NServiceBus.ContentType",
            kind: "NServiceBus.EnclosedMessageTypes",
        },
        Framework::Rebus => PropertyHeaderKeys {
            message_id: "rbs2-msg-id",
            correlation_id: "rbs2-corr-id",
            content_type: "rbs2-content-type",
            kind: "rbs2-msg-type",
        },
    }
}

/// Builds the extension for a message that has none, from its headers. If the message did not come from MSMQ, its
/// properties fill in missing headers. Empty if there are no headers. `native` is the message's MSMQ correlation ID.
pub(in crate::bridge::translate) fn pack(
    incoming: &IncomingMessage,
    framework: Framework,
    native: [u8; MessageId::SIZE],
) -> Vec<u8> {
    let own = incoming.headers.iter().filter(|(name, _)| is_free(name));
    let mut headers: FrameworkHeaders = own.map(|(name, value)| (name.to_owned(), text(value))).collect();
    if !is_from_msmq(incoming) {
        let keys = keys(framework);
        for (key, property) in [
            (keys.message_id, &incoming.message_id),
            (keys.correlation_id, &incoming.correlation_id),
            (keys.content_type, &incoming.content_type),
            (keys.kind, &incoming.kind),
        ] {
            if let Some(property) = property {
                headers.complete(key, property);
            }
        }
    }
    if headers.is_empty() {
        return Vec::new();
    }
    if framework == Framework::NServiceBus {
        let is_set = native != [0; MessageId::SIZE];
        let id = if is_set { MessageId::from_wire(native).to_string() } else { String::new() };
        headers.complete("CorrId", &id);
    }
    write(framework, &headers)
}

/// Returns the application value for the intent header of a message that did not come from MSMQ.
pub(in crate::bridge::translate) fn intent(incoming: &IncomingMessage) -> Option<u32> {
    let Some(Value::Text(given)) = incoming.headers.get(INTENT).filter(|_| !is_from_msmq(incoming)) else {
        return None;
    };
    (1..).zip(INTENTS).find(|(_, intent)| intent.eq_ignore_ascii_case(given)).map(|(number, _)| number)
}

fn is_from_msmq(incoming: &IncomingMessage) -> bool {
    incoming.headers.get(FROM_MSMQ).is_some()
}

/// Converts a header value to a string, the only type that frameworks support. Other types become JSON, as with
/// `carry_headers`.
fn text(value: &Value) -> String {
    match value {
        Value::Text(text) => text.clone(),
        Value::Null => String::new(),
        other => render(other).to_string(),
    }
}
