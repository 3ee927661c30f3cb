//! Translation of `NServiceBus` and Rebus headers between the MSMQ extension field and AMQP headers.

mod addresses;
mod example;
mod masstransit;
mod nservicebus;
mod rebus;

use bytes::Bytes;
use lapin::BasicProperties;
use lapin::types::{AMQPValue, FieldTable, LongString};
use mqbridge::internals::bridge::translate::frameworks::{OMITTED, UNPARSED, read};
use mqbridge::internals::config::Framework;
use msmq::wire::{Guid, MessageId, SecurityHeader, SecurityItem, UserMessage};
use testkit::SharedBroker;

use crate::harness::blocking_machine::BlockingMachine;
use crate::harness::broker::{Publisher, ReceivedDelivery, unique};
use crate::harness::process::{RETURNING, return_route, route};
use crate::harness::sender::{deliver, message, runtime};
use crate::harness::setup::Setup;

const REQUEST: &str = "6ab1a4bd-3d3c-4d3c-9b1a-ac1600d7c2bd";

fn list(items: &[(&str, &str)]) -> String {
    let items = items
        .iter()
        .map(|(key, value)| format!("  <HeaderInfo><Key>{key}</Key><Value>{value}</Value></HeaderInfo>\r\n"))
        .collect::<Vec<_>>()
        .concat();
    format!(
        "<?xml version=\"1.0\"?>\r\n<ArrayOfHeaderInfo xmlns:xsi=\"http://www.w3.org/2001/XMLSchema-instance\" \
         xmlns:xsd=\"http://www.w3.org/2001/XMLSchema\">\r\n{items}</ArrayOfHeaderInfo>"
    )
}

/// Returns the extension of a typical order, including the bytes that some versions put around the header list.
fn order() -> Vec<u8> {
    let list = list(&[
        ("NServiceBus.MessageId", REQUEST),
        ("NServiceBus.CorrelationId", REQUEST),
        ("NServiceBus.EnclosedMessageTypes", "Shop.PlaceOrder, Shop"),
        ("NServiceBus.ReplyToAddress", "sales@WIN01"),
        ("Tenant", "A &amp; B &#x19;"),
        ("CorrId", &format!("{REQUEST}\\0")),
    ]);
    [b"\xEF\xBB\xBF", list.as_bytes(), b"\0\0>\xFF old bytes"].concat()
}

fn with_extension(queue: &str, ordinal: u32, extension: impl Into<Bytes>) -> UserMessage {
    let mut message = message(queue, ordinal);
    message.properties.extension = extension.into();
    message
}

fn ordered(queue: &str, ordinal: u32) -> UserMessage {
    let mut message = with_extension(queue, ordinal, order());
    message.properties.correlation_id = MessageId { source: REQUEST.parse().unwrap(), ordinal: 0 }.to_wire();
    message.properties.app_specific = 1;
    message
}

/// Marks the message as encrypted for another recipient. Its extension is still plaintext.
fn encrypted(mut message: UserMessage) -> UserMessage {
    let encryption_key = SecurityItem::new(vec![0xE1; 140].into());
    let flags = SecurityHeader::ENCRYPTED | SecurityHeader::DATA_PRESENT;
    message.security = Some(SecurityHeader { flags, encryption_key, ..SecurityHeader::default() });
    message.properties.privacy_level = 5;
    message.properties.encryption_algorithm = 0x6610;
    message.properties.body = vec![0xC1; 64].into();
    message
}

fn bytes_of(message: &ReceivedDelivery, name: &str) -> Option<Vec<u8>> {
    match message.header(name)? {
        AMQPValue::ByteArray(bytes) => Some(bytes.as_slice().to_vec()),
        other => panic!("{name}: {other:?}"),
    }
}

