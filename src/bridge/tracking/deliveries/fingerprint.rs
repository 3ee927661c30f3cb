//! Identifies a delivery by its queue and content. Applications omit and reuse `message-id`.

use connector_api::{Headers, IncomingMessage, Value};
use ring::digest::{Context, SHA256};

use super::deaths;
use crate::config::{Destination, ReturnRoute};
use crate::store::BrokerMessageKey;

/// The header that a bridge sets on a message it may have published before.
const REPUBLISHED: &str = "msmq-redelivered";

/// The properties of a delivery that the tracker uses to detect duplicates.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DeliveryIdentity {
    pub(crate) fingerprint: [u8; 16],
    /// The fingerprint that version 0.2 has recorded for it, if the delivery may be a repeat of such a record.
    pub(crate) former_fingerprint: Option<[u8; 16]>,
    /// Redeliveries keep their order only within a priority.
    pub(crate) priority: u8,
    pub(crate) has_id: bool,
    /// Whether the publisher marked the message as possibly published before.
    pub(crate) republished: bool,
    pub(crate) attempt: Attempt,
}

/// What the broker says about earlier deliveries of a message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Attempt {
    /// Whether the broker has delivered it before; `None` if the broker can't tell.
    pub(crate) redelivered: Option<bool>,
    /// How often the broker has delivered it before, if it counts that.
    pub(crate) count: u32,
    /// How much of the queue's delivery limit it has used.
    pub(crate) returns: u32,
    /// The low bits of the number that Service Bus gives each message of a queue.
    pub(crate) serial: Option<u32>,
    /// Whether it was rejected from this queue before, and has come back through the broker's dead letters.
    pub(crate) was_rejected: bool,
}

impl Attempt {
    /// More returns than a single failure causes, and well below the default limits of RabbitMQ (20) and Service Bus (10).
    pub(crate) const MANY_RETURNS: u32 = 3;

    /// Whether this can only be a later delivery of the message that came as `earlier` on the same channel, for example
    /// after its lock has expired. Two flagged deliveries could also be two equal messages that were requeued together.
    pub(crate) fn follows(self, earlier: Self) -> bool {
        let is_same = self.serial.is_some() && self.serial == earlier.serial;
        self.redelivered == Some(true) && (earlier.redelivered != Some(true) || self.count > earlier.count || is_same)
    }
}

/// Identifies a route in the tracker, whatever its name. It joins hashes of the connector, the destination and the shared
/// ledger, so that a route finds its records after one of them has changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Source(pub(crate) u64);

impl Source {
    const CONNECTOR: u64 = 0xFF_FFFF << 40;
    const DESTINATION: u64 = 0xFF_FFFF << 16;
    const LEDGER: u64 = 0xFFFF;

    /// Whether both consume a queue of the same name, and have the same connector or the same destination.
    pub(crate) const fn is_related_to(self, other: Self) -> bool {
        self.shares(other, Self::CONNECTOR) || self.shares(other, Self::DESTINATION)
    }

    pub(crate) const fn has_ledger(self) -> bool {
        self.0 & Self::LEDGER != 0
    }

    pub(crate) const fn has_ledger_of(self, other: Self) -> bool {
        self.shares(other, Self::LEDGER)
    }

    /// Returns the hash of the destination.
    pub(crate) const fn destination(self) -> u32 {
        ((self.0 & Self::DESTINATION) >> 16) as u32
    }

    const fn shares(self, other: Self, part: u64) -> bool {
        self.0 & part == other.0 & part
    }
}

/// Computes the identities of one route's deliveries. Fingerprints are stored, so the encoding must not change.
#[derive(Clone, Debug)]
pub(crate) struct Fingerprinter {
    queue_name: String,
    queue: u64,
    source: Source,
    former_source: Source,
}

impl Fingerprinter {
    pub(crate) fn new(route: &ReturnRoute, ledger: Option<&str>) -> Self {
        let destination = match &route.to.queue {
            Destination::Fixed(name) => name.to_string().to_lowercase(),
            Destination::ReplyTo => String::new(),
        };
        let (connector, queue) = (&route.from.connector, &route.from.queue);
        let source = hash(&[queue, connector]) & Source::CONNECTOR
            | hash(&[queue, &destination]) & Source::DESTINATION
            | ledger.map_or(0, |name| (hash(&[name]) & Source::LEDGER).max(1));
        let former_source = Source(hash(&[connector, queue, &destination]));
        Self { queue_name: queue.clone(), queue: hash(&[queue]), source: Source(source), former_source }
    }

    pub(crate) const fn source(&self) -> Source {
        self.source
    }

    /// Returns the source of the records that version 0.2 has written for the route.
    pub(crate) const fn former_source(&self) -> Source {
        self.former_source
    }

    /// Returns a hash of the name of the broker's queue.
    pub(crate) const fn queue(&self) -> u64 {
        self.queue
    }

    /// Returns a fingerprint that differs for every connector and destination. Version 0.2 has recorded these.
    fn of_route(&self, message: &IncomingMessage) -> [u8; 16] {
        fingerprint(self.former_source.0, message)
    }

