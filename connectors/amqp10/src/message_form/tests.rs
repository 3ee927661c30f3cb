//! Round trips through the encoder and the decoder. `message_form_on_proton.rs` checks each against Qpid Proton.

use bytes::Bytes;
use connector_api::conformance::{ArrivedMessage, numbered};
use connector_api::{Address, Body, Headers, MAX_VALUES, Message, Value};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;

use super::{MessageForm, jms_names};
use crate::dialect::BrokerKind;
use crate::{decode, encode};

const NOW: i64 = 1_800_000_000_000;

fn form(kind: BrokerKind, jms_property_names: bool, jms_text_messages: bool) -> MessageForm {
    MessageForm { dialect: kind.dialect(), jms_property_names, jms_text_messages, clock: || NOW }
}

fn message() -> Message {
    numbered(&Address { exchange: String::new(), routing_key: "q".to_owned() }, 0)
}

/// Texts that resemble the escapes, tags and special names of every form.
fn texts(pieces: &'static [&'static str]) -> impl Strategy<Value = String> {
    vec(prop_oneof![6 => select(pieces).prop_map(str::to_owned), 1 => "(?s).{0,2}"], 0..5).prop_map(|all| all.concat())
}

fn names() -> impl Strategy<Value = String> {
    const PIECES: &[&str] =
        &["msmq", "-", "_", ".", "DOT", "HYPHEN", "EMPTY", "x", "002D", "005F", "0001F40C", "JMS", "in", "$", "a", "7"];
    prop_oneof![4 => texts(PIECES), 1 => select(&["msmq-extension", "msmq-signature", "msmq-label"][..]).prop_map(str::to_owned)]
}

fn table(values: impl Strategy<Value = Value>) -> impl Strategy<Value = Headers> {
    vec((names().prop_map(Into::into), values), 0..6).prop_map(Headers::from_iter)
}

fn values() -> impl Strategy<Value = Value> {
    const PIECES: &[&str] = &["mqbridge:text:", "mqbridge:binary:", "mqbridge:amqp:", "QA==", "AQID", "\\x00", "\\x5c"];
    let simple = prop_oneof![
        1 => Just(Value::Null),
        1 => any::<bool>().prop_map(Value::Bool),
        1 => any::<i64>().prop_map(Value::Int),
        1 => (-1e300..1e300).prop_map(Value::Float),
        4 => texts(PIECES).prop_map(Value::Text),
        2 => vec(any::<u8>(), 0..300).prop_map(|bytes| Value::Bytes(bytes.into())),
        1 => (0..1_u64 << 39).prop_map(Value::Timestamp),
        1 => any::<(u8, u32)>().prop_map(|(scale, unscaled)| Value::Decimal { scale, unscaled }),
    ];
    simple.prop_recursive(2, 8, 3, |inner| {
        prop_oneof![vec(inner.clone(), 0..3).prop_map(Value::List), table(inner).prop_map(Value::Table)]
    })
}

fn messages() -> impl Strategy<Value = Message> {
    const CONTENT_TYPES: &[&str] = &[
        "application/octet-stream",
        "application/json",
        "text/plain",
        "text/plain; charset=utf-16le",
        "text/xml;Charset=\"UTF-16BE\"",
        "text/plain; charset=windows-1252",
        "text/plain; charset=shift_jis",
        "text/plain; charset=unknown",
        "image/png; charset=utf-16le",
    ];
    let bodies = prop_oneof![
        vec(any::<u8>(), 0..9),
        ".{0,9}".prop_map(String::into_bytes),
        ".{0,9}".prop_map(|text| text.encode_utf16().flat_map(u16::to_le_bytes).collect()),
    ];
    let expirations = option::of(prop_oneof![1..100_000_u64, (1_u64 << 32) - 2..(1 << 32) + 2, 1_u64 << 32..1 << 38]);
    (table(values()), select(CONTENT_TYPES), bodies, expirations, any::<bool>(), 0..8_u8, option::of(".{0,9}"))
        .prop_map(|(headers, content_type, body, expiration, durable, priority, correlation_id)| Message {
            correlation_id,
            priority,
            durable,
            expiration,
            content_type: content_type.to_owned(),
            content_encoding: None,
            headers,
            body: Body::Clear(body.into()),
            ..message()
        })
}

