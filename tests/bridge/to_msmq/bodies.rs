//! The route settings for bodies, in both directions. The formats themselves are tested in `msmq-bodies`.

use connector_api::{IncomingMessage, Value};
use mqbridge::mqqb::wire::UserMessage;
use test_support::body_encoders::utf16;
use test_support::thread_log;

use super::acknowledgments::send_as;
use super::{bridge_to_online_machine, until};
use crate::harness::bridge::{arrived, message};
use crate::harness::setup::{Setup, incoming, inward};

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

/// Returns what the broker receives through a route with the keys `to`.
pub(super) async fn received(to: &str, body: &[u8], body_type: u32) -> connector_api::Message {
    let setup = Setup::new("", &[("in", inward("in", "x", "") + to)]);
    let bridge = setup.start().await;
    let sender = crate::harness::sender::source();
    let mut message = message(sender, r"OS:bridge01\private$\in", 1);
    message.properties.set_body(body.to_vec().into(), body_type);
    send_as(sender, bridge.address, &[message]).await;
    let received = arrived(&setup.system, 1).await.remove(0);
    bridge.crash().await;
    received
}

const CHEESE: &[u8] = "Käse".as_bytes();
const TEA: &[u8] = "Чай".as_bytes();

#[tokio::test]
async fn declared_text_gets_the_encoding_of_its_body_type() {
    let mut returned = published(CHEESE, "text/plain; charset=utf-8", None);
    returned.message_id = Some(r"0f8fad5b-d9cb-469f-a165-70867728950e\5".to_owned());
    returned.headers.set("msmq-body-type", Value::Int(30));
    let reply = IncomingMessage { message_id: None, ..returned.clone() };
    let (wide_tea, wide_cheese) = (utf16("Чай"), utf16("Käse"));
    let cases = vec![
        (published(CHEESE, "text/plain", Some("UTF-8")), &b"K\xe4se"[..], 30),
        (published(TEA, "text/plain", Some("utf-8")), &wide_tea, 8),
        (reply, b"K\xe4se", 30),
        (returned, CHEESE, 30),
        (published(b"K\xe4se", "text/plain", None), b"K\xe4se", 30),
        (published(b"\xd7\xe0\xe9", "text/plain", Some("windows-1251")), b"\xd7\xe0\xe9", 30),
        (published(b"\x1f\x8b", "text/plain", Some("gzip, UTF-8")), b"\x1f\x8b", 30),
        (published(CHEESE, "application/json", Some("utf-8")), CHEESE, 0),
        (published(CHEESE, "text/plain; charset=utf-8", None), CHEESE, 0),
    ];
    assert_sent("", cases).await;
    let with_parameter = || published(CHEESE, "text/plain; charset=\"UTF-8\"", None);
    assert_sent("body_type = 'lpstr'", vec![(with_parameter(), b"K\xe4se", 30)]).await;
    assert_sent("body_type = 'bstr'", vec![(with_parameter(), &wide_cheese, 8)]).await;
    let latin = published(b"K\xe4se", "text/plain", Some("ISO-8859-1"));
    assert_sent("body = 'activex-string'", vec![(latin, &wide_cheese, 8)]).await;
    let spring = published(CHEESE, "text/plain", Some("UTF-8"));
    assert_sent("[security]\nmode = 'transparent'", vec![(spring.clone(), CHEESE, 30)]).await;
    assert_sent("code_page = 'utf-8'", vec![(spring.clone(), CHEESE, 30)]).await;
    let carried = sent("carry_headers = true", vec![spring]).await.remove(0).properties.extension;
    let carried: serde_json::Value = serde_json::from_slice(&carried).unwrap();
    assert_eq!(carried["content_encoding"], "windows-1252");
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
    assert_eq!(received("body = 'text'\ncode_page = 'windows-1251'", NATIVE, 30).await.body.bytes(), TEA);
}

