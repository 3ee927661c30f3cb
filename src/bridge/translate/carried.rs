//! Carries properties and headers that have no MSMQ equivalent as JSON in the message extension (`carry_headers`).

use connector_api::{Headers, IncomingMessage, Value};
use serde_json::{Map, Number, Value as Json, json};

use crate::text::Hex;

/// Builds the extension: a UTF-8 JSON object with the properties that are set and, under `headers`, the headers that
/// have no MSMQ field. Returns `None` if there is nothing to carry.
pub(super) fn extension(incoming: &IncomingMessage, has_place: impl Fn(&str) -> bool) -> Option<Vec<u8>> {
    let mut carried = Map::new();
    for (name, value) in [
        ("content_type", &incoming.content_type),
        ("content_encoding", &incoming.content_encoding),
        ("type", &incoming.kind),
        ("app_id", &incoming.app_id),
        ("user_id", &incoming.user_id),
    ] {
        if let Some(value) = value {
            carried.insert(name.to_owned(), json!(value));
        }
    }
    if let Some(timestamp) = incoming.timestamp {
        carried.insert("timestamp".to_owned(), json!(timestamp));
    }
    let rest: Map<_, _> = incoming
        .headers
        .iter()
        .filter(|(name, _)| !has_place(name))
        .map(|(name, value)| (name.to_owned(), render(value)))
        .collect();
    if !rest.is_empty() {
        carried.insert("headers".to_owned(), Json::Object(rest));
    }
    if carried.is_empty() { None } else { serde_json::to_vec(&carried).ok() }
}

/// Converts a header value to JSON. Types that JSON lacks become objects with one member that names the type. The
/// connector limits the nesting depth.
pub(super) fn render(value: &Value) -> Json {
    match value {
        Value::Bool(value) => json!(value),
        Value::Int(value) => json!(value),
        Value::Text(value) => json!(value),
        Value::Bytes(bytes) => json!({ "hex": Hex(bytes).to_string() }),
        Value::Table(headers) => Json::Object(table(headers)),
        Value::Null => Json::Null,
        Value::Float(value) => {
            Number::from_f64(*value).map_or_else(|| json!({ "float": value.to_string() }), Json::Number)
        }
        Value::Decimal { scale, unscaled } => json!({ "decimal": format!("{unscaled}e-{scale}") }),
        Value::Timestamp(seconds) => json!({ "timestamp": seconds }),
        Value::List(values) => Json::Array(values.iter().map(render).collect()),
    }
}

fn table(headers: &Headers) -> Map<String, Json> {
    headers.iter().map(|(name, value)| (name.to_owned(), render(value))).collect()
}