    /// Returns the key by which the bridge keeps one copy of a delivery that it rejects, however often that comes.
    pub(crate) fn key_of_rejected(&self, message: &IncomingMessage) -> BrokerMessageKey {
        // Without an id, a redelivery may be another message with the same content.
        let is_redelivery = message.redelivered && has_id(message);
        let may_be_repeated = is_redelivery || deaths::rejection(message, &self.queue_name).is_some();
        BrokerMessageKey { key: self.of_route(&deaths::original(message, &self.queue_name)), may_be_repeated }
    }

    /// `has_former_records` is whether the tracker has records of [`Self::former_source`].
    pub(crate) fn identify(
        &self,
        message: &IncomingMessage,
        marks_redeliveries: bool,
        has_former_records: bool,
    ) -> DeliveryIdentity {
        let number = |name| match message.headers.get(name) {
            Some(Value::Int(number)) => Some(number.cast_unsigned() as u32),
            _ => None,
        };
        let attempt = Attempt {
            redelivered: (message.redelivered || marks_redeliveries).then_some(message.redelivered),
            count: number("x-acquired-count").or_else(|| number("x-delivery-count")).unwrap_or(0),
            // A first delivery has the header only if its publisher has copied it from another message.
            returns: number("x-delivery-count").filter(|_| message.redelivered).unwrap_or(0),
            serial: number("x-opt-sequence-number"),
            was_rejected: deaths::rejection(message, &self.queue_name).is_some(),
        };
        let republished = message.headers.get(REPUBLISHED) == Some(&Value::Bool(true));
        let may_be_repeat = republished || attempt.redelivered != Some(false);
        DeliveryIdentity {
            fingerprint: fingerprint(self.queue, message),
            former_fingerprint: (has_former_records && may_be_repeat).then(|| self.of_route(message)),
            priority: message.priority.unwrap_or(0),
            has_id: has_id(message),
            republished,
            attempt,
        }
    }
}

fn has_id(message: &IncomingMessage) -> bool {
    message.message_id.as_ref().is_some_and(|id| !id.is_empty())
}

fn fingerprint(salt: u64, message: &IncomingMessage) -> [u8; 16] {
    // `expiration` is left out: it counts down.
    let IncomingMessage { address, message_id, correlation_id, reply_to, content_type, content_encoding, .. } = message;
    let IncomingMessage { kind, app_id, user_id, headers, .. } = message;
    let mut digest = Context::new(&SHA256);
    digest.update(&salt.to_be_bytes());
    for text in [&address.exchange, &address.routing_key] {
        put(&mut digest, b's', text.as_bytes());
    }
    for text in [message_id, correlation_id, reply_to, content_type, content_encoding, kind, app_id, user_id] {
        put(&mut digest, b's', text.as_deref().unwrap_or_default().as_bytes());
    }
    digest.update(&message.timestamp.unwrap_or(0).to_be_bytes());
    digest.update(&[message.priority.unwrap_or(0), u8::from(message.durable)]);
    put_table(&mut digest, headers, is_volatile);
    digest.update(&message.body);
    truncated(digest)
}

fn hash(parts: &[&str]) -> u64 {
    let mut digest = Context::new(&SHA256);
    for part in parts {
        put(&mut digest, b's', part.as_bytes());
    }
    u64::from_be_bytes(truncated(digest))
}

/// Whether a header can differ between two deliveries of one message.
fn is_volatile(name: &str) -> bool {
    matches!(name, REPUBLISHED | "x-delivery-count" | "x-acquired-count") || name.starts_with("x-opt-")
}

fn put(digest: &mut Context, tag: u8, bytes: &[u8]) {
    digest.update(&[tag]);
    digest.update(&(bytes.len() as u32).to_be_bytes());
    digest.update(bytes);
}

fn put_table(digest: &mut Context, table: &Headers, is_ignored: fn(&str) -> bool) {
    let mut entries: Vec<_> = table.iter().filter(|(name, _)| !is_ignored(name)).collect();
    entries.sort_by_key(|(name, _)| *name);
    put(digest, b'T', &(entries.len() as u32).to_be_bytes());
    for (name, value) in entries {
        put(digest, b's', name.as_bytes());
        put_value(digest, value);
    }
}

/// Hashes a header value. The recursion is bounded because connectors limit the nesting depth.
fn put_value(digest: &mut Context, value: &Value) {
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

fn truncated<const N: usize>(digest: Context) -> [u8; N] {
    digest.finish().as_ref().first_chunk().copied().unwrap_or([0; N])
}

#[cfg(test)]
mod tests {
    use connector_api::Address;

    use super::*;

    fn after(change: fn(&mut IncomingMessage)) -> [u8; 16] {
        let mut message =
            IncomingMessage::new(Address { exchange: String::new(), routing_key: "q".into() }, "body".into());
        change(&mut message);
        fingerprint(1, &message)
    }

    #[test]
    fn the_fingerprint_is_the_one_that_earlier_versions_have_stored() {
        assert_eq!(u128::from_be_bytes(after(|_| ())), 0xca0c_1099_d1b4_237b_1d48_852d_59ee_3069);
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