#[tokio::test]
async fn a_character_that_the_code_page_lacks_is_never_replaced() {
    thread_log::install();
    let cheese = || published(CHEESE, "text/plain", Some("utf-8"));
    assert_sent("code_page = 1251", vec![(cheese(), CHEESE, 30)]).await;
    assert!(thread_log::take_lines("body_unwritten")[0].contains("U+00E4"));
    let (_machine, setup, bridge) =
        bridge_to_online_machine("strict", "", "code_page = 1251\nbody_policy = 'set-aside'").await;
    setup.system.put("out", cheese());
    until("it is rejected", || setup.system.refused("out").len() == 1).await;
    bridge.crash().await;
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

/// Returns the delivery that a route from MSMQ with the keys `to` leaves in the broker.
async fn converted(to: &str, body: &[u8], body_type: u32) -> IncomingMessage {
    let message = received(to, body, body_type).await;
    let delivery = published(message.body.bytes(), &message.content_type, None);
    IncomingMessage { message_id: Some(message.message_id), headers: message.headers, ..delivery }
}

#[tokio::test]
async fn our_own_text_returns_in_the_encoding_that_it_had() {
    const BINARY: &[u8] = b"\0\x01\0\0\0\xff\xff\xff\xff\x01\0\0\0\0\0\0\0\x06\x01\0\0\0\x05K\xc3\xa4se\x0b";
    const WIDE_CHEESE: &[u8] = b"K\0\xe4\0s\0e\0";
    const WIDE_TEA: &[u8] = b"\x27\x04\x30\x04\x39\x04";
    for (key, body, body_type) in [
        ("", WIDE_CHEESE, 8),
        ("", WIDE_TEA, 31),
        ("", b"\x3d\xd8\x00\xde", 8),
        ("", b"h\0i\0", 8),
        ("", b"K\xe4se", 30),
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
    // The formats of the other formatters are not restored.
    for (body, body_type) in [("<?xml version=\"1.0\"?>\r\n<string>Käse</string>".as_bytes(), 0), (BINARY, 768)] {
        assert_sent("", vec![(converted("body = 'text'", body, body_type).await, WIDE_CHEESE, 8)]).await;
    }
    let ansi = converted("body = 'text'", b"K\xe4se", 30).await;
    let edited = IncomingMessage { body: TEA.into(), ..ansi.clone() };
    let reply = IncomingMessage { message_id: None, content_type: Some("application/json".into()), ..ansi.clone() };
    assert_sent("", vec![(edited, WIDE_TEA, 8), (reply, CHEESE, 0)]).await;
    assert_sent("code_page = 'utf-8'", vec![(ansi, CHEESE, 30)]).await;
    let json = converted("body = 'json'", WIDE_CHEESE, 8).await;
    assert_sent("", vec![(json, "\"Käse\"".as_bytes(), 0)]).await;

    // This header is all that older versions have published about a conversion.
    let mut old = published(CHEESE, "text/plain", None);
    old.headers.set("msmq-body-form", Value::Text("activex".to_owned()));
    let replaced = IncomingMessage { body: b"K\xe4se".to_vec().into(), ..old.clone() };
    assert_sent("", vec![(old.clone(), WIDE_CHEESE, 8), (replaced, b"K\xe4se", 30)]).await;
    assert_sent("body_type = 'lpstr'", vec![(old.clone(), b"K\xe4se", 30)]).await;
    assert_sent("code_page = 'utf-8'", vec![(old, CHEESE, 30)]).await;
}

#[tokio::test]
async fn undeclared_utf8_draws_one_warning_whose_remedy_works() {
    thread_log::install();
    let plain = |body| published(body, "text/plain", None);
    assert_sent("", vec![(plain(CHEESE), CHEESE, 30), (plain(TEA), TEA, 30)]).await;
    let [warning] = &thread_log::take_lines("charset_undeclared")[..] else { panic!("not one warning") };
    assert!(warning.contains("route=back") && warning.contains("to.code_page"), "{warning}");

    // Neither another warning nor the control characters of an MLLP frame hide it.
    sent("", vec![plain(b"K\xe4se"), plain("\x0bKäse\x1c\r".as_bytes())]).await;
    assert_eq!(thread_log::take_lines("charset_undeclared").len(), 1);

    assert_sent("code_page = 'windows-1252'", vec![(plain(CHEESE), b"K\xe4se", 30)]).await;
    assert_sent("code_page = 'utf-8'", vec![(plain(CHEESE), CHEESE, 30)]).await;
    sent("body = 'activex-string'", vec![plain(CHEESE)]).await;
    let harmless = vec![
        plain(b"cheese"),
        plain(b"K\xe4se"),
        published(CHEESE, "text/plain", Some("utf-8")),
        published(CHEESE, "application/json", None),
        converted("", CHEESE, 30).await,
    ];
    sent("", harmless).await;
    assert_eq!(thread_log::take_lines("charset_undeclared"), [""; 0]);
}

#[tokio::test]
async fn a_body_that_is_not_converted_back_draws_one_warning() {
    const XML: &[u8] = b"<Order><Id>7</Id></Order>";
    const JSON: &[u8] = br#"{"Order":{"Id":"7"}}"#;
    thread_log::install();
    let first = converted("body = 'json'", XML, 0).await;
    let second = IncomingMessage { message_id: None, ..first.clone() };
    assert_sent("", vec![(first.clone(), JSON, 0), (second, JSON, 0)]).await;
    let [warning] = &thread_log::take_lines("body_not_restored")[..] else { panic!("not one warning") };
    for part in ["route=back", "form=\"xml\"", "journal", "to.body"] {
        assert!(warning.contains(part), "{warning}");
    }
    sent("body = 'xml'", vec![first]).await;
    sent("", vec![converted("", XML, 0).await, converted("body = 'text'", b"h\0i\0", 8).await]).await;
    assert_eq!(thread_log::take_lines("body_not_restored"), [""; 0]);
    assert_sent("", vec![(converted("body = 'text'", b"hi\0", 30).await, b"hi", 30)]).await;
    assert_eq!(thread_log::take_lines("body_not_restored").len(), 1);
}

#[tokio::test]
async fn declared_text_in_8_bits_draws_one_warning_that_names_the_setting_for_each_reader() {
    thread_log::install();
    let declared = |body| published(body, "text/plain", Some("utf-8"));
    sent("", vec![declared(CHEESE), declared(CHEESE)]).await;
    let [warning] = &thread_log::take_lines("text_not_ascii")[..] else { panic!("not one warning") };
    assert!(warning.contains("to.body = \"activex-string\"") && warning.contains("to.code_page"), "{warning}");
    sent("", vec![declared(b"cheese"), declared(TEA), converted("body = 'text'", b"K\xe4se", 30).await]).await;
    sent("body = 'activex-string'", vec![declared(CHEESE)]).await;
    sent("code_page = 1252", vec![declared(CHEESE)]).await;
    assert_eq!(thread_log::take_lines("text_not_ascii"), [""; 0]);
}

#[tokio::test]
async fn xml_in_a_string_declares_the_encoding_that_it_gets() {
    for (mark, declared) in [("", "utf-16"), ("", "iso-8859-1"), ("\u{feff}", "utf-16")] {
        let body = format!("<string>{mark}&lt;?xml version='1.0' encoding='{declared}'?>&lt;a>Zoë&lt;/a></string>");
        let text = received("body = 'text'", body.as_bytes(), 0).await;
        assert_eq!(text.body.bytes(), &format!("{mark}<?xml version='1.0' encoding='utf-8'?><a>Zoë</a>"));
    }
}
