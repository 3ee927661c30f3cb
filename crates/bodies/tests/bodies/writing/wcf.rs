//! Calls for a WCF service, as the endpoints of a `ServiceHost` dispatch them.

use msmq_bodies::OutputFormat;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use test_support::bodies::read;

use crate::common::wcf_calls::{PING, call_with, envelope, order};
use crate::common::writing::assert_refused;

#[test]
fn the_preamble_is_that_of_the_specification() {
    let address = "net.msmq://localhost/private/transactionalq";
    let body = call_with(PING, |options| options.address = Some(address.into())).unwrap();
    // MS-NMFMB 4.
    assert!(body.starts_with(&[b"\0\x01\0\x01\x04\x02\x2b", address.as_bytes(), b"\x03\x07"].concat()));
}

#[test]
fn the_service_namespace_follows_from_a_default_action() {
    for (action, namespace) in [
        ("http://tempuri.org/I/Go", "http://tempuri.org/"),
        ("http://Microsoft.Samples/I/", "http://Microsoft.Samples"),
        ("urn:shop/I/Go", "urn:shop"),
        ("urn:I/Go", ""),
    ] {
        let body = call_with(r#"{"Go":null}"#, |options| options.action = Some(action.into())).unwrap();
        let text = String::from_utf8(read(&body, 0, OutputFormat::Text).unwrap().body.into()).unwrap();
        assert!(text.contains(&format!("<Go xmlns=\"{namespace}\">")), "{text}");
    }
    for action in ["urn:go", "http://tempuri.org/I/Stop", "http://tempuri.org/Go", "http://tempuri.org/I/LetGo"] {
        let result = call_with(r#"{"Go":null}"#, |options| options.action = Some(action.into()));
        assert_refused(result, "service namespace is not set");
    }
}

#[test]
fn characters_that_xml_forbids_and_dotnet_reads_are_kept() {
    let body = call_with("<Ping xmlns='urn:shop' k='a\r\n&#xFFFE;'>&#x0;&#xFFFF;</Ping>", |_| {}).unwrap();
    let holds = |text: &str| body.windows(text.len()).any(|bytes| bytes == text.as_bytes());
    assert!(holds("a \u{FFFE}") && holds("\0\u{FFFF}"), "{body:?}");
}

#[test]
fn what_the_service_would_lose_is_refused() {
    for (text, because) in [
        (order(r#""Parts":[{}]"#), "\"Parts/string\""),
        (order(r#""Tags":"a""#), "Tags is named as a list"),
        (order(r#""Tags":[["a"]]"#), "skip the items of string"),
        (order(r#""Counts":[null]"#), "Nullable"),
        (order(r#""Stock":[{"key":"a","value":1}]"#), "only Key and Value"),
        (order(r#""@xmlns:i":"urn:x""#), "reserved"),
        (order(r#""b:Id":1"#), "prefix b is not declared"),
        ("<Place><order><Id>7</Id></order></Place>".into(), "skip Id"),
        (r#"[{"Ping":{}},{"Ping":{}}]"#.into(), "sessions"),
    ] {
        assert_refused(call_with(&text, |_| {}), because);
    }
    assert_refused(call_with(&order(r#""Id":7"#), |options| options.data_namespace = None), "skip Id");
    assert_refused(call_with(PING, |options| options.action = None), "needs an action");
    assert_refused(call_with(PING, |options| options.address = None), "needs the service's address");
    for address in ["orders", "http://host/orders", "net.msmq:///orders", &format!("net.msmq://h/{}", "q".repeat(2048))]
    {
        assert_refused(call_with(PING, |options| options.address = Some(address.into())), "the address must be");
    }
}

#[test]
fn malformed_and_excessive_bodies_are_refused() {
    let declarations: Vec<_> = (0..300).map(|number| format!("xmlns:p{number}='u'")).collect();
    for (text, because) in [
        (String::new(), "not JSON"),
        ("[]".into(), "no WCF call"),
        (r#"{"id":7}"#.into(), "must be like"),
        (r#"{"A":{},"B":{}}"#.into(), "must be like"),
        ("<a xmlns=''>".into(), "not well-formed"),
        ("<a></b>".into(), "not well-formed"),
        ("<a>&e;</a>".into(), "not well-formed"),
        ("<a/><b/>".into(), "one root"),
        ("<a/>b".into(), "text outside"),
        ("<1/>".into(), "not a valid XML name"),
        ("<a b='' b=''/>".into(), "occurs twice"),
        ("<a xmlns:p=''/>".into(), "is invalid"),
        ("<a xmlns:p='http://www.w3.org/2000/xmlns/'/>".into(), "is invalid"),
        ("<a xml:space='7'/>".into(), "xml:space must be"),
        ("<!DOCTYPE a><a/>".into(), "DTD"),
        ("<Envelope xmlns='http://schemas.xmlsoap.org/soap/envelope/'/>".into(), "SOAP 1.2"),
        (envelope("<s:Header/>"), "must have a body"),
        (envelope("<s:Body/>"), "no operation"),
        (envelope(&format!("<s:Body>{PING}</s:Body><s:Header/>")), "must have a body"),
        (envelope("<s:Header><a:To>a</a:To><a:To>b</a:To></s:Header><s:Body/>"), "must occur once"),
        (format!("<a {}/>", declarations.join(" ")), "more than 256"),
        ("<a xmlns=''>".repeat(100_000), "100 deep"),
        (r#"{"a":"#.repeat(100_000) + "1" + &"}".repeat(100_000), "100 deep"),
        (order(&format!(r#""@xmlns:p":"u","p:{}":[{}1]"#, "b".repeat(10_000), "1,".repeat(10_000))), "larger than"),
    ] {
        assert_refused(call_with(&text, |_| {}), because);
    }
    let calls = format!(r#"[{}{{"a":null}}]"#, r#"{"a":null},"#.repeat(20_000));
    assert_refused(call_with(&calls, |options| options.session = true), "larger than");
}

#[test]
fn a_reason_quotes_no_value_of_the_body() {
    let addressed = envelope(&format!("<s:Header><a:To>secret</a:To></s:Header><s:Body>{PING}</s:Body>"));
    for (text, because) in [(addressed, "the address must be"), (order(r#""$type":"secret""#), "would skip order")] {
        let why = call_with(&text, |options| {
            options.data_namespace = None;
            options.address.take_if(|_| text.starts_with('<'));
        });
        let why = why.unwrap_err().to_string();
        assert!(why.contains(because) && !why.contains("secret"), "{why}");
    }
}

const MARKUP: &[char] = &['<', '>', ':', '"', '@', '$', '/', ' ', 'e', '0', 'é'];

fn samples() -> Vec<String> {
    vec![
        order(
            r##""Lines":[{"$type":"G","Price":1.5e1}],"Stock":{"a":1},
            "A":{"@xmlns":"","@xmlns:b":"u","b:c":[1],"#text":"é"}"##,
        ),
        envelope("<s:Header><a:To>b</a:To></s:Header><s:Body><p:a xmlns:p='u' p:b='&lt;'>&#65;<c/></p:a></s:Body>"),
    ]
}

proptest! {
    #![proptest_config(test_support::seeds::properties(3000))]

    #[test]
    fn damaged_input_is_refused_or_gives_well_formed_xml(
        text in select(samples()),
        changes in prop::collection::vec((any::<Index>(), select(MARKUP)), 1..3),
    ) {
        let mut letters: Vec<_> = text.chars().collect();
        for (at, letter) in changes {
            *at.get_mut(&mut letters) = letter;
        }
        if let Ok(body) = call_with(&String::from_iter(letters), |_| {}) {
            read(&body, 0, OutputFormat::Json).unwrap();
        }
    }
}
