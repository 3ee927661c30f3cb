//! The mapping between XML and JSON, in both directions.

mod lists;
mod stable;
mod white_space;

use msmq_bodies::{OutputFormat, WriteFormat};
use test_support::bodies::{read, write};
use test_support::body_encoders::utf16;

use crate::common::{assert_unread, converted};

#[test]
fn json_survives_a_round_trip_through_xml() {
    for (xml, json) in [
        ("<a/>\0\0", r#"{"a":null}"#),
        ("<a><b>1</b><c/><b>2</b></a>", r#"{"a":{"b":["1","2"],"c":null}}"#),
        ("<a k='&lt;'> x<b/><![CDATA[&]]><!-- c --></a>", r##"{"a":{"@k":"<","b":null,"#text":"x&"}}"##),
        ("<a xmlns:q='http://www.w3.org/2001/XMLSchema-instance' q:nil='1'/>", r#"{"a":null}"#),
        ("<a xmlns:xsi='urn:x' xsi:nil='true'/>", r#"{"a":{"@xmlns:xsi":"urn:x","@xsi:nil":"true"}}"#),
        ("<a k='&#xFFFE;'>&#x0;&#xFFFF;</a>", "{\"a\":{\"@k\":\"\u{FFFE}\",\"#text\":\"\\u0000\u{FFFF}\"}}"),
        ("<int>five</int>", r#"{"int":"five"}"#),
    ] {
        assert_eq!(converted(xml.as_bytes(), 0, OutputFormat::Json), json);
        // A null member is not written, because `XmlSerializer` cannot read an empty number.
        let expected = json.replace(r#","c":null"#, "").replace(r#""b":null,"#, "");
        assert_eq!(converted(&write(json.as_bytes(), WriteFormat::Xml).unwrap().body, 0, OutputFormat::Json), expected);
    }
}

#[test]
fn xml_as_text_declares_the_encoding_that_it_has_now() {
    let xml = |encoding| format!("<?xml version='1.0' encoding='{encoding}'?><a>Zoë</a>");
    for body_type in [0, 8, 0x1011] {
        assert_eq!(converted(&utf16(&xml("utf-16")), body_type, OutputFormat::Text), xml("utf-8"));
    }
}

#[test]
fn entities_are_not_expanded() {
    assert_unread(b"<!DOCTYPE a [<!ENTITY e 'x'>]><a>&e;</a>", 0, "not predefined");
}

#[test]
fn reasons_quote_nothing_of_the_body() {
    for xml in ["<a>&secret;</a>", "<a></secret>", "<a b='&secret;'/>", "<a secret='' secret=''/>", "<a>&#secret;</a>"]
    {
        let why = read(xml.as_bytes(), 0, OutputFormat::Json).expect_err(xml).to_string();
        assert!(!why.contains("secret"), "{why}");
    }
}

#[test]
fn json_without_a_form_in_xml_is_refused_briefly() {
    for (json, because) in [
        ("{", "not JSON"),
        ("[1]", "the JSON is an array"),
        (r#"{"a":1,"b":2}"#, "has 2 members"),
        (r#"{"a><b":1}"#, "not a valid XML name"),
        (r#"{"a":{"b":[[1]]}}"#, "a nested array"),
        (&format!("{{\"{}\":1}}", "1".repeat(10_000)), "111…"),
        (&("[".repeat(100_000) + &"]".repeat(100_000)), "deep"),
        (&format!("{{\"a\":{{\"{}\":[{}1]}}}}", "b".repeat(10_000), "1,".repeat(10_000)), "larger than"),
    ] {
        let why = write(json.as_bytes(), WriteFormat::Xml).expect_err(because).to_string();
        assert!(why.contains(because) && why.len() < 300, "{why}");
    }
}