fn names(message: &ReceivedDelivery) -> Vec<String> {
    let headers = message.0.properties.headers().as_ref().unwrap();
    let foreign = headers.inner().keys().map(ToString::to_string).filter(|name| !name.starts_with("msmq-"));
    let mut names: Vec<_> = foreign.collect();
    names.sort();
    names
}

fn take(uri: &str, queue: &str, count: usize) -> Vec<ReceivedDelivery> {
    let mut taken = runtime().block_on(async { Publisher::connect(uri).await.take(queue, count).await });
    taken.sort_by_key(ReceivedDelivery::ordinal);
    taken
}

#[test]
fn extension_headers_are_unpacked_and_invalid_ones_do_not_block_a_message() {
    let uri = SharedBroker::uri().unwrap();
    let (queue, bystander) = (unique("unpacked"), unique("bystander"));
    runtime().block_on(async {
        let publisher = Publisher::connect(&uri).await;
        publisher.declare(&queue, None).await;
        publisher.declare(&bystander, None).await;
    });
    let to = |unpack: &str| format!("unpack = \"{unpack}\"");
    let sealed = format!("{}[security]\nmode = \"transparent\"\n", route("sealed", "", &queue, "", &to("auto")));
    let routes = [
        ("nsb", route("nsb", "", &queue, "", "unpack = 'nservicebus'\nextension_policy = 'omit'")),
        ("rebus", route("rebus", "", &queue, "", &to("rebus"))),
        ("auto", route("auto", "", &queue, "", &to("auto"))),
        ("sealed", sealed),
    ];
    let setup = Setup::with_broker(&uri, "", &routes.each_ref().map(|(name, route)| (*name, route.as_str())));
    let bridge = setup.spawn();
    let json = br#"{"rbs2-msg-id":"9d4f","rbs2-content-type":"application/json","rbs2-sent":17}"#;
    let padded = [json.as_slice(), &[0; 30]].concat();
    let orders = list(&[
        ("CC", &bystander),
        ("BCC", &bystander),
        ("x-death", "never"),
        ("msmq-label", "another"),
        ("", "nameless"),
        (&"k".repeat(256), "long"),
        ("NServiceBus.ExceptionInfo.StackTrace", &"at ".repeat(25_000)),
        ("NServiceBus.EnclosedMessageTypes", "Shop.PlaceOrder"),
    ]);
    let full = format!("{{\"rbs2-msg-id\":\"1\",\"rbs2-note\":\"{}\"}}", "x".repeat((64 << 10) - 40));
    let messages = [
        ordered("nsb", 1),
        with_extension("nsb", 2, "<?xml version=\"1.0\"?><Arr"),
        with_extension("nsb", 3, ""),
        with_extension("rebus", 4, padded.clone()),
        with_extension("rebus", 5, &b"{\"rbs2-msg-id\":\"9d"[..]),
        with_extension("auto", 6, &b"\x30\x82\0\xFF"[..]),
        with_extension("auto", 7, padded),
        ordered("auto", 8),
        encrypted(ordered("sealed", 9)),
        with_extension("nsb", 10, orders.clone()),
        with_extension("rebus", 11, full),
    ];
    deliver(bridge.address, &messages);
    let arrived = take(&uri, &queue, messages.len());

    for (sent, arrived) in messages.iter().zip(&arrived) {
        let extension = sent.properties.extension.to_vec();
        let expected = (!extension.is_empty() && extension.len() <= 64 << 10).then_some(extension);
        assert_eq!(bytes_of(arrived, "msmq-extension"), expected, "byte for byte, whatever it is: {}", arrived.id());
    }
    for ordered in [&arrived[0], &arrived[7], &arrived[8]] {
        for (name, value) in [
            ("NServiceBus.MessageId", REQUEST),
            ("NServiceBus.EnclosedMessageTypes", "Shop.PlaceOrder, Shop"),
            ("NServiceBus.ReplyToAddress", "sales@WIN01"),
            ("NServiceBus.MessageIntent", "Send"),
            ("Tenant", "A & B \u{19}"),
            ("CorrId", r"6ab1a4bd-3d3c-4d3c-9b1a-ac1600d7c2bd\0"),
        ] {
            assert_eq!(ordered.text(name).as_deref(), Some(value), "{name}");
        }
        // The property and spelling that the framework's RabbitMQ transport expects.
        assert_eq!(ordered.0.properties.correlation_id().as_ref().unwrap().as_str(), REQUEST);
        assert_eq!(ordered.header(UNPARSED), None);
    }
    assert_eq!(arrived[8].flag("msmq-encrypted"), Some(true));
    for (unparsed, why) in [
        (&arrived[1], "nservicebus: the header list is truncated"),
        (&arrived[4], "rebus: the header list is truncated"),
    ] {
        assert_eq!(unparsed.text(UNPARSED).as_deref(), Some(why));
        assert!(names(unparsed).is_empty());
        let line = bridge.wait_for(|line| line["event"] == "headers_unparsed" && line["message_id"] == unparsed.id());
        assert_eq!(line["reason"], why);
    }
    for bare in [&arrived[2], &arrived[5]] {
        assert!(names(bare).is_empty() && bare.header(UNPARSED).is_none(), "{:?}", names(bare));
    }
    for rebus in [&arrived[3], &arrived[6]] {
        assert_eq!(names(rebus), ["rbs2-content-type", "rbs2-msg-id", "rbs2-sent"]);
        assert_eq!(rebus.text("rbs2-sent").as_deref(), Some("17"));
    }
    let guarded = &arrived[9];
    assert_eq!(names(guarded), ["NServiceBus.EnclosedMessageTypes"]);
    assert_eq!(
        (guarded.number(OMITTED), guarded.number("msmq-extension-omitted")),
        (Some(7), Some(i64::try_from(orders.len()).unwrap()))
    );
    assert_eq!(guarded.text("msmq-label"), messages[9].properties.label.as_ref().map(ToString::to_string));
    // The header alone would fit, but with the extension it exceeds RabbitMQ's frame size.
    assert_eq!((names(&arrived[10]), arrived[10].number(OMITTED)), (vec!["rbs2-msg-id".to_owned()], Some(1)));
    let depth = runtime().block_on(async { Publisher::connect(&uri).await.depth(&bystander).await });
    assert_eq!(depth, 0, "no header of a sender is an order to RabbitMQ");
    assert!(bridge.stop().success());
}

