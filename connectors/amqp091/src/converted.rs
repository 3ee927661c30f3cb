//! Reads a message that RabbitMQ has converted from AMQP 1.0 as its publisher wrote it.
//!
//! | Part | The plugin of 3.10 (`rabbit_amqp1_0_message.erl`) | 4.x (`mc_amqpl.erl`) |
//! | --- | --- | --- |
//! | data | with the type `binary`; several sections stay encoded | joined |
//! | any other body, also a string | encoded, with the type `amqp-1.0` | the same, with the footer |
//! | id of the type uuid | its 16 bytes | `urn:uuid:…` |
//! | binary id | its bytes | in the header `x-message-id` or `x-correlation-id` |
//! | application properties, annotations | encoded, in a header each | headers |
//! | subject | encoded, with all properties in a header | dropped |
//! | creation time | milliseconds | seconds |

use bytes::Bytes;
use connector_api::amqp10::{
    BodySections, ENCODED, EncodedValue, code, correct_charset, id_text, is_encoded, seconds, value,
};
use connector_api::{Headers, IncomingMessage, MAX_VALUES, Value};

const PROPERTIES: &str = "x-amqp-1.0-properties";
const APPLICATION_PROPERTIES: &str = "x-amqp-1.0-app-properties";
const ANNOTATIONS: &str = "x-amqp-1.0-message-annotations";
const FOOTER: &str = "x-amqp-1.0-footer";

/// The type that 3.10 gives to a message with one data section.
const DATA: &str = "binary";

/// A longer id could not be the `correlation-id` of a reply.
const LONGEST_ID: usize = 255;

/// Undoes the conversion. A message from a 0-9-1 client stays as it is.
pub(crate) fn restore(message: &mut IncomingMessage) {
    let sections = [PROPERTIES, APPLICATION_PROPERTIES, ANNOTATIONS, FOOTER].map(|name| take(message, name));
    let has_sections = sections.iter().any(Option::is_some);
    let has_no_properties = message.message_id.is_none() && message.content_type.is_none();
    if has_sections || is_encoded(message) {
        // AMQP 1.0 clients also write `durable = false` where no mode was chosen.
        message.is_transient = false;
    }
    match message.kind.as_deref() {
        Some(DATA) if has_sections || has_no_properties => message.kind = None,
        Some(ENCODED) => restore_body(message),
        _ => {}
    }
    let [properties, application_properties, annotations, _footer] = sections;
    for map in [application_properties, annotations].iter().flatten().filter_map(content) {
        add_headers(&mut message.headers, map);
    }
    if let Some(fields) = properties.as_ref().and_then(content).and_then(EncodedValue::fields) {
        restore_properties(message, fields);
    }
    // Many 0-9-1 publishers have text in headers of these names.
    for (id, header) in [(&mut message.message_id, "x-message-id"), (&mut message.correlation_id, "x-correlation-id")] {
        if let (None, Some(Value::Bytes(data))) = (&id, message.headers.get(header)) {
            *id = readable_id(EncodedValue { code: code::BINARY32, data });
        }
    }
}

/// Removes a header with an encoded section. Its bytes can be valid UTF-8.
fn take(message: &mut IncomingMessage, header: &str) -> Option<Bytes> {
    match message.headers.remove(header)? {
        Value::Bytes(section) => Some(section),
        Value::Text(section) => Some(section.into()),
        _ => None,
    }
}

fn content(section: &Bytes) -> Option<EncodedValue<'_>> {
    Some(EncodedValue::take_section(&mut &section[..])?.1)
}

fn restore_body(message: &mut IncomingMessage) {
    let payload = message.body.clone();
    let (mut rest, mut body) = (&payload[..], BodySections::default());
    while !rest.is_empty() {
        let before = rest;
        let Some((section, item)) = EncodedValue::take_section(&mut rest) else { return };
        body.add(section, item, &before[..before.len() - rest.len()]);
    }
    message.kind = None;
    if body.finish(&payload, message) {
        correct_charset(message);
        message.content_encoding = Some("utf-8".to_owned());
    }
}

fn add_headers(headers: &mut Headers, map: EncodedValue<'_>) {
    let mut room = MAX_VALUES.saturating_sub(headers.iter().map(|(_, value)| count(value)).sum());
    for (name, item) in map.entries().unwrap_or_default() {
        let Some(left) = room.checked_sub(1) else { return };
        room = left;
        if headers.get(name).is_none() {
            headers.set(name.to_owned(), value(item, 1, &mut room));
        }
    }
}

fn count(value: &Value) -> usize {
    1 + match value {
        Value::Table(table) => table.iter().map(|(_, value)| count(value)).sum(),
        Value::List(values) => values.iter().map(count).sum(),
        _ => 0,
    }
}

