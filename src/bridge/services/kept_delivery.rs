//! The stored form of a delivery that could not become an MSMQ message.
//!
//! The frame is `AMQP`, one line of JSON with the properties and headers, and then the body. So `tail -n +2` extracts the
//! body from an exported frame. Byte arrays are in Base64, and floating-point numbers are their IEEE 754 bits.

use base64ct::{Base64, Encoding};
use bytes::Bytes;
use connector_api::{Address, Headers, IncomingMessage, Value};
use serde::{Deserialize, Serialize};

use super::discard::MessageIdentity;

/// An MSMQ packet begins with 0x10, and a pulled message with `PULL`.
const MAGIC: &[u8] = b"AMQP";

/// A delivery as the broker made it, and where it came from.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct KeptDelivery {
    pub(crate) connector: String,
    /// The broker's queue.
    pub(crate) queue: String,
    /// Whether the body was replaced by a JWE for the bridge's own key.
    pub(crate) is_encrypted: bool,
    pub(crate) message: IncomingMessage,
}

/// A frame is not the stored form of a delivery.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InvalidDeliveryFrame {
    #[error("the header of a failed message is missing or incomplete")]
    NoHeader,
    #[error("the header of a failed message is invalid: {0}")]
    Header(#[from] serde_json::Error),
    #[error("the header of a failed message has invalid Base64")]
    Base64,
}

#[derive(Serialize, Deserialize)]
struct Header {
    connector: String,
    queue: String,
    encrypted: bool,
    exchange: String,
    routing_key: String,
    message_id: Option<String>,
    correlation_id: Option<String>,
    reply_to: Option<String>,
    timestamp: Option<u64>,
    priority: Option<u8>,
    durable: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    transient: bool,
    expiration: Option<u64>,
    content_type: Option<String>,
    content_encoding: Option<String>,
    kind: Option<String>,
    app_id: Option<String>,
    user_id: Option<String>,
    headers: Table,
}

type Table = Vec<(String, Field)>;

/// A [`Value`] in JSON, with its type.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Field {
    Bool(bool),
    Int(i64),
    Text(String),
    Bytes(String),
    Table(Table),
    Null,
    Float(u64),
    Decimal(u8, u32),
    Timestamp(u64),
    List(Vec<Field>),
}

impl KeptDelivery {
    pub(crate) fn is_frame(frame: &[u8]) -> bool {
        frame.starts_with(MAGIC)
    }

    pub(crate) fn identity(&self) -> MessageIdentity {
        identity_of(&self.message)
    }

    pub(crate) fn into_frame(self) -> Result<Bytes, serde_json::Error> {
        let Self { connector, queue, is_encrypted, message } = self;
        let header = Header {
            connector,
            queue,
            encrypted: is_encrypted,
            exchange: message.address.exchange,
            routing_key: message.address.routing_key,
            message_id: message.message_id,
            correlation_id: message.correlation_id,
            reply_to: message.reply_to,
            timestamp: message.timestamp,
            priority: message.priority,
            durable: message.durable,
            transient: message.is_transient,
            expiration: message.expiration,
            content_type: message.content_type,
            content_encoding: message.content_encoding,
            kind: message.kind,
            app_id: message.app_id,
            user_id: message.user_id,
            headers: table(&message.headers),
        };
        Ok([MAGIC, &serde_json::to_vec(&header)?, b"\n", &message.body].concat().into())
    }

    /// Reads a frame. The body is a slice of it.
    pub(crate) fn from_frame(frame: &Bytes) -> Result<Self, InvalidDeliveryFrame> {
        let rest = frame.strip_prefix(MAGIC).ok_or(InvalidDeliveryFrame::NoHeader)?;
        let length = rest.iter().position(|byte| *byte == b'\n').ok_or(InvalidDeliveryFrame::NoHeader)?;
        let header: Header = serde_json::from_slice(&rest[..length])?;
        let message = IncomingMessage {
            address: Address { exchange: header.exchange, routing_key: header.routing_key },
            message_id: header.message_id,
            correlation_id: header.correlation_id,
            reply_to: header.reply_to,
            timestamp: header.timestamp,
            priority: header.priority,
            durable: header.durable,
            is_transient: header.transient,
            expiration: header.expiration,
            content_type: header.content_type,
            content_encoding: header.content_encoding,
            kind: header.kind,
            app_id: header.app_id,
            user_id: header.user_id,
            headers: headers(header.headers)?,
            redelivered: false,
            body: frame.slice(MAGIC.len() + length + 1..),
        };
        Ok(Self { connector: header.connector, queue: header.queue, is_encrypted: header.encrypted, message })
    }
}

/// Returns the `message-id` and the label of a delivery.
pub(crate) fn identity_of(message: &IncomingMessage) -> MessageIdentity {
    let label = match message.headers.get("msmq-label") {
        Some(Value::Text(label)) => Some(label.clone()),
        _ => None,
    };
    MessageIdentity { id: message.message_id.clone(), label, foreign_id: None }
}

fn table(headers: &Headers) -> Table {
    headers.iter().map(|(name, value)| (name.to_owned(), field(value))).collect()
}

/// The recursion is bounded because connectors limit the nesting depth.
fn field(value: &Value) -> Field {
    match value {
        Value::Bool(value) => Field::Bool(*value),
        Value::Int(value) => Field::Int(*value),
        Value::Text(text) => Field::Text(text.clone()),
        Value::Bytes(bytes) => Field::Bytes(Base64::encode_string(bytes)),
        Value::Table(headers) => Field::Table(table(headers)),
        Value::Null => Field::Null,
        Value::Float(value) => Field::Float(value.to_bits()),
        Value::Decimal { scale, unscaled } => Field::Decimal(*scale, *unscaled),
        Value::Timestamp(seconds) => Field::Timestamp(*seconds),
        Value::List(values) => Field::List(values.iter().map(field).collect()),
    }
}

