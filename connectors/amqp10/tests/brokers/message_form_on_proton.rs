//! The form of messages for each kind of broker, as Qpid Proton decodes it, and the reading of other clients' forms.

use bytes::Bytes;
use connector_amqp10::{Amqp10Connector, BrokerKind, Settings};
use connector_api::conformance::numbered;
use connector_api::{Body, DeliveryError, GROUP_ID, Headers, IncomingMessage, Message, Value};
use serde_json::{Value as Json, json};
use test_support::hex;
use testkit::{BrokerProfile, ProtonBroker};

use crate::client::{assert_says, at, config, deliver, inlet, receive};

const NOW: i64 = 1_800_000_000_000;
const ID_TYPE: &str = "x-opt-mqbridge-id-type";

/// A connector with a stopped clock, and a broker with the queue `q`.
struct Rig {
    broker: ProtonBroker,
    connector: Amqp10Connector,
}

impl Rig {
    fn new(profile: BrokerProfile, kind: BrokerKind, is_for_jms: bool) -> Self {
        let broker = ProtonBroker::with_profile(profile).unwrap();
        broker.order(&json!({ "queue": "q" })).unwrap();
        let settings = Settings {
            dialect: Some(kind),
            jms_property_names: is_for_jms,
            jms_text_messages: is_for_jms,
            ..Settings::new("bus", config(&broker.uri()), || NOW)
        };
        Self { broker, connector: Amqp10Connector::new(settings).unwrap() }
    }

    fn service_bus() -> Self {
        Self::new(BrokerProfile::ServiceBus, BrokerKind::ServiceBus, false)
    }

    fn generic(is_for_jms: bool) -> Self {
        Self::new(BrokerProfile::Generic, BrokerKind::Standard, is_for_jms)
    }

    async fn try_send(&self, message: Message) -> Result<(), DeliveryError> {
        deliver(&self.connector, vec![message]).await.remove(0)
    }

    /// Returns the message as the broker decoded it.
    async fn send(&self, message: &Message) -> Json {
        self.try_send(message.clone()).await.unwrap();
        self.broker.accepted().unwrap().pop().unwrap()
    }

    async fn receive(&self) -> IncomingMessage {
        let mut inlet = inlet(&self.connector, "q").await;
        let delivery = receive(&mut *inlet).await;
        delivery.receipt.accept();
        inlet.close().await;
        delivery.message
    }

    /// Receives a message that another client has encoded.
    async fn read(&self, sections: &[Vec<u8>]) -> IncomingMessage {
        let encoded = hex::encode(&sections.concat());
        self.broker.order(&json!({ "queue": "q", "put": [encoded] })).unwrap();
        self.receive().await
    }
}

