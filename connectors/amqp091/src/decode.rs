//! Converts an AMQP 0-9-1 delivery to the connector API's message type.

use bytes::Bytes;
use connector_api::{Address, Headers, IncomingMessage, Value};
use lapin::message::Delivery;
use lapin::types::{AMQPValue, FieldTable, ShortString};

use crate::converted;

const TRANSIENT: u8 = 1;
const PERSISTENT: u8 = 2;

/// Converts a delivery. Recursion into tables is safe: [`SanitizedStream`](crate::sanitize::SanitizedStream) has limited their depth
/// and number of values.
pub(crate) fn incoming(delivery: Delivery) -> IncomingMessage {
    let Delivery { exchange, routing_key, redelivered, properties, data, .. } = delivery;
    let address = Address { exchange: exchange.to_string(), routing_key: routing_key.to_string() };
    let mut message = IncomingMessage {
        message_id: text(properties.message_id().as_ref()),
        correlation_id: text(properties.correlation_id().as_ref()),
        reply_to: text(properties.reply_to().as_ref()),
        timestamp: *properties.timestamp(),
        priority: *properties.priority(),
        durable: *properties.delivery_mode() == Some(PERSISTENT),
        is_transient: *properties.delivery_mode() == Some(TRANSIENT),
        expiration: properties.expiration().as_ref().and_then(|time| time.as_str().parse().ok()),
        content_type: text(properties.content_type().as_ref()),
        content_encoding: text(properties.content_encoding().as_ref()),
        kind: text(properties.kind().as_ref()),
        app_id: text(properties.app_id().as_ref()),
        user_id: text(properties.user_id().as_ref()),
        headers: properties.headers().as_ref().map_or_default(table),
        redelivered,
        ..IncomingMessage::new(address, Bytes::from(data))
    };
    converted::restore(&mut message);
    message
}

fn text(property: Option<&ShortString>) -> Option<String> {
    property.map(ToString::to_string)
}

fn table(table: &FieldTable) -> Headers {
    table.into_iter().map(|(name, one)| (name.to_string().into(), value(one))).collect()
}

fn value(value: &AMQPValue) -> Value {
    match value {
        AMQPValue::Void => Value::Null,
        AMQPValue::Boolean(value) => Value::Bool(*value),
        AMQPValue::ShortShortInt(value) => Value::Int(i64::from(*value)),
        AMQPValue::ShortShortUInt(value) => Value::Int(i64::from(*value)),
        AMQPValue::ShortInt(value) => Value::Int(i64::from(*value)),
        AMQPValue::ShortUInt(value) => Value::Int(i64::from(*value)),
        AMQPValue::LongInt(value) => Value::Int(i64::from(*value)),
        AMQPValue::LongUInt(value) => Value::Int(i64::from(*value)),
        AMQPValue::LongLongInt(value) => Value::Int(*value),
        AMQPValue::Float(value) => Value::Float(f64::from(*value)),
        AMQPValue::Double(value) => Value::Float(*value),
        AMQPValue::DecimalValue(value) => Value::Decimal { scale: value.scale, unscaled: value.value },
        AMQPValue::Timestamp(seconds) => Value::Timestamp(*seconds),
        AMQPValue::ShortString(value) => Value::Text(value.to_string()),
        // A long string can hold any bytes, but most senders put text in it.
        AMQPValue::LongString(value) => match std::str::from_utf8(value.as_bytes()) {
            Ok(text) => Value::Text(text.to_owned()),
            Err(_) => Value::Bytes(Bytes::copy_from_slice(value.as_bytes())),
        },
        AMQPValue::ByteArray(value) => Value::Bytes(Bytes::copy_from_slice(value.as_slice())),
        AMQPValue::FieldArray(values) => Value::List(values.as_slice().iter().map(self::value).collect()),
        AMQPValue::FieldTable(entries) => Value::Table(table(entries)),
    }
}

#[cfg(test)]
mod tests {
    use lapin::BasicProperties;

    use super::*;

    fn with(properties: BasicProperties) -> IncomingMessage {
        let delivery = Delivery::mock(1, "exchange".into(), "key".into(), true, b"body".to_vec());
        incoming(Delivery { properties, ..delivery })
    }

    /// RabbitMQ validates the expiration; other brokers may not.
    #[test]
    fn a_non_numeric_expiration_is_ignored() {
        for (text, expected) in [("1500", Some(1500)), ("", None), ("soon", None), ("-1", None), ("1.5", None)] {
            let message = with(BasicProperties::default().with_expiration(text.into()));
            assert_eq!(message.expiration, expected, "{text}");
        }
    }

    #[test]
    fn only_delivery_mode_2_is_durable() {
        assert!(!with(BasicProperties::default()).durable);
        for (mode, durable) in [(0, false), (1, false), (2, true), (3, false)] {
            assert_eq!(with(BasicProperties::default().with_delivery_mode(mode)).durable, durable, "{mode}");
        }
    }

    #[test]
    fn only_delivery_mode_1_is_transient() {
        assert!(!with(BasicProperties::default()).is_transient);
        for (mode, is_transient) in [(0, false), (1, true), (2, false), (3, false)] {
            assert_eq!(with(BasicProperties::default().with_delivery_mode(mode)).is_transient, is_transient, "{mode}");
        }
    }

    #[test]
    fn unset_properties_are_absent() {
        let address = Address { exchange: "exchange".to_owned(), routing_key: "key".to_owned() };
        let bare = IncomingMessage {
            durable: false,
            redelivered: true,
            ..IncomingMessage::new(address, Bytes::from_static(b"body"))
        };
        assert_eq!(with(BasicProperties::default()), bare);
    }
}
