//! Messages that a framework or another program forwards with the headers that it has received.

use bytes::Bytes;
use connector_api::{IncomingMessage, Value};
use mqbridge::internals::config::Framework::{NServiceBus, Rebus};
use msmq::wire::{Guid, QueueField, UserMessage};

use super::round_trip::{NSERVICEBUS, RoundTrip, TRACEPARENT, extension, packed, republished, text, with};
use crate::harness::setup::incoming;

const TRANSPARENT: &str = "[security]\nmode = 'transparent'";
const BINARY: &str = "RabbitMQ.Client.BinaryTableValue";
const ID: (&str, &str) = ("NServiceBus.MessageId", "m1");
const REPLY_TO: &str = "NServiceBus.ReplyToAddress";

fn command(message: &mut UserMessage) {
    let pairs = [ID, (REPLY_TO, "shop@win01"), ("NServiceBus.Retries", "2"), ("x-tenant", "acme")];
    (message.properties.extension, message.properties.app_specific) = (extension(NServiceBus, &pairs), 1);
    let response = r"DIRECT=OS:win01\private$\shop".parse().unwrap();
    message.user.response = QueueField::naming(&response, Guid::NULL).unwrap();
}

fn with_bytes(mut message: IncomingMessage, name: &'static str, bytes: impl Into<Bytes>) -> IncomingMessage {
    message.headers.set(name, Value::Bytes(bytes.into()));
    message
}

#[tokio::test]
async fn numbers_and_booleans_are_accepted_as_text() {
    let trip = RoundTrip::start(["", TRANSPARENT]).await;
    let numbers = [
        ("msmq-app-specific", "4294967295"),
        ("msmq-class", "7"),
        ("msmq-body-type", " 8 "),
        ("msmq-hash-alg", "32772"),
        ("msmq-encrypted", "True"),
        ("msmq-encryption-alg", "26128"),
        ("msmq-privacy-level", "5"),
        ("msmq-provider-name", "p"),
        ("msmq-provider-type", "24"),
    ];
    let key = [&[1, 2, 0, 0, 0x10, 0x66, 0, 0, 0, 0xA4, 0, 0][..], &[0xE1; 128]].concat();
    let sealed = with_bytes(with(incoming("one block of AES"), &numbers), "msmq-dest-symm-key", key);
    let message = trip.back(with_bytes(sealed, "msmq-signature", vec![0x51; 128])).await;
    let it = &message.properties;
    assert_eq!(
        [
            it.app_specific,
            it.class.0.into(),
            it.body_type,
            it.hash_algorithm,
            it.encryption_algorithm,
            it.privacy_level
        ],
        [u32::MAX, 7, 8, 0x8004, 0x6610, 5]
    );
    assert!(message.is_encrypted() && message.security.unwrap().provider().unwrap().0 == 24);
    // NServiceBus forwards a null as empty text.
    let plain = [("msmq-app-specific", "0"), ("msmq-class", ""), ("msmq-encrypted", "False"), ("msmq-sender-id", "")];
    let message = trip.back(with(incoming("x"), &plain)).await;
    assert_eq!((message.properties.app_specific, message.security), (0, None));
    let bad =
        [("msmq-app-specific", "-1"), ("msmq-class", "65536"), ("msmq-body-type", "8.5"), ("msmq-encrypted", "1")];
    for header in bad {
        trip.assert_refused(with(incoming("x"), &[header])).await;
    }
}

#[tokio::test]
async fn the_text_that_remains_of_bytes_never_becomes_an_extension_signature_or_key() {
    let trip = RoundTrip::start(["", TRANSPARENT]).await;
    let dictionary = "System.Collections.Generic.Dictionary`2[System.String,System.Object]";
    for lost in [BINARY, "System.Byte[]", dictionary, "0\u{FFFD}\u{1}"] {
        let names = ["msmq-extension", "msmq-signature", "msmq-sender-cert", "msmq-signed-headers"];
        let message = trip.back(with(incoming("x"), &names.map(|name| (name, lost)))).await;
        assert_eq!((message.properties.extension.len(), message.security), (0, None), "{lost}");
        trip.assert_refused(with(incoming("x"), &[("msmq-dest-symm-key", lost)])).await;
    }
    let typed = trip.back(with_bytes(incoming("x"), "msmq-extension", "System.Byte[]")).await;
    assert_eq!(typed.properties.extension, "System.Byte[]");
}

#[tokio::test]
async fn the_current_headers_win_and_an_unchanged_message_keeps_its_extension() {
    let mut trip = RoundTrip::start(NSERVICEBUS).await;
    let (sent, published) = trip.there(command).await;

    let mut changed = with(republished(&published), &[("NServiceBus.FailedQ", "sales"), ("traceparent", TRACEPARENT)]);
    changed.headers = changed.headers.into_iter().filter(|(name, _)| name != "NServiceBus.Retries").collect();
    let copy = trip.back(changed).await;
    let headers = packed(NServiceBus, &copy);
    assert_eq!(
        ["NServiceBus.FailedQ", "traceparent", "NServiceBus.Retries", "x-tenant"].map(|key| headers.get(key)),
        [Some("sales"), Some(TRACEPARENT), None, Some("acme")]
    );
    assert_ne!(copy.id(), sent.id(), "a machine that has seen the original would drop the copy");

    let same = trip.back(republished(&published)).await;
    assert_eq!((same.id(), &same.properties.extension), (sent.id(), &sent.properties.extension));

    let stringified = trip.back(with(republished(&published), &[("msmq-extension", BINARY)])).await;
    assert_eq!(packed(NServiceBus, &stringified).get(ID.0), Some(ID.1));
}