fn with(headers: impl IntoIterator<Item = (&'static str, Value)>) -> Message {
    Message { headers: table(headers), ..numbered(&at("q"), 0) }
}

fn table(entries: impl IntoIterator<Item = (&'static str, Value)>) -> Headers {
    entries.into_iter().map(|(name, value)| (name.into(), value)).collect()
}

fn text(text: &str) -> Value {
    Value::Text(text.to_owned())
}

fn bytes(bytes: &[u8]) -> Value {
    Value::Bytes(Bytes::copy_from_slice(bytes))
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn variable(code: u8, data: &[u8]) -> Vec<u8> {
    [&[code, data.len() as u8], data].concat()
}

fn string(text: &str) -> Vec<u8> {
    variable(0xA1, text.as_bytes())
}

fn section(descriptor: u8, code: u8, values: &[Vec<u8>]) -> Vec<u8> {
    let (content, count) = (values.concat(), values.len() as u32);
    [&[0, 0x53, descriptor, code][..], &(content.len() as u32 + 4).to_be_bytes(), &count.to_be_bytes(), &content]
        .concat()
}

/// Encodes the properties section from its fields' positions and values.
fn properties(fields: &[(usize, Vec<u8>)]) -> Vec<u8> {
    let field = |at| fields.iter().find(|field| field.0 == at).map_or(vec![0x40], |field| field.1.clone());
    section(0x73, 0xD0, &(0..11).map(field).collect::<Vec<_>>())
}

fn text_properties(entries: &[(&str, &str)]) -> Vec<u8> {
    section(0x74, 0xD1, &entries.iter().flat_map(|(name, value)| [string(name), string(value)]).collect::<Vec<_>>())
}

fn string_body(text: &str) -> Vec<u8> {
    [&b"\0\x53\x77"[..], &string(text)].concat()
}

fn every_type() -> Message {
    with([
        ("msmq-label", text("AQID")),
        ("msmq-extension", bytes(b"\x01\x02\xFF")),
        ("raw.bytes", bytes(b"\x01\x02\x03")),
        ("time", Value::Timestamp(1)),
        ("none", Value::Null),
        ("msmq-transaction", Value::Table(table([("index", Value::Int(7))]))),
        ("price", Value::Decimal { scale: 2, unscaled: 1250 }),
        ("list", Value::List(vec![Value::Bool(true)])),
    ])
}

fn sorted(headers: &Headers) -> Vec<(&str, &Value)> {
    let mut entries: Vec<_> = headers.iter().collect();
    entries.sort_by_key(|entry| entry.0);
    entries
}

#[tokio::test]
async fn service_bus_gets_base64_for_the_types_that_it_lacks() {
    let (rig, message) = (Rig::service_bus(), every_type());
    let sent = rig.send(&message).await;
    let expected = json!({
        "msmq-label": "AQID", "msmq-extension": "AQL/", "raw.bytes": "mqbridge:binary:AQID", "time": 1000, "none": null,
        "msmq-transaction-index": 7, "price": "mqbridge:amqp:hDGAAAAAAATi", "list": "mqbridge:amqp:0AAAAAUAAAABQQ==",
    });
    assert_eq!((&sent["properties"], &sent["annotations"]), (&expected, &Json::Null));
    assert_eq!(sorted(&rig.receive().await.headers), sorted(&message.headers));
}

#[tokio::test]
async fn an_application_on_service_bus_writes_base64_itself() {
    let unchanged = [
        ("other", "AQL/"),
        ("msmq-signature", "<not Base64>"),
        ("cut", "mqbridge:binary:AQL"),
        ("short", "mqbridge:amqp:0AAA"),
        ("long", "mqbridge:amqp:QUE="),
    ];
    let entries = [&[("msmq-extension", "AQL/")][..], &unchanged].concat();
    let received = Rig::service_bus().read(&[text_properties(&entries), string_body("")]).await;
    let expected = unchanged.map(|(name, value)| (name, text(value)));
    assert_eq!(received.headers, table([("msmq-extension", bytes(b"\x01\x02\xFF"))].into_iter().chain(expected)));
    let elsewhere = Rig::generic(false).read(&[text_properties(&entries), string_body("")]).await;
    assert_eq!(elsewhere.headers.get("msmq-extension"), Some(&text("AQL/")));
}

#[tokio::test]
async fn a_message_from_service_bus_is_durable_and_unlimited_unless_it_says_otherwise() {
    let rig = Rig::service_bus();
    let plain = rig.read(&[string_body("")]).await;
    assert_eq!((plain.durable, plain.priority, plain.expiration), (true, None, None));
    rig.send(&Message { durable: false, priority: 6, ..with([]) }).await;
    let express = rig.receive().await;
    assert_eq!((express.durable, express.priority), (false, Some(6)));
    assert!(!Rig::generic(false).read(&[string_body("")]).await.durable);
}

#[tokio::test]
async fn the_limits_of_service_bus_are_checked_before_sending() {
    let rig = Rig::service_bus();
    let extension = |size| with([("msmq-extension", bytes(&vec![0; size]))]);
    let property = |size| with([("trace", text(&"x".repeat(size)))]);
    let several = |size| with(["a", "b", "c"].map(|name| (name, text(&"x".repeat(size)))));
    let id = |size| Message { message_id: "ö".repeat(size), ..with([]) };
    let session = |size| with([(GROUP_ID, text(&"🐌".repeat(size)))]);
    for (fits, exceeds, words) in [
        (extension(24_573), extension(24_574), ["msmq-extension", "32768 bytes", "allows 32767", "to.extension_limit"]),
        (property(32_767), property(32_768), ["trace", "32768 bytes", "allows 32767", "smaller headers"]),
        (several(21_790), several(21_840), ["its properties", "bytes", "allows 65536", "to.extension_limit"]),
        (id(128), id(129), ["message-id", "129 characters", "allows 128", "shorter"]),
        (session(64), session(65), ["session id", "130 characters", "allows 128", "to.group_id"]),
    ] {
        let outcomes = deliver(&rig.connector, vec![exceeds, fits]).await;
        assert!(matches!(outcomes[..], [Err(DeliveryError::Refused(_)), Ok(())]), "{outcomes:?}");
        assert_says(&outcomes[0], &words);
    }
    assert_eq!(rig.try_send(Message { correlation_id: Some("c".repeat(255)), ..with([]) }).await, Ok(()));
}

#[tokio::test]
async fn jms_and_ibm_mq_get_identifiers_and_primitive_types_only() {
    for rig in [Rig::generic(true), Rig::new(BrokerProfile::IbmMq, BrokerKind::IbmMq, false)] {
        let sent = rig.send(&every_type()).await;
        let expected = json!({
            "msmq_label": "AQID", "msmq_extension": "AQL/", "raw_DOT_bytes": "mqbridge:binary:AQID", "none": null,
            "time": "mqbridge:amqp:gwAAAAAAAAPo", "msmq_transaction_index": 7, "price": "mqbridge:amqp:hDGAAAAAAATi",
            "list": "mqbridge:amqp:0AAAAAUAAAABQQ==",
        });
        assert_eq!((&sent["properties"], &sent["annotations"]), (&expected, &Json::Null));
        assert_eq!(sent["body_is_data"], false);
    }
    let entries = [("msmq_label", "paid"), ("NServiceBus_DOT_MessageId", "7"), ("order_id", "8"), ("msmq-class", "9")];
    let received = Rig::generic(true).read(&[text_properties(&entries), string_body("")]).await;
    let names: Vec<_> = received.headers.iter().map(|(name, _)| name).collect();
    assert_eq!(names, ["msmq-label", "NServiceBus.MessageId", "order_id", "msmq-class"]);
}

#[tokio::test]
async fn bytes_that_activemq_has_escaped_are_restored() {
    let rig = Rig::new(BrokerProfile::ActiveMq, BrokerKind::ActiveMq, false);
    let entries = [("msmq-signature", r"a\x00\x5c\xff"), ("msmq-extension", r"C:\x41"), ("other", r"\x00")];
    let received = rig.read(&[text_properties(&entries), string_body("")]).await;
    let expected =
        [("msmq-signature", bytes(b"a\0\\\xFF")), ("msmq-extension", text(r"C:\x41")), ("other", text(r"\x00"))];
    assert_eq!(received.headers, table(expected));
    let sent = rig.send(&every_type()).await;
    let types = ["msmq-extension", "time", "list"].map(|name| sent["property_types"][name].clone());
    assert_eq!((json!(types), &sent["annotations"]), (json!(["bytes", "str", "str"]), &Json::Null));
}

#[tokio::test]
async fn only_clear_unsigned_text_becomes_a_string() {
    const UTF16: &str = "text/plain; charset=utf-16le";
    const UNTYPED: &str = "application/octet-stream";
    let rig = Rig::generic(true);
    let clear = |content_type: &str, body_type, body: &[u8]| Message {
        content_type: content_type.to_owned(),
        body: Body::Clear(Bytes::copy_from_slice(body)),
        ..with([("msmq-body-type", Value::Int(body_type))])
    };
    let wide = clear(UTF16, 8, &utf16("Zoë 🐌"));
    let ciphertext = wide.body.bytes().clone();
    let sealed = Body::Sealed { ciphertext, encrypted_key: Bytes::new(), algorithm: 0x6610, provider: None };
    for (message, expected) in [
        (wide.clone(), "str"),
        (clear("text/plain", 30, b"plain\0"), "str"),
        (clear("text/plain; charset=windows-1252", 30, b"Zo\xEB"), "str"),
        (clear("application/soap+xml", 0, b""), "str"),
        (clear(UNTYPED, 0, "<?xml version=\"1.0\"?>\r\n<string>Zoë</string>".as_bytes()), "str"),
        (clear(UNTYPED, 0, b"\x01\x02"), "data"),
        (clear(UNTYPED, 0x1011, b"bytes"), "data"),
        (clear("application/jose", 0, b"a.b.c.d.e"), "data"),
        (clear("text/plain", 30, b"Zo\xEB"), "bytes"),
        (clear("application/xml", 8, &utf16("<a/>")), "bytes"),
        (clear(UTF16, 8, b"\0\xD8"), "bytes"),
        (Message { body: sealed, ..wide.clone() }, "bytes"),
        (Message { headers: table([("msmq-signature", bytes(b"s"))]), ..wide }, "bytes"),
    ] {
        let sent = rig.send(&message).await;
        let form = if sent["body_is_data"] == true { "data" } else { sent["body_type"].as_str().unwrap() };
        assert_eq!(form, expected, "{message:?}");
        let received = rig.receive().await;
        assert_eq!((&received.body, received.content_type), (message.body.bytes(), Some(message.content_type)));
    }
}

#[tokio::test]
async fn text_that_jms_could_not_decode_is_marked_as_bytes() {
    let sealed =
        Body::Sealed { ciphertext: "ab".into(), encrypted_key: Bytes::new(), algorithm: 0x6610, provider: None };
    let marked = json!({ "x-opt-jms-msg-type": 3 });
    for (profile, kind) in
        [(BrokerProfile::Artemis, BrokerKind::Artemis), (BrokerProfile::ActiveMq, BrokerKind::ActiveMq)]
    {
        let rig = Rig::new(profile, kind, false);
        for (body, annotations) in [
            (Body::Clear("Zoë".into()), &Json::Null),
            (Body::Clear(Bytes::from_static(b"Zo\xEB")), &marked),
            (sealed.clone(), &marked),
        ] {
            let sent = rig.send(&Message { body, ..with([]) }).await;
            assert_eq!((&sent["annotations"], &sent["body_is_data"]), (annotations, &json!(true)));
        }
    }
}

#[tokio::test]
async fn a_string_body_agrees_with_its_declared_charset() {
    let rig = Rig::generic(true);
    let untyped = rig.read(&[string_body("Zoë")]).await;
    assert_eq!((untyped.body, untyped.content_encoding.as_deref()), ("Zoë".into(), Some("utf-8")));
    for (declared, text, body, content_type) in [
        ("text/plain; charset=utf-16le", "Zoë", utf16("Zoë"), "text/plain; charset=utf-16le"),
        ("text/xml; charset=iso-8859-1", "Zoë", b"Zo\xEB".to_vec(), "text/xml; charset=iso-8859-1"),
        ("text/xml; charset=iso-8859-1", "世界", "世界".into(), "text/xml; charset=utf-8"),
    ] {
        let received = rig.read(&[properties(&[(6, variable(0xA3, declared.as_bytes()))]), string_body(text)]).await;
        assert_eq!((received.body, received.content_type.as_deref()), (body.into(), Some(content_type)));
    }
}

#[tokio::test]
async fn a_stale_ttl_gives_way_and_a_long_limit_is_the_largest_ttl() {
    let rig = Rig::generic(false);
    let header = section(0x70, 0xD0, &[vec![0x41], vec![0x40], [&[0x70][..], &20_000_u32.to_be_bytes()].concat()]);
    let expiry = properties(&[(8, [&[0x83][..], &(NOW + 10_000).to_be_bytes()].concat())]);
    assert_eq!(rig.read(&[header, expiry, string_body("")]).await.expiration, Some(10_000));
    let sent = rig.send(&Message { expiration: Some(1 << 33), ..with([]) }).await;
    assert_eq!((&sent["ttl"], &sent["expiry_time"]), (&json!(4_294_967.295), &json!(1_808_589_934.592)));
    assert_eq!(rig.receive().await.expiration, Some(1 << 33));
}

#[tokio::test]
async fn the_id_of_a_request_can_be_sent_with_its_type() {
    let (rig, ibm_mq) = (Rig::generic(false), Rig::new(BrokerProfile::IbmMq, BrokerKind::IbmMq, false));
    let uuid = "11111111-1111-1111-1111-111111111111";
    for (id, typed, on_ibm_mq) in [
        ([&[0x98][..], &[0x11; 16]].concat(), json!(format!("UUID('{uuid}')")), json!(format!("urn:uuid:{uuid}"))),
        (vec![0x53, 7], json!(7), json!("7")),
        (variable(0xA0, b"\0a"), json!(r"b'\x00a'"), json!(r"b'\x00a'")),
        (string("7"), json!("7"), json!("7")),
    ] {
        // The correlation id takes precedence over the message id.
        for ids in [vec![(0, id.clone())], vec![(0, vec![0x44]), (5, id.clone())]] {
            assert!(rig.read(&[properties(&ids), string_body("")]).await.headers.is_empty());
            let request = rig.read(&[properties(&[ids, vec![(4, string("r"))]].concat()), string_body("")]).await;
            let correlation_id = request.correlation_id.or(request.message_id);
            let reply =
                Message { correlation_id, ..with(request.headers.get(ID_TYPE).map(|name| (ID_TYPE, name.clone()))) };
            let sent = rig.send(&reply).await;
            assert_eq!((&sent["correlation_id"], &sent["properties"]), (&typed, &Json::Null));
            rig.receive().await;
            assert_eq!(ibm_mq.send(&reply).await["correlation_id"], on_ibm_mq);
        }
    }
}