fn headers(table: Table) -> Result<Headers, InvalidDeliveryFrame> {
    table.into_iter().map(|(name, field)| Ok((name.into(), value(field)?))).collect()
}

/// The recursion is bounded because the JSON parser limits the nesting depth.
fn value(field: Field) -> Result<Value, InvalidDeliveryFrame> {
    Ok(match field {
        Field::Bool(value) => Value::Bool(value),
        Field::Int(value) => Value::Int(value),
        Field::Text(text) => Value::Text(text),
        Field::Bytes(text) => Value::Bytes(Base64::decode_vec(&text).map_err(|_| InvalidDeliveryFrame::Base64)?.into()),
        Field::Table(table) => Value::Table(headers(table)?),
        Field::Null => Value::Null,
        Field::Float(bits) => Value::Float(f64::from_bits(bits)),
        Field::Decimal(scale, unscaled) => Value::Decimal { scale, unscaled },
        Field::Timestamp(seconds) => Value::Timestamp(seconds),
        Field::List(fields) => Value::List(fields.into_iter().map(value).collect::<Result<_, _>>()?),
    })
}

#[cfg(test)]
mod tests {
    use connector_api::MAX_DEPTH;

    use super::*;

    fn delivery(headers: Headers) -> KeptDelivery {
        let text = |text: &str| Some(text.to_owned());
        let message = IncomingMessage {
            address: Address { exchange: "events".to_owned(), routing_key: "line\nbreak".to_owned() },
            message_id: text("order-17"),
            correlation_id: text("c"),
            reply_to: text("r"),
            timestamp: Some(1),
            priority: Some(2),
            durable: true,
            is_transient: false,
            expiration: Some(3),
            content_type: text("t"),
            content_encoding: text("e"),
            kind: text("k"),
            app_id: text("a"),
            user_id: text("u"),
            headers,
            redelivered: false,
            body: Bytes::from_static(b"\n\x00\xff\n"),
        };
        KeptDelivery { connector: "rabbit".to_owned(), queue: "out".to_owned(), is_encrypted: false, message }
    }

    #[test]
    fn every_property_and_kind_of_header_survives() {
        let nest = |inner| Value::Table([("inner".into(), inner)].into_iter().collect());
        let deepest = (0..MAX_DEPTH).fold(Value::Null, |inner, _| nest(inner));
        let values = [
            Value::Bool(true),
            Value::Int(i64::MIN),
            Value::Text("\u{0}\"".to_owned()),
            Value::Bytes(Bytes::from_static(b"\xff\n")),
            Value::Float(f64::INFINITY),
            Value::Decimal { scale: 2, unscaled: 1999 },
            Value::Timestamp(u64::MAX),
            Value::List(vec![Value::Null, Value::Float(0.1)]),
            deepest,
        ];
        let kept = delivery((0..).zip(values).map(|(number, value)| (format!("h{number}").into(), value)).collect());
        assert_eq!(KeptDelivery::from_frame(&kept.clone().into_frame().unwrap()).unwrap(), kept);
    }

    /// Stores and exports hold this form, so later versions must go on reading it.
    #[test]
    fn the_stored_form_is_fixed() {
        let frame = "AMQP{\"connector\":\"rabbit\",\"queue\":\"out\",\"encrypted\":false,\"exchange\":\"events\",\
            \"routing_key\":\"line\\nbreak\",\"message_id\":\"order-17\",\"correlation_id\":\"c\",\"reply_to\":\"r\",\
            \"timestamp\":1,\"priority\":2,\"durable\":true,\"expiration\":3,\"content_type\":\"t\",\
            \"content_encoding\":\"e\",\"kind\":\"k\",\"app_id\":\"a\",\"user_id\":\"u\",\
            \"headers\":[[\"n\",{\"int\":7}]]}\n";
        let kept = delivery([("n".into(), Value::Int(7))].into_iter().collect());
        assert_eq!(kept.clone().into_frame().unwrap(), [frame.as_bytes(), &kept.message.body].concat());
    }

    /// An imported file may hold anything.
    #[test]
    fn a_changed_frame_is_invalid_or_can_be_written_again() {
        let values = [Value::Float(0.5), Value::Bytes(Bytes::from_static(b"x")), Value::List(vec![Value::Int(1)])];
        let headers = (0..).zip(values).map(|(number, value)| (format!("h{number}").into(), value)).collect();
        let frame = delivery(headers).into_frame().unwrap();
        for (at, byte) in (0..frame.len()).flat_map(|at| b"\0\n\"\\-9e[]{}\xff".map(|byte| (at, byte))) {
            let mut changed = frame.to_vec();
            changed[at] = byte;
            if let Ok(kept) = KeptDelivery::from_frame(&changed.into()) {
                assert_eq!(KeptDelivery::from_frame(&kept.clone().into_frame().unwrap()).unwrap(), kept);
            }
        }
    }

    #[test]
    fn a_frame_that_ends_within_its_header_is_invalid() {
        let frame = delivery(Headers::new()).into_frame().unwrap();
        let body_at = frame.len() - 4;
        for length in 0..frame.len() {
            assert_eq!(KeptDelivery::from_frame(&frame.slice(..length)).is_ok(), length >= body_at, "{length}");
        }
    }
}