#[tokio::test]
async fn headers_that_the_consumer_never_saw_are_not_removed() {
    let mut trip = RoundTrip::start(["", NSERVICEBUS[1]]).await;
    let (sent, published) = trip.there(command).await;
    assert_eq!(trip.back(republished(&published)).await.properties.extension, sent.properties.extension);
    let traced = trip.back(with(republished(&published), &[("traceparent", TRACEPARENT)])).await;
    let headers = packed(NServiceBus, &traced);
    assert_eq!([headers.get(ID.0), headers.get("traceparent")], [Some(ID.1), Some(TRACEPARENT)]);

    let foreign = with_bytes(with(incoming("x"), &[("tenant", "acme")]), "msmq-extension", b"\x30\x82".as_slice());
    assert_eq!(trip.back(foreign).await.properties.extension, b"\x30\x82".as_slice());
}

#[tokio::test]
async fn a_copy_takes_intent_and_response_queue_from_its_current_headers() {
    let mut trip = RoundTrip::start(NSERVICEBUS).await;
    let (_, published) = trip.there(command).await;
    let reply =
        with(republished(&published), &[("NServiceBus.MessageIntent", "Reply"), (REPLY_TO, "billing@10.1.2.3")]);
    let copy = trip.back(reply.clone()).await;
    assert_eq!(copy.properties.app_specific, 5);
    assert_eq!(copy.response_queue().unwrap().to_string(), r"DIRECT=TCP:10.1.2.3\private$\billing");
    assert_eq!(trip.back(with(reply, &[("msmq-app-specific", "42")])).await.properties.app_specific, 42);
}

#[tokio::test]
async fn packing_changes_nothing_that_a_signature_may_cover() {
    let back = format!("{}\ntranslate_addresses = true\n{TRANSPARENT}", NSERVICEBUS[1]);
    let mut trip = RoundTrip::start([NSERVICEBUS[0], &back]).await;
    for (version, is_covered) in [("1.0", false), ("2.0", false), ("3.0", true), ("unknown", true)] {
        let (sent, published) = trip.there(command).await;
        let changes = [
            ("NServiceBus.MessageIntent", "Reply"),
            (REPLY_TO, "sales"),
            ("msmq-hash-alg", "32772"),
            ("msmq-signature-version", version),
            // A 2.0 signature for another queue would fail.
            ("msmq-destination", r"DIRECT=OS:win01\private$\shop"),
        ];
        let back =
            trip.back(with_bytes(with(republished(&published), &changes), "msmq-signature", vec![0x51; 128])).await;
        assert_eq!(back.properties.extension == sent.properties.extension, is_covered, "{version}");
        assert_eq!(
            (back.id(), back.response_queue(), back.properties.app_specific),
            (sent.id(), sent.response_queue(), 1)
        );
    }
}

#[tokio::test]
async fn the_content_type_is_the_frameworks_unless_the_route_decides() {
    let long = "a".repeat(256);
    for (to, stated, expected) in [
        ("", "text/xml", "text/xml"),
        ("", &long, "application/octet-stream"),
        ("", "text/xml\r\n", "application/octet-stream"),
        ("content_type = 'application/xml'", "text/xml", "application/xml"),
        ("body = 'json'", "text/xml", "application/json"),
    ] {
        let mut trip = RoundTrip::start([&format!("unpack = 'auto'\n{to}"), ""]).await;
        let (_, published) = trip
            .there(|message| {
                message.properties.extension = extension(NServiceBus, &[("NServiceBus.ContentType", stated)]);
                message.properties.set_body("<Order><Id>7</Id></Order>".into(), 0);
            })
            .await;
        assert_eq!(published.content_type, expected, "{to}");
    }
}

#[tokio::test]
async fn traceparent_maps_to_and_from_the_header_of_rebus() {
    const OWN: &str = "rbs-ot-tracestate";
    let mut trip = RoundTrip::start(["unpack = 'rebus'", "pack = 'rebus'"]).await;
    let traced =
        |id| move |it: &mut UserMessage| it.properties.extension = extension(Rebus, &[("rbs2-msg-id", "1"), (OWN, id)]);
    assert_eq!(text(&trip.there(traced("|a000b421-5d183ab6.1.")).await.1, "traceparent"), None);
    let (sent, published) = trip.there(traced(TRACEPARENT)).await;
    assert_eq!(text(&published, "traceparent"), Some(TRACEPARENT));
    assert_eq!(trip.back(republished(&published)).await.properties.extension, sent.properties.extension);
    let child = TRACEPARENT.replace("b7ad", "0000");
    for message in [republished(&published), incoming("x")] {
        let back = trip.back(with(message, &[("traceparent", &child)])).await;
        assert_eq!(packed(Rebus, &back).get(OWN), Some(child.as_str()));
    }
}

#[tokio::test]
async fn the_trace_context_of_carried_headers_returns_to_the_broker() {
    let mut trip = RoundTrip::start(["unpack = 'auto'", "carry_headers = true"]).await;
    let context = [("traceparent", TRACEPARENT), ("tracestate", "a=1"), ("baggage", "b=2")];
    let carried =
        trip.back(with(with(incoming("x"), &context), &[("tenant", "acme"), ("msmq-extension", BINARY)])).await;
    let (_, published) = trip.there(|message| message.properties.extension = carried.properties.extension).await;
    assert_eq!(context.map(|(name, _)| text(&published, name)), context.map(|(_, value)| Some(value)));
    assert_eq!(text(&published, "tenant"), None);
}
