//! Identifies a delivery by its queue, destination and content. Applications omit and reuse `message-id`.

use connector_api::{Headers, IncomingMessage, Value};
use sha2::{Digest, Sha256};

use crate::config::{Destination, ReturnRoute};

/// The header that a bridge sets on a message it may have published before.
const REPUBLISHED: &str = "msmq-redelivered";

/// The properties of a delivery that the ledger uses to detect duplicates.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DeliveryIdentity {
    pub(crate) fingerprint: [u8; 16],
    /// Redeliveries keep their order only within a priority.
    pub(crate) priority: u8,
    pub(crate) has_id: bool,
    /// Whether the broker has delivered it before; `None` if the broker can't tell.
    pub(crate) redelivered: Option<bool>,
    /// Whether the publisher marked the message as possibly published before.
    pub(crate) republished: bool,
}

/// Computes the identities of one route's deliveries. Fingerprints are stored, so the encoding must not change.
#[derive(Clone, Debug)]
pub(crate) struct Fingerprinter {
    source: u64,
}

impl Fingerprinter {
    pub(crate) fn new(route: &ReturnRoute) -> Self {
        let destination = match &route.to.queue {
            Destination::Fixed(name) => name.to_string().to_lowercase(),
            Destination::ReplyTo => String::new(),
        };
        let mut digest = Sha256::new();
        for part in [&route.from.connector, &route.from.queue, &destination] {
            put(&mut digest, b's', part.as_bytes());
        }
        Self { source: u64::from_be_bytes(truncated(digest)) }
    }

    /// Returns a hash of the route's source and destination, which stays the same if the route is renamed.
    pub(crate) const fn source(&self) -> u64 {
        self.source
    }

    pub(crate) fn identify(&self, message: &IncomingMessage, marks_redeliveries: bool) -> DeliveryIdentity {
        // `expiration` is left out: it counts down.
        let IncomingMessage { address, message_id, correlation_id, reply_to, content_type, content_encoding, .. } =
            message;
        let IncomingMessage { kind, app_id, user_id, headers, .. } = message;
        let mut digest = Sha256::new_with_prefix(self.source.to_be_bytes());
        for text in [&address.exchange, &address.routing_key] {
            put(&mut digest, b's', text.as_bytes());
        }
        for text in [message_id, correlation_id, reply_to, content_type, content_encoding, kind, app_id, user_id] {
            put(&mut digest, b's', text.as_deref().unwrap_or_default().as_bytes());
        }
        digest.update(message.timestamp.unwrap_or(0).to_be_bytes());
        digest.update([message.priority.unwrap_or(0), u8::from(message.durable)]);
        put_table(&mut digest, headers, is_volatile);
        digest.update(&message.body);
        DeliveryIdentity {
            fingerprint: truncated(digest),
            priority: message.priority.unwrap_or(0),
            has_id: message_id.as_ref().is_some_and(|id| !id.is_empty()),
            redelivered: (message.redelivered || marks_redeliveries).then_some(message.redelivered),
            republished: headers.get(REPUBLISHED) == Some(&Value::Bool(true)),
        }
    }
}

/// Whether a header can differ between two deliveries of one message.
fn is_volatile(name: &str) -> bool {
    matches!(name, REPUBLISHED | "x-delivery-count" | "x-acquired-count") || name.starts_with("x-opt-")
}

fn put(digest: &mut Sha256, tag: u8, bytes: &[u8]) {
    digest.update([tag]);
    digest.update((bytes.len() as u32).to_be_bytes());
    digest.update(bytes);
}

fn put_table(digest: &mut Sha256, table: &Headers, is_ignored: fn(&str) -> bool) {
    let mut entries: Vec<_> = table.iter().filter(|(name, _)| !is_ignored(name)).collect();
    entries.sort_by_key(|(name, _)| *name);
    put(digest, b'T', &(entries.len() as u32).to_be_bytes());
    for (name, value) in entries {
        put(digest, b's', name.as_bytes());
        put_value(digest, value);
    }
}

/// Hashes a header value. The recursion is bounded because connectors limit the nesting depth.
fn put_value(digest: &mut Sha256, value: &Value) {
    match value {
        Value::Null => put(digest, b'0', &[]),
        Value::Bool(value) => put(digest, b'b', &[u8::from(*value)]),
        Value::Int(value) => put(digest, b'i', &value.to_be_bytes()),
        Value::Float(value) => put(digest, b'f', &value.to_be_bytes()),
        Value::Decimal { scale, unscaled } => put(digest, b'd', format!("{unscaled}e-{scale}").as_bytes()),
        Value::Timestamp(value) => put(digest, b't', &value.to_be_bytes()),
        Value::Text(text) => put(digest, b's', text.as_bytes()),
        Value::Bytes(bytes) => put(digest, b'x', bytes),
        Value::Table(table) => put_table(digest, table, |_| false),
        Value::List(values) => {
            put(digest, b'L', &(values.len() as u32).to_be_bytes());
            for value in values {
                put_value(digest, value);
            }
        }
    }
}

fn truncated<const N: usize>(digest: Sha256) -> [u8; N] {
    digest.finalize().first_chunk().copied().unwrap_or([0; N])
}

#[cfg(test)]
mod tests {
    use connector_api::Address;

    use super::*;

    fn after(change: fn(&mut IncomingMessage)) -> [u8; 16] {
        let mut message =
            IncomingMessage::new(Address { exchange: String::new(), routing_key: "q".into() }, "body".into());
        change(&mut message);
        Fingerprinter { source: 1 }.identify(&message, true).fingerprint
    }

    #[test]
    fn the_fingerprint_depends_on_content_but_not_on_delivery_state() {
        let redelivered = after(|message| {
            (message.redelivered, message.expiration) = (true, Some(5));
            for name in ["x-delivery-count", "x-acquired-count", "x-opt-locked-until", REPUBLISHED] {
                message.headers.set(name, Value::Int(2));
            }
        });
        assert_eq!(redelivered, after(|_| ()));
        let different = [
            redelivered,
            after(|message| message.body = "other".into()),
            after(|message| message.message_id = Some("a".into())),
            after(|message| message.correlation_id = Some("a".into())),
            after(|message| message.reply_to = Some("a".into())),
            after(|message| message.headers.set("part", Value::Int(1))),
            after(|message| message.headers.set("part", Value::Int(2))),
        ];
        assert_eq!(std::collections::BTreeSet::from(different).len(), different.len());
    }
}