/// Replaces only what 3.10 has made from these fields, because a service may have copied them to a message of its own.
fn restore_properties(message: &mut IncomingMessage, fields: [EncodedValue<'_>; 10]) {
    let [id, _user, _to, subject, _reply_to, correlation_id, _content_type, _encoding, _expiry, creation] = fields;
    for (property, id) in [(&mut message.message_id, id), (&mut message.correlation_id, correlation_id)] {
        // `sanitize` has put a question mark for each byte that is not UTF-8.
        let is_raw = |text: &String| {
            text.len() == id.data.len() && text.bytes().zip(id.data).all(|(ours, raw)| ours == *raw || ours == b'?')
        };
        if property.as_ref().is_some_and(is_raw) {
            *property = readable_id(id);
        }
    }
    if message.timestamp.map(u64::cast_signed) == creation.signed() {
        message.timestamp = seconds(creation);
    }
    if let (Some(subject), None) = (subject.text(), message.headers.get("msmq-label")) {
        message.headers.set("msmq-label", Value::Text(subject.to_owned()));
    }
}

/// Returns an id as text. Binary that is text stays so, because 0-9-1 can only return it to its requester as that.
fn readable_id(id: EncodedValue<'_>) -> Option<String> {
    let text = str::from_utf8(id.data).ok().filter(|text| id.code != code::UUID && !text.contains(char::is_control));
    text.map(str::to_owned).or_else(|| id_text(id)).filter(|id| id.len() <= LONGEST_ID)
}

#[cfg(test)]
mod tests {
    use connector_api::Address;
    use proptest::prelude::*;

    use super::*;

    const STRING: &[u8] = b"\0\x53\x77\xa1\x05K\xc3\xa4se";
    /// A uuid as the message id, the subject `s`, and a creation time of 7 s.
    const FIELDS: &[u8] = b"\0\x53\x73\xc0\x25\x0a\x98\xff123456789abcdef\x40\x40\xa1\x01s\x40\x40\x40\x40\x40\
        \x83\0\0\0\0\0\0\x1b\x58";

    fn delivery(kind: &str, body: &[u8]) -> IncomingMessage {
        let address = Address { exchange: String::new(), routing_key: "q".to_owned() };
        IncomingMessage { kind: Some(kind.to_owned()), ..IncomingMessage::new(address, body.to_vec().into()) }
    }

    fn restored(mut message: IncomingMessage) -> IncomingMessage {
        restore(&mut message);
        message
    }

    #[test]
    fn a_footer_is_no_part_of_the_body_and_data_sections_are_joined() {
        let with_footer = restored(delivery(ENCODED, &[STRING, b"\0\x53\x78\xc1\x01\0"].concat()));
        assert_eq!((&with_footer.body[..], with_footer.kind), ("Käse".as_bytes(), None));
        assert_eq!(restored(delivery(ENCODED, b"\0\x53\x75\xa0\x01a\0\x53\x75\xa0\x01b")).body, "ab");
    }

    #[test]
    fn the_properties_of_3_10_replace_only_what_it_has_made_from_them() {
        let mut converted = delivery(DATA, b"");
        converted.headers.set(PROPERTIES, Value::Bytes(FIELDS.into()));
        let original = IncomingMessage {
            message_id: Some("?123456789abcdef".to_owned()),
            timestamp: Some(7000),
            ..converted.clone()
        };
        let original = restored(original);
        assert_eq!(original.message_id.as_deref(), Some("urn:uuid:ff313233-3435-3637-3839-616263646566"));
        assert_eq!((original.timestamp, original.kind), (Some(7), None));
        assert_eq!(original.headers.iter().collect::<Vec<_>>(), [("msmq-label", &Value::Text("s".to_owned()))]);
        let copy = restored(IncomingMessage { message_id: Some("own".to_owned()), timestamp: Some(9), ..converted });
        assert_eq!((copy.message_id.as_deref(), copy.timestamp), (Some("own"), Some(9)));
    }

    #[test]
    fn a_message_from_a_0_9_1_client_is_unchanged() {
        let mut traced = delivery("Order", STRING);
        traced.headers.set("x-correlation-id", Value::Text("trace".to_owned()));
        let typed = IncomingMessage { content_type: Some("image/png".to_owned()), ..delivery(DATA, b"") };
        for message in [traced, typed, delivery(ENCODED, b"a reply with a copied type")] {
            assert_eq!(restored(message.clone()), message);
        }
    }

    proptest! {
        #![proptest_config(test_support::seeds::properties(20_000))]

        #[test]
        fn damaged_sections_give_no_more_than_they_hold(
            section in prop::sample::select(&[STRING, FIELDS, b"\0\x53\x74\xc1\x08\x02\xa1\x01k\xc0\x02\x01\x41"][..]),
            changes in prop::collection::vec(any::<(prop::sample::Index, u8)>(), 0..4),
        ) {
            let mut section = section.to_vec();
            for (index, byte) in changes {
                *index.get_mut(&mut section) = byte;
            }
            let mut message = delivery(ENCODED, &section);
            for name in [PROPERTIES, APPLICATION_PROPERTIES, ANNOTATIONS] {
                message.headers.set(name, Value::Bytes(section.clone().into()));
            }
            let message = restored(message);
            prop_assert!(message.body.len() <= section.len() && message.headers.len() <= section.len());
        }
    }
}
