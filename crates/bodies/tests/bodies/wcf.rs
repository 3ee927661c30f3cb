//! WCF framing and binary XML (MC-NMF, MC-NBFX, MC-NBFS, MC-NBFSE). The Mono fixtures cover the other value types.

use msmq_bodies::{JsonShape, OutputFormat};
use serde_json::json;
use test_support::body_encoders::{datagram, envelope, frame, sized, utf16};

use crate::common::wcf::{action, session};
use crate::common::xml::json_value;
use crate::common::{assert_unread, converted};

#[test]
fn every_record_has_its_characters() {
    let cases: [(&[u8], &str); 13] = [
        (b"\x41\x02ns\x01e\x81", "<ns:e>0</ns:e>"),
        (b"\x42\xcc\x07\x83\x43\x01p\x0c\x85", "<detail>1</detail><p:To>false</p:To>"),
        (b"\x5d\x0c\x87\x77\x01e\xa9", "<z:To>true</z:To><z:e></z:e>"),
        (b"\x42\x0c\x04\x01k\x98\x01\"\x05\x01p\x01k\x80\x01", r#"<To k="&quot;" p:k="0"></To>"#),
        (
            b"\x42\x0c\x06\x0c\x80\x07\x01p\x0c\x80\x25\x0c\x80\x3f\x01k\x80\x01",
            r#"<To To="0" p:To="0" z:To="0" z:k="0"></To>"#,
        ),
        (b"\x42\x0c\x0a\xa2\x01\x09\x01p\x01u\x01", r#"<To xmlns="" xmlns:p="u"></To>"#),
        (b"\x02\x02hi", "<!--hi-->"),
        (b"\x03\x42\x0c\x08\x01u\x01\x8b\x02\x01\x00\xff\xff", r#"<To xmlns="u">1</To><To xmlns="u">-1</To>"#),
        (b"\xa4\x88\xff\x8c\0\0\x01\0\xb2\0\0\0\0\0\0\0\x80\xa6", "-1 65536 9223372036854775808"),
        (b"\x98\x01<\x9a\x01\0b\x9c\x01\0\0\0c", "&lt;bc"),
        (b"\x9e\x03abc\xa0\x03\0abc\xa2\x01\0\0\0a", "YWJjYWJjYQ=="),
        (b"\xb6\x02\xeb\0\xb8\x02\0b\0\xba\x02\0\0\0c\0", "ëbc"),
        (b"\xaa\x0e\xbc\x01\x0c", "Bodyb:To"),
    ];
    for (records, xml) in cases {
        let text = converted(&datagram(7, &envelope(records)), 0, OutputFormat::Text);
        assert!(text.ends_with(&format!("<s:Body>{xml}</s:Body></s:Envelope>")), "{text}");
    }
}

#[test]
fn soap_as_text_is_read_in_every_encoding() {
    let soap = "<Envelope xmlns:i='http://www.w3.org/2001/XMLSchema-instance'><Header><h/></Header>\
                <Body id='1'><a>Zoë</a><b i:nil='true'/></Body></Envelope>";
    let big_endian: Vec<u8> = soap.encode_utf16().flat_map(u16::to_be_bytes).collect();
    for body in [
        datagram(0, soap.as_bytes()),
        datagram(4, &big_endian),
        datagram(5, &utf16(&format!("\u{feff}<?xml version='1.0' encoding='utf-16'?>{soap}"))),
        frame(4, &[vec![4], sized("text/xml; charset=utf-8"), soap.into()].concat()),
    ] {
        assert_eq!(converted(&body, 0, OutputFormat::Text), soap);
        assert_eq!(converted(&body, 0, OutputFormat::Json), r#"{"a":"Zoë","b":null}"#);
    }
}

#[test]
fn a_session_keeps_its_strings_and_loses_no_envelope() {
    let calls: [(&str, &[u8]); 3] = [("Open", b"\x42\x01\x83"), ("Add", b"\x42\x03\xab\x01"), ("Close", b"")];
    assert_eq!(converted(&session(&calls[..1]), 0, OutputFormat::Json), r#"{"Open":"1"}"#);
    assert_eq!(converted(&session(&calls), 0, OutputFormat::Json), r#"[{"Open":"1"},{"Add":"Open"},null]"#);
    let text = converted(&session(&calls), 0, OutputFormat::Text);
    assert!(text.starts_with("<Session><s:Envelope") && text.matches("</s:Envelope>").count() == 3, "{text}");
}

#[test]
fn damaged_and_forged_records_are_refused() {
    let cases: [(&[u8], &str); 9] = [
        (b"\x40\x07a/><b c\x01", "a name that XML does not allow"),
        (b"\x02\x07--><a/>", "comment"),
        (b"\x42\x01\x01", "string 1 of its WCF dictionary"),
        (b"\x01", "not open"),
        (b"\x42\x0c", "middle of an element"),
        (b"\x9c\xff\xff\xff\x7f", "middle of a record"),
        (b"\x03\x42\x0c\x01\x8d\xff\xff\xff\xff\x07", "middle of a record"),
        (b"\x03\x42\x0c\x01\x81\xff\xff\xff\xff\x07", "invalid array"),
        (b"\xa4\xa4\xa6\xa6", "record of type 0xa4"),
    ];
    for (records, because) in cases {
        assert_unread(&datagram(7, &envelope(records)), 0, because);
    }
    assert_unread(&datagram(6, b"--"), 0, "MTOM");
    assert_unread(&datagram(3, b"<a/>"), 0, "not a SOAP envelope");
    assert_unread(&session(&[]), 0, "no envelope");
    assert_unread(&frame(2, &[3, 8]), 0, "mode 2");
}

#[test]
fn a_long_string_of_the_dictionary_cannot_be_repeated_without_end() {
    let (long, uses) = ("a".repeat(50_000), b"\xaa\x01".repeat(50_000));
    for records in
        [[b"\xa4", uses.as_slice()].concat(), [b"\x42\x0c".to_vec(), b"\x06\x01\x80".repeat(50_000)].concat(), uses]
    {
        assert_unread(&session(&[(&long, &records)]), 0, "larger than");
    }
}

/// The bits are from `XmlBodies.cs dates`, with `TZ` set to `Asia/Tokyo` and `America/New_York`.
#[test]
fn the_first_and_last_local_times_are_read() {
    let body = |bits: u64| datagram(7, &envelope(&[b"\x40\x01v\x97".as_slice(), &bits.to_le_bytes()].concat()));
    for (bits, date) in [
        (0xbfff_ffb2_0c5d_6c00, "0001-01-01T00:00:00+09:18"),
        (0xabca_282a_844f_97ff, "9999-12-31T14:59:59.9999999+00:00"),
        (0x8000_0029_7d8c_3600, "0001-01-01T04:57:00+00:00"),
        (0xabca_289f_dd0d_47ff, "9999-12-31T23:59:59.9999999-05:00"),
    ] {
        assert_eq!(json_value(body(bits), JsonShape::Literal, &[]), json!({"v": date}));
    }
    for bits in [0xb000_0000_0000_0000, 0x7fff_ffb2_0c5d_6c00, 0x2bca_289f_dd0d_47ff] {
        assert_unread(&body(bits), 0, "out of range");
    }
}

#[test]
fn an_array_cannot_expand_without_end() {
    let array = |name: usize, count: usize| {
        let records = [b"\x03\x40".as_slice(), &sized("a".repeat(name)), b"\x01\xb5", &sized(vec![1; count])].concat();
        datagram(7, &envelope(&records))
    };
    let small = array(20, 40_000);
    assert_unread(&small, 0, &format!("larger than {} bytes", 32 * small.len()));
    assert_unread(&array(1000, 4_000_000), 0, "larger than 33554432 bytes");
}

#[test]
fn only_a_short_printable_action_of_ws_addressing_counts() {
    let longest = "x".repeat(1024);
    for (headers, expected) in [
        ("<Action>other</Action><a:Action>\n urn:a&amp;b\n</a:Action>", Some("urn:a&b")),
        ("<Action xmlns='http://schemas.xmlsoap.org/ws/2004/08/addressing'>old</Action>", Some("old")),
        (&format!("<a:Action>{longest}</a:Action>"), Some(&longest)),
        (&format!("<a:Action>{longest}x</a:Action>"), None),
        ("<a:Action xmlns:a='urn:other'>other</a:Action>", None),
        ("<a:Action>a&#xA;b</a:Action>", None),
        ("<a:Action/>", None),
        ("", None),
    ] {
        let soap = format!(
            "<Envelope xmlns:a='http://www.w3.org/2005/08/addressing'><Header>{headers}</Header><Body/></Envelope>"
        );
        assert_eq!(action(&datagram(3, soap.as_bytes())).as_deref(), expected, "{headers}");
    }
}