fn header(value: &str) -> AMQPValue {
    AMQPValue::LongString(LongString::from(value))
}

#[test]
fn headers_go_back_into_the_extension_in_the_form_of_their_framework() {
    let uri = SharedBroker::uri().unwrap();
    let (there, nsb, rebus) = (unique("there"), unique("nsb"), unique("rebus"));
    runtime().block_on(async {
        let publisher = Publisher::connect(&uri).await;
        for queue in [&there, &nsb, &rebus] {
            publisher.declare(queue, None).await;
        }
    });
    let routes = [
        ("there", route("orders", "", &there, "", "unpack = \"nservicebus\"")),
        ("nsb", return_route(&nsb, r"DIRECT=OS:win01\private$\sales", "", "pack = \"nservicebus\"")),
        ("rebus", return_route(&rebus, r"DIRECT=OS:win01\private$\sales", "", "pack = \"rebus\"")),
    ];
    let setup = Setup::with_broker(&uri, RETURNING, &routes.each_ref().map(|(name, route)| (*name, route.as_str())));
    let machine = BlockingMachine::known_to(&setup, "win01");
    let bridge = setup.spawn();
    let mut plain = message("orders", 2);
    plain.properties.extension = Bytes::new();
    let sent = [ordered("orders", 1), plain];
    deliver(bridge.address, &sent);
    let taken = take(&uri, &there, 2);

    let mut native = FieldTable::default();
    for (name, value) in [("NServiceBus.MessageIntent", header("Reply")), ("retries", AMQPValue::LongInt(3))] {
        native.insert(name.into(), value);
    }
    native.insert("x-death".into(), AMQPValue::FieldArray(Vec::new().into()));
    native.insert("note".into(), header("<a&b>\u{1}"));
    let native = BasicProperties::default()
        .with_message_id("abc".into())
        .with_correlation_id(REQUEST.into())
        .with_content_type("application/json".into())
        .with_type("Shop.OrderPlaced".into())
        .with_headers(native);
    runtime().block_on(async {
        let publisher = Publisher::connect(&uri).await;
        for message in &taken {
            publisher.publish(&nsb, message.0.properties.clone(), message.body()).await;
        }
        // A consumer that changes a header must remove the original extension header.
        let mut headers = taken[0].0.properties.headers().clone().unwrap();
        headers.insert("Tenant".into(), header("C"));
        let headers: FieldTable = {
            let kept = headers.inner().iter().filter(|(name, _)| name.as_str() != "msmq-extension");
            kept.map(|(name, value)| (name.clone(), value.clone())).collect::<std::collections::BTreeMap<_, _>>().into()
        };
        publisher.publish(&nsb, taken[0].0.properties.clone().with_headers(headers), b"changed").await;
        publisher.publish(&nsb, native.clone(), b"native").await;
        publisher.publish(&rebus, native.clone(), b"native").await;
    });
    let arrived = machine.wait_for(5);
    let with_body = |body: &'static [u8]| arrived.iter().filter(move |message| *message.properties.body == *body);

    for sent in &sent {
        let back = arrived.iter().find(|back| back.id() == sent.id() && *back.properties.body == *sent.properties.body);
        let (sent, back) = (&sent.properties, &back.unwrap().properties);
        assert_eq!(back.extension, sent.extension, "as it went, byte for byte");
        assert_eq!((back.correlation_id, back.app_specific), (sent.correlation_id, sent.app_specific));
    }
    let changed = with_body(b"changed").next().unwrap();
    let headers = read(Framework::NServiceBus, &changed.properties.extension).unwrap();
    assert_eq!((headers.get("Tenant"), headers.get("NServiceBus.MessageId")), (Some("C"), Some(REQUEST)));
    assert_ne!(changed.id(), sent[0].id(), "Windows would drop it as a repeat");

    for (framework, keys) in [
        (
            Framework::NServiceBus,
            [
                ("NServiceBus.MessageId", "abc"),
                ("NServiceBus.CorrelationId", REQUEST),
                ("NServiceBus.ContentType", "application/json"),
                ("NServiceBus.EnclosedMessageTypes", "Shop.OrderPlaced"),
            ],
        ),
        (
            Framework::Rebus,
            [
                ("rbs2-msg-id", "abc"),
                ("rbs2-corr-id", REQUEST),
                ("rbs2-content-type", "application/json"),
                ("rbs2-msg-type", "Shop.OrderPlaced"),
            ],
        ),
    ] {
        let is_xml = framework == Framework::NServiceBus;
        let own =
            with_body(b"native").find(|message| message.properties.extension.starts_with(b"<") == is_xml).unwrap();
        let headers = read(framework, &own.properties.extension).unwrap();
        for (key, value) in keys.into_iter().chain([("retries", "3"), ("note", "<a&b>\u{1}")]) {
            assert_eq!(headers.get(key), Some(value), "{key}");
        }
        assert_eq!(headers.get("x-death"), None);
        let correlation = MessageId { source: REQUEST.parse::<Guid>().unwrap(), ordinal: 0 };
        assert_eq!(own.properties.correlation_id, correlation.to_wire());
        let (corr_id, app_specific) = if is_xml { (Some(correlation.to_string()), 5) } else { (None, 0) };
        assert_eq!(headers.get("CorrId").map(str::to_owned), corr_id);
        assert_eq!(own.properties.app_specific, app_specific);
    }
    assert!(bridge.stop().success());
}
