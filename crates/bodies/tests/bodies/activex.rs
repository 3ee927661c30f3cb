//! Bodies described by their body type (MS-MQMQ 2.2.12), and bodies that need no conversion.

use msmq_bodies::{OutputFormat, WriteFormat};
use test_support::bodies::{read, write, write_declared};
use test_support::body_encoders::utf16;

use crate::common::{assert_unread, converted};

#[test]
fn numbers_and_booleans_are_the_same_as_text_and_as_json() {
    let cases: [(u32, &[u8], &str); 14] = [
        (2, &[0xff; 2], "-1"),
        (3, &[0xff; 4], "-1"),
        (4, &0.1f32.to_le_bytes(), "0.1"),
        (5, &2.5f64.to_le_bytes(), "2.5"),
        (6, &i64::MAX.to_le_bytes(), "922337203685477.5807"),
        (11, &[0xff; 2], "true"),
        (11, &[0; 2], "false"),
        (11, &[0xff], "true"),
        (16, &[0xff], "-1"),
        (17, &[0xff], "255"),
        (18, &[0xff; 2], "65535"),
        (19, &[0xff; 4], "4294967295"),
        (20, &[0xff; 8], "-1"),
        (21, &[0xff; 8], "18446744073709551615"),
    ];
    for (body_type, body, expected) in cases {
        assert_eq!(
            [OutputFormat::Text, OutputFormat::Json].map(|wanted| converted(body, body_type, wanted)),
            [expected; 2]
        );
    }
}

#[test]
fn texts_dates_and_guids_are_strings() {
    let cases: [(u32, &[u8], &str); 7] = [
        (8, &utf16("Zoë 𝄞"), "Zoë 𝄞"),
        (31, &utf16("\u{feff}Zoë\0"), "Zoë"),
        (30, b"Zoe\0", "Zoe"),
        (7, &36526.5f64.to_le_bytes(), "2000-01-01T12:00:00"),
        (7, &630_822_816_000_000_001_i64.to_le_bytes(), "2000-01-01T00:00:00.0000001"),
        (5, &f64::NAN.to_le_bytes(), "NaN"),
        (72, b"0123456789abcdef", "33323130-3534-3736-3839-616263646566"),
    ];
    for (body_type, body, expected) in cases {
        assert_eq!(converted(body, body_type, OutputFormat::Text), expected);
        assert_eq!(converted(body, body_type, OutputFormat::Json), format!("\"{expected}\""));
    }
}

#[test]
fn a_body_that_contradicts_its_type_is_not_decoded() {
    assert_unread(b"abc", 3, "its type requires 4 bytes, but the body has 3");
    assert_unread(b"abc", 8, "not UTF-16");
    assert_unread(&1e9f64.to_le_bytes(), 7, "out of range");
    assert_unread(b"abc", 68, "COM object");
    assert_unread(&[0xff, 1], 0, "format is not recognized");
}

#[test]
fn json_plain_text_and_empty_bodies_are_unchanged() {
    let (json, text) = ("application/json", "text/plain");
    for (body, content_type) in [("{ \"a\": 1.0 }", json), ("[]\r\n", json), ("{Zoë\r\n", text), ("", text)] {
        for wanted in [OutputFormat::Text, OutputFormat::Json] {
            let read = read(body.as_bytes(), 0, wanted).unwrap();
            assert_eq!((&read.body[..], read.content_type, read.form), (body.as_bytes(), content_type, None));
        }
    }
}

#[test]
fn text_is_written_from_the_charset_that_it_declares() {
    let cases: [(&[u8], &str); 4] = [
        ("Zoë".as_bytes(), ""),
        (&utf16("\u{feff}Zoë"), "text/plain"),
        (&utf16("Zoë"), "text/plain; charset=utf-16le"),
        (b"Zo\xeb", "text/plain;Charset=\"ISO-8859-1\""),
    ];
    for (body, content_type) in cases {
        let written = write_declared(body, content_type, WriteFormat::ActiveXString).unwrap();
        assert_eq!((written.body.as_slice(), written.body_type), (b"Z\0o\0\xeb\0".as_slice(), 8));
    }
    assert_eq!(write(b"Zo\xeb", WriteFormat::XmlString).unwrap_err().to_string(), "it is not valid UTF-8 text");
    assert!(write_declared(b"a", "text/plain; charset=klingon", WriteFormat::XmlString).is_err());
}
