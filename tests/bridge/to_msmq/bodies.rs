//! The route settings for bodies, in both directions. The formats themselves are tested in `msmq-bodies`.

use connector_api::{IncomingMessage, Message, Value};
use msmq::wire::UserMessage;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use test_support::body_encoders::utf16;
use test_support::machine::FakeQueueManager;
use test_support::wait::rejections;
use test_support::{seeds, thread_log};

use super::acknowledgments::send_as;
use super::{bridge_to_online_machine, until};
use crate::harness::bridge::{arrived, message};
use crate::harness::sender::source;
use crate::harness::setup::{self, Builder, Setup, incoming, inward};

const BYTES: u32 = 0x1011;

fn published(body: &[u8], content_type: &str, encoding: Option<&str>) -> IncomingMessage {
    let (content_type, content_encoding) = (Some(content_type.to_owned()), encoding.map(str::to_owned));
    IncomingMessage { body: body.to_vec().into(), content_type, content_encoding, ..incoming("") }
}

/// Returns what a machine receives through a route with the keys `to`.
pub(super) async fn sent(to: &str, deliveries: Vec<IncomingMessage>) -> Vec<UserMessage> {
    let (machine, setup, bridge) = bridge_to_online_machine("win01", "", to).await;
    let count = deliveries.len();
    for delivery in deliveries {
        setup.system.put("out", delivery);
    }
    let messages = machine.wait_for(count).await;
    bridge.crash().await;
    messages
}

async fn assert_sent(to: &str, cases: Vec<(IncomingMessage, &[u8], u32)>) {
    let messages = sent(to, cases.iter().map(|(delivery, ..)| delivery.clone()).collect()).await;
    for (message, (delivery, body, body_type)) in messages.iter().zip(cases) {
        assert_eq!(
            (&message.properties.body[..], message.properties.body_type),
            (body, body_type),
            "{to}: {delivery:?}"
        );
    }
}

/// Asserts that a route with the keys `to` sends none of the deliveries, and names `cause` for each.
async fn assert_fail(to: &str, deliveries: Vec<IncomingMessage>, cause: &str) {
    thread_log::install();
    let (machine, setup, bridge) = bridge_to_online_machine("win01", "", to).await;
    for delivery in deliveries {
        setup.system.put("out", delivery.clone());
        until("it is settled", || setup.system.unsettled("out") == 0 && setup.system.waiting("out") == 0).await;
        assert_eq!(setup.system.refused("out").len(), 1, "{to}: {delivery:?}");
        let line = thread_log::take_lines("delivery_refused").concat();
        assert!(line.contains(cause), "{to}: {delivery:?}: {line}");
    }
    assert!(machine.inbox.messages().is_empty());
    bridge.crash().await;
}

fn from_windows(body: &[u8], body_type: u32, ordinal: u32) -> UserMessage {
    let mut message = message(source(), r"OS:bridge01\private$\in", ordinal);
    message.properties.set_body(body.to_vec().into(), body_type);
    message
}

async fn all_received(to: &str, messages: &[UserMessage]) -> Vec<Message> {
    let setup = Setup::new("", &[("in", inward("in", "x", "") + to)]);
    let bridge = setup.start().await;
    send_as(source(), bridge.address, messages).await;
    let received = arrived(&setup.system, messages.len()).await;
    bridge.crash().await;
    received
}

/// Returns what the broker receives through a route with the keys `to`.
pub(super) async fn received(to: &str, body: &[u8], body_type: u32) -> Message {
    all_received(to, &[from_windows(body, body_type, 1)]).await.remove(0)
}

/// Returns a message as a program publishes it again.
fn forwarded(message: Message) -> IncomingMessage {
    let Message { message_id, content_type, content_encoding, headers, body, .. } = message;
    let delivery = published(body.bytes(), &content_type, content_encoding.as_deref());
    IncomingMessage { message_id: Some(message_id), headers, ..delivery }
}

/// Returns the delivery that a route from MSMQ with the keys `to` leaves in the broker.
async fn converted(to: &str, body: &[u8], body_type: u32) -> IncomingMessage {
    forwarded(received(to, body, body_type).await)
}

