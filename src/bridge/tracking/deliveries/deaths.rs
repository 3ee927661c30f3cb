//! Recognises a message that was rejected, and has come back through the broker's dead letters, as from a retry queue.
//!
//! RabbitMQ records each queue and reason once, with the address that the message had when that first happened
//! (`mc:record_death`).

use connector_api::{Headers, IncomingMessage, Value};
use percent_encoding::percent_decode_str;

/// The record over AMQP 0-9-1 and over AMQP 1.0.
const RECORDS: [&str; 2] = ["x-death", "x-opt-deaths"];

/// Returns the record of the message's first rejection from `source`, which is a route's `from.queue`.
pub(super) fn rejection<'a>(message: &'a IncomingMessage, source: &str) -> Option<&'a Headers> {
    let Value::List(deaths) = RECORDS.iter().find_map(|name| message.headers.get(name))? else { return None };
    let queue = source.strip_prefix("/queues/").map(|name| percent_decode_str(name).decode_utf8_lossy());
    let queue = queue.as_deref().unwrap_or(source);
    deaths.iter().find_map(|death| match death {
        Value::Table(death) if text(death.get("queue")?) == Some(queue) => {
            (text(death.get("reason")?) == Some("rejected")).then_some(death)
        }
        _ => None,
    })
}

/// Returns what is the same in each round of a message through the dead letters of `source`.
pub(super) fn original(message: &IncomingMessage, source: &str) -> IncomingMessage {
    let mut original = message.clone();
    // The broker removes `CC` if it replaces the routing key.
    let is_changed = |name: &str| {
        matches!(name, "x-death" | "CC") || name.starts_with("x-first-death-") || name.starts_with("x-last-death-")
    };
    let headers = message.headers.iter().filter(|(name, _)| !is_changed(name));
    original.headers = headers.map(|(name, value)| (name.to_owned().into(), value.clone())).collect();
    if let Some(death) = rejection(message, source)
        && let (Some(Value::Text(exchange)), Some(Value::List(keys))) =
            (death.get("exchange"), death.get("routing-keys"))
        && let Some(Value::Text(key)) = keys.first()
    {
        original.address.exchange.clone_from(exchange);
        original.address.routing_key.clone_from(key);
    }
    original
}

fn text(value: &Value) -> Option<&str> {
    if let Value::Text(text) = value { Some(text) } else { None }
}
