//! From properties and headers of AMQP into an extension.

use connector_api::{Incoming, Value};

use super::unpacking::is_free;
use super::{FrameworkHeaders, write};
use crate::bridge::translate::carried::render;
use crate::config::Framework;
use crate::mqqb::wire::MessageId;

/// The header of `NServiceBus` that says what a message is for.
pub(super) const INTENT: &str = "NServiceBus.MessageIntent";
/// Its values. In MSMQ they are also application values, from 1.
pub(super) const INTENTS: [&str; 5] = ["Send", "Publish", "Subscribe", "Unsubscribe", "Reply"];

/// Set by every route from MSMQ, and by nobody else: it tells a message that comes back from one of the foreign system.
const FROM_MSMQ: &str = "msmq-source-machine";

/// The keys for what AMQP has properties for.
pub(super) struct Keys {
    pub(super) message_id: &'static str,
    pub(super) correlation_id: &'static str,
    pub(super) content_type: &'static str,
    pub(super) kind: &'static str,
}

pub(super) const fn keys(framework: Framework) -> Keys {
    match framework {
        Framework::NServiceBus => Keys {
            message_id: "NServiceBus.MessageId",
            correlation_id: "NServiceBus.CorrelationId",
            content_type: "NServiceBus.ContentType",
            kind: "NServiceBus.EnclosedMessageTypes",
        },
        Framework::Rebus => Keys {
            message_id: "rbs2-msg-id",
            correlation_id: "rbs2-corr-id",
            content_type: "rbs2-content-type",
            kind: "rbs2-msg-type",
        },
    }
}

/// The extension for a message that brings none: its headers, and for one that does not come from MSMQ its properties where
/// no header says the same. Empty when that is nothing. `native` is the correlation id that the message gets in MSMQ.
pub(in crate::bridge::translate) fn pack(
    incoming: &Incoming,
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

/// The application value that says what a message is for, for one that does not come from MSMQ and says it in its header.
pub(in crate::bridge::translate) fn intent(incoming: &Incoming) -> Option<u32> {
    let Some(Value::Text(given)) = incoming.headers.get(INTENT).filter(|_| !is_from_msmq(incoming)) else {
        return None;
    };
    (1..).zip(INTENTS).find(|(_, intent)| intent.eq_ignore_ascii_case(given)).map(|(number, _)| number)
}

fn is_from_msmq(incoming: &Incoming) -> bool {
    incoming.headers.get(FROM_MSMQ).is_some()
}

/// Frameworks know texts only: of anything else its JSON, as `carry_headers` writes it.
fn text(value: &Value) -> String {
    match value {
        Value::Text(text) => text.clone(),
        Value::Null => String::new(),
        other => render(other).to_string(),
    }
}