/// Returns `own` as the reply of a service that copies the headers of its request.
fn reply_to(request: &IncomingMessage, own: IncomingMessage) -> IncomingMessage {
    IncomingMessage { correlation_id: request.message_id.clone(), headers: request.headers.clone(), ..own }
}

const CHEESE: &[u8] = "Käse".as_bytes();
const TEA: &[u8] = "Чай".as_bytes();
const ORDER: &[u8] = "<Order><Item>Käse</Item></Order>".as_bytes();

#[tokio::test]
async fn a_route_that_converts_nothing_keeps_the_bytes_and_gives_body_type_30_only_to_ascii() {
    let (json, price) = (r#"{"item":"Käse Чай"}"#.as_bytes(), "Käse 5 €".as_bytes());
    let (wide, wide_ascii) = (utf16("Käse"), utf16("tea"));
    let cases = [
        (json, "text/plain", Some("utf-8"), BYTES),
        (ORDER, "text/plain", Some("UTF-8"), BYTES),
        (price, "text/plain", None, BYTES),
        (b"K\xe4se", "text/plain", None, BYTES),
        (b"\xd7\xe0\xe9", "text/plain", Some("windows-1251"), BYTES),
        (b"\x1f\x8b", "text/plain", Some("gzip, UTF-8"), BYTES),
        (&wide_ascii, "text/plain", Some("utf-16"), BYTES),
        (b"tea", "text/plain", None, 30),
        (b"tea", "Text/Plain", Some("utf-8"), 30),
        (&wide, "text/plain", Some("utf-16le"), 8),
        (&wide, "text/plain; charset=utf-16le", None, 8),
        (json, "application/json", Some("utf-8"), 0),
        (CHEESE, "text/plain; charset=utf-8", None, 0),
    ];
    let cases = cases.map(|(body, kind, encoding, body_type)| (published(body, kind, encoding), body, body_type));
    for to in ["", "[security]\nmode = 'transparent'"] {
        assert_sent(to, cases.to_vec()).await;
    }
}

#[tokio::test]
async fn arbitrary_bytes_pass_routes_that_convert_nothing_in_both_directions() {
    const CONTENT_TYPES: [&str; 9] = [
        "text/plain",
        "text/plain; charset=utf-8",
        "text/plain; charset=utf-16le",
        "text/plain;charset=ISO-8859-1",
        "text/xml",
        "application/xml; charset=utf-16",
        "application/json",
        "application/data",
        "application/octet-stream",
    ];
    const ENCODINGS: [&str; 8] = ["utf-8", "UTF-8", "utf-16", "utf-16le", "windows-1251", "binary", "gzip", "utf-7"];
    let text = "(\u{feff}|<a>|\\{\"a\":\"|<\\?xml version='1.0' encoding='utf-16'\\?>)?[a-zäЧ€田😀 \r\n]{0,40}\0?";
    let body = prop_oneof![
        prop::collection::vec(any::<u8>(), 0..60),
        text.prop_map(String::into_bytes),
        text.prop_map(|text| utf16(&text)),
    ];
    let labels = (prop::option::of(select(&CONTENT_TYPES[..])), prop::option::of(select(&ENCODINGS[..])));
    let case = (body, labels, select(&[0, 8, 30, 31, 768, BYTES][..]));
    let mut runner = TestRunner::new(seeds::properties(4000));
    let cases: Vec<_> = (0..runner.config().cases).map(|_| case.new_tree(&mut runner).unwrap().current()).collect();

    let deliveries = cases.iter().map(|(body, (content_type, encoding), _)| IncomingMessage {
        content_type: content_type.map(str::to_owned),
        ..published(body, "", *encoding)
    });
    for (message, case @ (body, ..)) in sent("", deliveries.collect()).await.iter().zip(&cases) {
        assert_eq!(message.properties.body, body, "{case:?}");
        assert!(message.properties.body_type != 30 || body.is_ascii(), "{case:?}");
    }

    let messages: Vec<_> = cases.iter().zip(1..).map(|((body, _, kind), n)| from_windows(body, *kind, n)).collect();
    let received = all_received("", &messages).await;
    for (message, case @ (body, ..)) in received.iter().zip(&cases) {
        assert_eq!(message.body.bytes(), body, "{case:?}");
        assert!(message.content_type != "text/plain" || body.is_ascii() || message.content_encoding.is_some());
    }
    for (returned, original) in sent("", received.into_iter().map(forwarded).collect()).await.iter().zip(&messages) {
        let [returned, original] = [returned, original].map(|it| (&it.properties.body, it.properties.body_type));
        assert_eq!(returned, original);
    }
}

#[tokio::test]
async fn utf8_gets_the_encoding_of_the_body_type_that_a_key_or_the_header_names() {
    let (wide, name) = (utf16("Käse"), utf16("田中"));
    let request = converted("", &utf16("Tee"), 8).await;
    let with_all_properties = |body: &[u8]| reply_to(&request, published(body, "text/plain; charset=utf-16le", None));
    let long = "an answer with an even length: 34.";
    let [wide_long, wide_ok, wide_json, wide_barcode] = [long, "OK", "[12]", "01\x1d10A"].map(utf16);
    let ambiguous = converted("", &name, 8).await;
    let cases = vec![
        (reply_to(&request, published(CHEESE, "text/plain", None)), &wide[..], 8),
        (reply_to(&request, published(CHEESE, "application/json", Some("utf-8"))), &wide, 8),
        (reply_to(&request, IncomingMessage { content_type: None, ..incoming("OK") }), &wide_ok, 8),
        (with_all_properties(CHEESE), &wide, 8),
        (with_all_properties(long.as_bytes()), &wide_long, 8),
        (with_all_properties(&wide), &wide, 8),
        (reply_to(&request, published(&wide, "application/data", Some("binary"))), &wide, 8),
        (IncomingMessage { body: CHEESE.into(), ..request.clone() }, &wide, 8),
        // `XmlMessageFormatter` writes UTF-8, whatever body type a program sets.
        (converted("", ORDER, 8).await, ORDER, 8),
        (with_all_properties(b"[12]"), &wide_json, 8),
        (reply_to(&request, published(b"01\x1d10A", "text/plain", None)), &wide_barcode, 8),
        // These bytes are also valid UTF-8.
        (ambiguous.clone(), &name, 8),
        (reply_to(&ambiguous, published(&name, "text/plain; charset=utf-16le", None)), &name, 8),
        (reply_to(&ambiguous, IncomingMessage { content_type: None, ..ambiguous.clone() }), &name, 8),
    ];
    assert_sent("", cases).await;
    let short = [with_all_properties(b"OK"), IncomingMessage { body: "OK".into(), ..request.clone() }];
    assert_fail("", short.to_vec(), "it can be UTF-8 or UTF-16").await;
    assert_sent("body = 'activex-string'", short.map(|delivery| (delivery, &wide_ok[..], 8)).into()).await;
    assert_sent("body_policy = 'pass'", vec![(with_all_properties(&name), &name, 8)]).await;
    let cases = vec![
        (published(CHEESE, "text/plain", None), &wide[..], 8),
        (published(b"K\xe4se", "text/plain", Some("ISO-8859-1")), &wide, 8),
        (published(&name, "text/plain; charset=utf-16le", None), &name, 8),
        (published(&wide_ok, "application/data", None), &wide_ok, 8),
    ];
    assert_sent("body_type = 'bstr'", cases.clone()).await;
    assert_sent("body = 'activex-string'", cases).await;
    assert_fail("body_type = 'bstr'", vec![published(b"K\xe4se!", "text/plain", None)], "not valid UTF-8").await;
    assert_fail("body_type = 'bstr'", vec![published(b"\x1f\x8b", "text/plain", Some("gzip"))], "compressed").await;
}

#[tokio::test]
async fn text_beyond_ascii_becomes_8_bit_text_only_in_a_code_page_that_the_route_names() {
    let cases = vec![
        (published(b"tea", "text/plain", Some("utf-8")), &b"tea"[..], 30),
        (published(&utf16("tea"), "text/plain; charset=utf-16le", None), b"tea", 30),
        (published(b"K\xe4se", "text/plain", None), b"K\xe4se", 30),
    ];
    assert_sent("body_type = 'lpstr'", cases).await;
    let (bare, spring) = (published(CHEESE, "text/plain", None), published(CHEESE, "text/plain", Some("UTF-8")));
    assert_fail("body_type = 'lpstr'", vec![bare.clone(), spring.clone()], "to.code_page").await;
    let requests = [converted("", b"tea", 30).await, converted("body = 'text'", b"tea", 30).await];
    assert_fail("", requests.iter().map(|request| reply_to(request, bare.clone())).collect(), "to.code_page").await;
    assert_sent("code_page = 'utf-8'", vec![(spring.clone(), CHEESE, 30)]).await;
    let carried = sent("code_page = 1252\ncarry_headers = true", vec![spring]).await.remove(0).properties;
    assert_eq!(carried.body, &b"K\xe4se"[..]);
    let carried: serde_json::Value = serde_json::from_slice(&carried.extension).unwrap();
    assert_eq!(carried["content_encoding"], "windows-1252");
}

#[tokio::test]
async fn text_from_windows_has_its_charset_if_that_is_known_and_is_otherwise_bytes() {
    const LATIN: &[u8] = b"<?xml version='1.0' encoding='iso-8859-2'?><a>\xaf</a>";
    for (to, body, content_type, encoding) in [
        ("", &b"tea"[..], "text/plain", None),
        ("", b"K\xe4se", "application/octet-stream", None),
        ("", CHEESE, "application/octet-stream", None),
        ("", ORDER, "text/plain", Some("utf-8")),
        ("", LATIN, "text/plain; charset=iso-8859-2", Some("iso-8859-2")),
        ("code_page = 1252", b"K\xe4se", "text/plain; charset=windows-1252", Some("windows-1252")),
        ("code_page = 'utf-8'", CHEESE, "text/plain", Some("utf-8")),
        ("body = 'text'\ncode_page = 'utf-8'", CHEESE, "text/plain", Some("utf-8")),
        ("body = 'text'\nbody_policy = 'pass'", b"K\xe4se", "application/octet-stream", None),
    ] {
        let message = received(to, body, 30).await;
        assert_eq!(message.body.bytes(), body);
        assert_eq!((&*message.content_type, message.content_encoding.as_deref()), (content_type, encoding), "{to}");
    }
    assert_eq!(received("", ORDER, 8).await.content_type, "application/octet-stream");
}

#[tokio::test]
async fn the_code_page_applies_in_both_directions() {
    const NATIVE: &[u8] = b"\xd7\xe0\xe9";
    let cases = vec![
        (published(TEA, "text/plain", None), NATIVE, 30),
        (published(TEA, "text/plain; charset=utf-8", None), NATIVE, 30),
        (published(b"\xfe\xc1\xca", "text/plain", Some("koi8-r")), NATIVE, 30),
        (published(NATIVE, "text/plain", None), NATIVE, 30),
        (published(TEA, "application/json", None), TEA, 0),
    ];
    assert_sent("code_page = 1251", cases).await;
    // A service replies in UTF-8 with all properties of the request, whose content type may name the code page.
    for request in [NATIVE, b"tea"] {
        let reply = IncomingMessage { body: "Да".into(), ..converted("code_page = 1251", request, 30).await };
        assert_sent("code_page = 1251", vec![(reply.clone(), b"\xc4\xe0", 30)]).await;
        assert_fail("", vec![reply], "to.code_page").await;
    }
    assert_eq!(received("body = 'text'\ncode_page = 'windows-1251'", NATIVE, 30).await.body.bytes(), TEA);
}

#[tokio::test]
async fn a_character_that_the_code_page_lacks_is_never_replaced() {
    let cheese = || published(CHEESE, "text/plain", Some("utf-8"));
    assert_fail("code_page = 1251", vec![cheese()], "U+00E4").await;
    assert_sent("code_page = 1251\nbody_policy = 'pass'", vec![(cheese(), CHEESE, BYTES)]).await;
    assert!(thread_log::take_lines("body_unwritten")[0].contains("U+00E4"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_body_from_windows_that_does_not_fit_fails_and_is_replayed_by_the_corrected_route() {
    const FAILED: &str = r"private$\in;failed";
    const POLISH: &[u8] = b"\xaf\xf3\xb3\xe6";
    for (to, body, body_type, cause, corrected, expected) in [
        ("body = 'text'", POLISH, 30, "to.code_page", "body = 'text'\ncode_page = 1250", "Żółć"),
        ("body = 'text'", POLISH, 0, "to.code_page", "body = 'text'\ncode_page = 1250", "Żółć"),
        ("body = 'json'", b"<Order><Id>7</Order>", 0, "not well-formed", "", "<Order><Id>7</Order>"),
        ("body = 'json'", br#"{"Id":"#, 0, "not JSON", "body = 'json'\nbody_policy = 'pass'", r#"{"Id":"#),
    ] {
        let route = |to| [("in", inward("in", "x", "") + to)];
        let setup = Setup::new("", &route(to));
        let bridge = setup.start().await;
        send_as(source(), bridge.address, &[from_windows(body, body_type, 1)]).await;
        until("it has failed", || bridge.depth(FAILED) == 1).await;
        let failed = format!("{:?}", bridge.peek(FAILED));
        assert!(failed.contains(cause), "{failed}");
        bridge.bridge.stop().await.unwrap();
        Builder::in_process().routes(&route(corrected)).write_to(setup.path());
        let bridge = setup.start().await;
        assert_eq!(bridge.replay(FAILED).await.messages, 1);
        assert_eq!(arrived(&setup.system, 1).await[0].body.bytes(), expected);
        bridge.crash().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_body_for_windows_that_does_not_fit_fails_and_is_replayed_by_the_corrected_route() {
    let mut machine = FakeQueueManager::new("win01");
    machine.switch_on().await;
    let route = |to| [("back", setup::route(&machine.queue("q"), "", to))];
    let setup = Setup::new("", &route("body = 'xml'"));
    setup.know(&[&machine]);
    let bridge = setup.start().await;
    setup.system.put("out", incoming(r#"[{"Item":"Tea"}]"#));
    rejections(&setup.system, "out", 1).await;
    bridge.bridge.stop().await.unwrap();
    Builder::in_process().routes(&route("body = 'xml'\nlists = ['ArrayOfLine/Line']")).write_to(setup.path());
    let bridge = setup.start().await;
    assert_eq!(bridge.replay("system$;unsendable").await.messages, 1);
    let [message] = &machine.wait_for(1).await[..] else { panic!("not one message") };
    assert!(message.properties.body.ends_with(b"<Line><Item>Tea</Item></Line></ArrayOfLine>"));
    bridge.crash().await;
}

#[tokio::test]
async fn a_body_that_has_the_form_of_its_route_passes() {
    for (to, body) in [
        ("body = 'xml'", r#"{"Order":{"Item":"Käse"}}"#),
        ("body = 'xml-string'", "Käse"),
        ("body = 'binary-string'", "Käse"),
        ("body = 'activex-string'", "Käse"),
        ("body = 'wcf'\nwcf.action = 'http://tempuri.org/IOrders/'", r#"{"Place":{"id":7}}"#),
    ] {
        let written = sent(to, vec![incoming(body)]).await.remove(0).properties;
        let again = converted("content_type = 'application/data'", &written.body, written.body_type).await;
        assert_sent(to, vec![(again, &written.body, written.body_type)]).await;
    }
    assert_sent("body = 'xml'", vec![(published(ORDER, "text/plain", Some("utf-8")), ORDER, 0)]).await;
    assert_fail("body = 'xml'", vec![incoming("<Order>"), incoming("Order")], "can't be converted").await;
    for json in [r#"{"Id": 7}"#, "7", ""] {
        assert_eq!(received("body = 'json'", json.as_bytes(), 0).await.body.bytes(), json);
    }
}

#[tokio::test]
async fn an_amqp_value_that_is_neither_text_nor_bytes_fails() {
    const EMPTY_MAP: &[u8] = b"\0\x53\x77\xc1\x01\0";
    let encoded = |body| IncomingMessage { kind: Some("amqp-1.0".to_owned()), ..published(body, "", None) };
    assert_fail("", vec![encoded(EMPTY_MAP)], "publish a string or a data section").await;
    assert_sent("body_policy = 'pass'", vec![(encoded(EMPTY_MAP), EMPTY_MAP, 0)]).await;
    // A service has copied the type.
    assert_sent("", vec![(encoded(CHEESE), CHEESE, 0)]).await;
}

#[tokio::test]
async fn lists_have_one_shape_in_both_directions() {
    const JSON: &str = r#"{"Order":{"Note":"","Lines":[{"Item":" tea "}]}}"#;
    let lists = "lists = ['Lines/Line']";
    let xml = sent(&format!("body = 'xml'\n{lists}"), vec![incoming(JSON)]).await.remove(0).properties.body;
    assert!(String::from_utf8_lossy(&xml).contains("<Lines><Line><Item"), "{xml:?}");
    let json = received(&format!("body = 'json'\nshape = 'stable'\n{lists}"), &xml, 0).await;
    assert_eq!(json.body.bytes(), JSON);
}

#[tokio::test]
async fn a_binary_string_has_the_body_type_of_its_formatter() {
    const BINARY: &[u8] = b"\0\x01\0\0\0\xff\xff\xff\xff\x01\0\0\0\0\0\0\0\x06\x01\0\0\0\x02hi\x0b";
    assert_sent("body = 'binary-string'", vec![(incoming("hi"), BINARY, 768)]).await;
}

#[tokio::test]
async fn a_wcf_call_has_the_action_of_the_route_or_else_of_the_header() {
    const OF_HEADER: &str = "http://tempuri.org/IReturns/Place";
    const OF_ROUTE: &str = "http://tempuri.org/IOrders/Place";
    let mut call = incoming(r#"{"Place":{"id":7}}"#);
    call.headers.set("msmq-soap-action", Value::Text(OF_HEADER.to_owned()));
    for (key, action) in [("wcf.action = 'http://tempuri.org/IOrders/'", OF_ROUTE), ("", OF_HEADER)] {
        let body = sent(&format!("body = 'wcf'\n{key}"), vec![call.clone()]).await.remove(0).properties.body;
        let envelope = received("body = 'text'", &body, 0).await;
        assert_eq!(envelope.headers.get("msmq-soap-action"), Some(&Value::Text(action.to_owned())));
        let envelope = String::from_utf8_lossy(envelope.body.bytes());
        assert!(envelope.contains(">net.msmq://win01/private/q<") && envelope.contains("<id>7</id>"), "{envelope}");
    }
}

#[tokio::test]
async fn our_own_text_returns_in_the_encoding_that_it_had() {
    const WIDE_CHEESE: &[u8] = b"K\0\xe4\0s\0e\0";
    const WIDE_TEA: &[u8] = b"\x27\x04\x30\x04\x39\x04";
    for (key, body, body_type) in [
        ("", WIDE_CHEESE, 8),
        ("", WIDE_TEA, 31),
        ("", b"\x3d\xd8\x00\xde", 8),
        ("", b"h\0i\0", 8),
        ("", b"h\0i\0\0\0", 31),
        ("", b"hi\0", 30),
        ("", b"\x0bMSH|^~\\&|A\r\x1c\r\0\0", 0),
        ("", &utf16("\x0bMSH|^~\\&|Чай\r\x1c\r"), 8),
        ("code_page = 1252", b"K\xe4se", 30),
        ("", CHEESE, 0),
        ("", TEA, 0x2011),
        ("", "\u{feff}Käse".as_bytes(), 0),
        ("", "\u{feff}{\"a\":\"Чай\"}".as_bytes(), 0x2011),
        ("", b"\xff\xfeK\0\xe4\0", 0),
        ("", b"\xfe\xff\0K\0\xe4", 0),
        ("", &utf16("<?xml version=\"1.0\" encoding=\"utf-16\"?><a>Чай</a>"), 0),
        ("content_type = 'text/csv'", WIDE_CHEESE, 8),
        ("code_page = 1251", b"\xd7\xe0\xe9", 30),
        ("code_page = 1251", b"\xd7\xe0\xe9", 0),
    ] {
        let delivery = converted(&format!("body = 'text'\n{key}"), body, body_type).await;
        assert_sent("", vec![(delivery, body, body_type)]).await;
    }
    let ansi = converted("body = 'text'\ncode_page = 1252", b"K\xe4se\0", 30).await;
    assert_fail("", vec![IncomingMessage { body: TEA.into(), ..ansi.clone() }], "which windows-1252 lacks").await;
    let replies = [published(CHEESE, "text/plain", Some("utf-8")), published(CHEESE, "application/json", None)];
    let [text, json] = replies.map(|own| reply_to(&ansi, own));
    assert_sent("", vec![(text, b"K\xe4se", 30), (json, CHEESE, 0)]).await;
    assert_sent("code_page = 'utf-8'", vec![(ansi, CHEESE, 30)]).await;
}

#[tokio::test]
async fn a_converted_message_fails_on_a_route_that_does_not_convert_it_back() {
    const BINARY: &[u8] = b"\0\x01\0\0\0\xff\xff\xff\xff\x01\0\0\0\0\0\0\0\x06\x01\0\0\0\x05K\xc3\xa4se\x0b";
    const FRAMED: &[u8] = b"\0\x01\0\0\0\xff\xff\xff\xff\x01\0\0\0\0\0\0\0\x06\x01\0\0\0\x06\x02R|42\x03\x0b";
    const JSON: &[u8] = r#"{"Order":{"Item":"Käse"}}"#.as_bytes();
    let json = converted("body = 'json'", ORDER, 0).await;
    let deliveries = vec![
        json.clone(),
        IncomingMessage { message_id: None, ..json.clone() },
        converted("body = 'json'", &utf16("Käse"), 8).await,
        converted("body = 'text'", b"<string>&lt;a/></string>", 0).await,
        converted("body = 'text'", BINARY, 768).await,
        converted("body = 'text'", &[7, 0, 0, 0], 3).await,
        converted("body = 'text'", FRAMED, 768).await,
    ];
    for to in ["", "pack = 'nservicebus'", "[security]\nmode = 'transparent'"] {
        assert_fail(to, deliveries.clone(), "set to.body").await;
    }
    let xml = sent("body = 'xml'", vec![json.clone()]).await.remove(0).properties.body;
    assert!(xml.ends_with(ORDER));
    assert_sent("body = 'activex-string'", vec![(deliveries[2].clone(), &utf16("Käse"), 8)]).await;
    assert_sent("body_policy = 'pass'", vec![(json.clone(), JSON, 0)]).await;

    let mut echo = json.clone();
    echo.headers.set("msmq-response-queue", Value::Text(r"DIRECT=OS:WIN01\PRIVATE$\Q".to_owned()));
    let cases = vec![
        (
            IncomingMessage { body: ORDER.into(), content_type: Some("application/xml".into()), ..json.clone() },
            ORDER,
            0,
        ),
        (reply_to(&json, published(JSON, "application/json", None)), JSON, 0),
        (reply_to(&json, published(b"OK", "text/plain", None)), b"OK", 30),
        (echo, JSON, 0),
    ];
    assert_sent("", cases).await;
}

#[tokio::test]
async fn xml_in_a_string_declares_the_encoding_that_it_gets() {
    for (mark, declared) in [("", "utf-16"), ("", "iso-8859-1"), ("\u{feff}", "utf-16")] {
        let body = format!("<string>{mark}&lt;?xml version='1.0' encoding='{declared}'?>&lt;a>Zoë&lt;/a></string>");
        let text = received("body = 'text'", body.as_bytes(), 0).await;
        assert_eq!(text.body.bytes(), &format!("{mark}<?xml version='1.0' encoding='utf-8'?><a>Zoë</a>"));
    }
}