proptest! {
    #![proptest_config(test_support::seeds::properties(256))]

    #[test]
    fn a_message_is_unchanged_in_every_form(message in messages()) {
        for (_, kind) in BrokerKind::NAMES {
            for (names, texts) in [(false, false), (false, true), (true, false), (true, true)] {
                let form = form(*kind, names, texts);
                let received = decode::incoming(&encode::sections(&message, "q", form).unwrap(), "q", form).unwrap();
                let context = format!("{kind:?} {names} {texts}");
                prop_assert_eq!(ArrivedMessage::from(&received), ArrivedMessage::from(&message), "{}", context);
                prop_assert_eq!(received.content_encoding, None);
            }
        }
    }

    #[test]
    fn every_name_has_an_identifier_of_its_own(names in vec(names(), 32)) {
        for name in names {
            let identifier = jms_names::to_identifier(&name);
            prop_assert!(identifier.starts_with(|first: char| !first.is_ascii_digit()) && !identifier.starts_with("JMS"));
            prop_assert!(identifier.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_$".contains(&byte)));
            prop_assert_eq!(jms_names::to_header_name(&identifier), name);
        }
    }
}

#[test]
fn the_standard_form_is_the_documented_one() {
    let headers = [("b", Value::Bytes(Bytes::from_static(b"\x01"))), ("l", Value::List(Vec::new()))];
    let headers = headers.into_iter().map(|(name, value)| (name.into(), value)).collect();
    let (message_id, correlation_id) = ("m".to_owned(), Some("7".to_owned()));
    let message = Message { message_id, correlation_id, timestamp: None, headers, ..message() };
    let expected: [&[u8]; 5] = [
        b"\0\x53\x70\xD0\0\0\0\x08\0\0\0\x03\x41\x50\x03\x40",
        b"\0\x53\x72\xD1\0\0\0\x31\0\0\0\x02\xA3\x16x-opt-mqbridge-headers\
          \xD1\0\0\0\x10\0\0\0\x02\xA1\x01l\xD0\0\0\0\x04\0\0\0\0",
        b"\0\x53\x73\xD0\0\0\0\x20\0\0\0\x0B\xA1\x01m\x40\xA1\x01q\x40\x40\xA1\x017\xA3\x0Atext/plain\x40\x40\x40\x40",
        b"\0\x53\x74\xD1\0\0\0\x0A\0\0\0\x02\xA1\x01b\xA0\x01\x01",
        b"\0\x53\x75\xA0\x09body of 0",
    ];
    for kind in [BrokerKind::Standard, BrokerKind::RabbitMq, BrokerKind::Artemis] {
        assert_eq!(encode::sections(&message, "q", form(kind, false, false)).unwrap(), expected.concat());
    }
}

#[test]
fn values_in_text_share_the_limit_of_their_message() {
    let list = Value::List(vec![Value::Null; MAX_VALUES * 2 / 3]);
    let message =
        Message { headers: ["a", "b"].into_iter().map(|name| (name.into(), list.clone())).collect(), ..message() };
    let form = form(BrokerKind::IbmMq, false, false);
    let received = decode::incoming(&encode::sections(&message, "q", form).unwrap(), "q", form).unwrap();
    assert_eq!(received.headers.get("a"), Some(&list));
    assert!(matches!(received.headers.get("b"), Some(Value::Bytes(_))));
}

#[test]
fn the_delivery_count_becomes_a_header() {
    for (count, expected) in [(0, None), (7, Some(&Value::Int(7)))] {
        // A header section with four null fields and the count.
        let payload = vec![0x00, 0x53, 0x70, 0xC0, 7, 5, 0x40, 0x40, 0x40, 0x40, 0x52, count];
        let received = decode::incoming(&payload.into(), "q", form(BrokerKind::IbmMq, false, false)).unwrap();
        assert_eq!(received.headers.get("x-delivery-count"), expected);
    }
}
