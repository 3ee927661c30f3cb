//! The encoding of text from MSMQ, and the bytes around it.

use msmq_bodies::BodyFormat;
use msmq_bodies::OutputFormat::{Json, Text};
use test_support::bodies::read;
use test_support::body_encoders::utf16;

use super::utf16_big_endian;
use crate::common::text::read_in;
use crate::common::{assert_unread, converted};

const UNTYPED: [u32; 4] = [0, 768, 0x1011, 0x2011];
/// "Чай" in windows-1251.
const TEA: &[u8] = b"\xd7\xe0\xe9";

fn xml(encoding: &str, content: &[u8]) -> Vec<u8> {
    [b"<?xml version='1.0' encoding='", encoding.as_bytes(), b"'?><a>", content, b"</a>"].concat()
}

fn hl7(charset: &str, name: &[u8]) -> Vec<u8> {
    let header = format!("MSH|^~\\&|LAB|A|HIS|B|20240506||ADT^A01|1|P|2.5|||AL|NE|DE|{charset}\rPID|1||7||");
    [header.as_bytes(), name, b"\r"].concat()
}

fn framed(content: &[u8]) -> Vec<u8> {
    [b"\x0b", content, b"\x1c\r"].concat()
}

/// Returns the ways in which programs wrap a text, other than bare UTF-8.
fn wrapped(text: &str) -> Vec<Vec<u8>> {
    let marked = format!("\u{feff}{text}");
    vec![
        marked.clone().into(),
        format!("{text}\0").into(),
        [marked.as_bytes(), &[0; 200]].concat(),
        utf16(&marked),
        utf16_big_endian(&marked),
        [utf16(&marked), vec![0; 200]].concat(),
        [utf16(&marked), vec![0; 201]].concat(),
        framed(text.as_bytes()),
        [framed(marked.as_bytes()), vec![0; 3]].concat(),
        framed(&utf16(&marked)),
        utf16(&format!("\x0b{text}\x1c\r")),
    ]
}

#[test]
fn the_declaration_of_xml_counts_in_every_body_type() {
    let expected = xml("utf-8", "Чай".as_bytes());
    let with_long_declaration = |encoding: &str, content: &[u8]| {
        let declaration = format!("\r\n<?xml version='1.0'{}encoding = \"{encoding}\"?><a>", " ".repeat(300));
        [declaration.as_bytes(), content, b"</a>"].concat()
    };
    for body_type in [0, 8, 30, 31, 0x1011] {
        for body in
            [xml("windows-1251", TEA), expected.clone(), utf16("<?xml version='1.0' encoding='utf-16'?><a>Чай</a>")]
        {
            assert_eq!(converted(&body, body_type, Text).as_bytes(), expected, "{body_type}");
            assert_eq!(read_in("932", &body, body_type, Text).unwrap().as_bytes(), expected, "{body_type}");
        }
        assert_eq!(
            converted(&with_long_declaration("cp1251", TEA), body_type, Text).as_bytes(),
            with_long_declaration("utf-8", "Чай".as_bytes())
        );
    }
    let string = r#""<?xml version='1.0' encoding='windows-1251'?><a>Чай</a>""#;
    assert_eq!(converted(&xml("windows-1251", TEA), 30, Json), string);
}

#[test]
fn other_processing_instructions_declare_nothing() {
    let xml = "<?xml-stylesheet encoding='windows-1251'?><a>Чай</a>";
    assert_eq!(converted(xml.as_bytes(), 0, Text), xml);
}

#[test]
fn a_string_that_was_converted_after_its_declaration_is_in_the_code_page() {
    for declared in ["utf-8", "utf-16"] {
        assert_unread(&xml(declared, b"K\xe4se"), 30, "to.code_page");
        assert_eq!(read_in("1251", &xml(declared, TEA), 30, Text).unwrap().as_bytes(), xml("utf-8", "Чай".as_bytes()));
    }
    assert_eq!(converted(&xml("IBM437", b"Tea"), 30, Text).as_bytes(), xml("utf-8", b"Tea"));
}

#[test]
fn xml_and_json_in_8_bit_strings_are_utf8_if_they_can_be() {
    for text in [r#"{"a":"Käse"}"#, "<a>Käse</a>", "<?xml version='1.0'?><a>Käse</a>"] {
        assert_eq!(converted(format!("{text}\0").as_bytes(), 30, Text), text);
    }
    assert_eq!(read_in("1252", b"{\"a\":\"K\xe4se\"}", 30, Text).unwrap(), r#"{"a":"Käse"}"#);
    assert_unread("Käse".as_bytes(), 30, "to.code_page");
    // These bytes are also UTF-8 for "é".
    assert_eq!(read_in("936", b"[\"\xc3\xa9\"]", 30, Text).unwrap(), r#"["茅"]"#);
}

#[test]
fn json_is_read_however_it_is_wrapped() {
    let json = r#"{"a": "Мир Ā"}"#;
    for body in wrapped(json).into_iter().chain([utf16(json), utf16_big_endian(json)]) {
        for (body_type, wanted) in UNTYPED.into_iter().flat_map(|body_type| [(body_type, Text), (body_type, Json)]) {
            let read = read(&body, body_type, wanted).unwrap();
            assert_eq!(
                (&*read.body, read.content_type, read.form),
                (json.as_bytes(), "application/json", Some(BodyFormat::Text))
            );
        }
        assert_eq!(converted(&body, 30, Text), json);
    }
}

#[test]
fn plain_text_is_read_however_it_is_wrapped() {
    // In UTF-16, one byte of the last letter is zero.
    for text in ["MSH|1\rPID|Zoë", "MSH|1\rPID|Ā"] {
        for body in wrapped(text) {
            for (body_type, wanted) in [(0, Text), (0, Json), (0x1011, Text)] {
                let read = read(&body, body_type, wanted).unwrap();
                assert_eq!(
                    (&*read.body, read.content_type, read.form),
                    (text.as_bytes(), "text/plain", Some(BodyFormat::Text))
                );
            }
        }
    }
    assert_eq!(converted("\u{feff}".as_bytes(), 0, Text), "");
}

#[test]
fn xml_is_read_however_it_is_wrapped() {
    for body in wrapped("<Заказ>Ā</Заказ>") {
        for body_type in UNTYPED {
            assert_eq!(converted(&body, body_type, Json), r#"{"Заказ":"Ā"}"#);
        }
    }
}

#[test]
fn strings_are_read_however_they_are_wrapped() {
    for body in wrapped("MSH|1\rPID|2\r") {
        assert_eq!(converted(&body, 30, Json), r#""MSH|1\rPID|2\r""#);
    }
    assert_eq!(converted("\u{feff}Käse".as_bytes(), 30, Text), "Käse");
    for body in [utf16("a\0Ā\r\0\0\0"), utf16("\x0ba\0Ā\r\x1c\r\0"), utf16_big_endian("\u{feff}a\0Ā\r\0")] {
        for body_type in [8, 31] {
            assert_eq!(converted(&body, body_type, Text), "a\0Ā\r");
        }
    }
}

#[test]
fn a_byte_array_with_plain_text_keeps_all_its_bytes_as_json() {
    assert_eq!(converted(b"ab\0", 0x1011, Json), r#""YWIA""#);
    assert_eq!(converted(b"\xff\xfea", 0x1011, Json), r#""//5h""#);
    assert_eq!(read_in("1251", TEA, 0x1011, Json).unwrap(), r#""1+Dp""#);
}

#[test]
fn only_a_single_complete_frame_is_removed() {
    for end in ["\x1c", "\x1c\r\n"] {
        assert_eq!(converted(format!("\x0bMSH|1\r{end}").as_bytes(), 0, Text), "MSH|1\r");
    }
    for text in ["\x0bMSH|1\r\x1c\r\x0bMSH|2\r\x1c\r", "MSH|1\r\x1c\r"] {
        assert_unread(text.as_bytes(), 0, "not recognized");
        assert_eq!(converted(text.as_bytes(), 30, Text), text);
    }
}

#[test]
fn hl7_is_read_in_the_charset_that_it_names() {
    let cases: [(&str, &[u8], &str); 7] = [
        ("8859/1", b"M\xfcller", "Müller"),
        ("8859/2", b"\xa3\xf3d\xbc", "Łódź"),
        ("8859/15", b"\xa4", "€"),
        ("UNICODE UTF-8", "Müller".as_bytes(), "Müller"),
        ("Windows-1251", TEA, "Чай"),
        ("GB 18030-2000", b"\xb2\xe8", "茶"),
        ("ASCII~ISO IR87", b"\x1b$BCc\x1b(B", "茶"),
    ];
    for (charset, name, expected) in cases {
        for body_type in [0, 30, 0x1011] {
            for body in [hl7(charset, name), framed(&hl7(charset, name))] {
                assert_eq!(converted(&body, body_type, Text).as_bytes(), hl7(charset, expected.as_bytes()));
            }
        }
    }
    for charset in ["", "ASCII", "UNICODE", "other"] {
        assert_eq!(read_in("1251", &hl7(charset, TEA), 0, Text).unwrap().as_bytes(), hl7(charset, "Чай".as_bytes()));
    }
    let already_converted = hl7("8859/1", "Müller".as_bytes());
    assert_eq!(read(&already_converted, 0, Text).unwrap().form, None);
}

#[test]
fn the_code_page_applies_to_text_that_declares_nothing() {
    let between = |start: &str, end: &str| [start.as_bytes(), TEA, end.as_bytes()].concat();
    assert_unread(TEA, 30, "to.code_page");
    assert_eq!(read_in("1251", TEA, 30, Json).unwrap(), r#""Чай""#);
    assert_unread(TEA, 0, "to.code_page");
    for body_type in UNTYPED {
        assert_eq!(read_in("1251", TEA, body_type, Text).unwrap(), "Чай");
        assert_eq!(read_in("1251", "Чай".as_bytes(), body_type, Text).unwrap(), "Чай");
        assert_eq!(read_in("1251", &between("[\"", "\"]"), body_type, Json).unwrap(), r#"["Чай"]"#);
        assert_eq!(read_in("1251", &between("<a>", "</a>"), body_type, Json).unwrap(), r#"{"a":"Чай"}"#);
        assert!(read_in("1251", &xml("utf-8", TEA), body_type, Json).is_err());
    }
}

#[test]
fn malformed_text_is_an_error() {
    for (page, body) in [("932", b"a\x83"), ("65001", b"a\xe4"), ("1253", b"a\xaa")] {
        let why = read_in(page, body, 30, Text).unwrap_err().to_string();
        assert!(why.starts_with("its text is not valid "), "{why}");
    }
    for body_type in [0, 30] {
        assert_unread(b"\xef\xbb\xbfK\xe4se", body_type, "not valid UTF-8");
        assert_unread(b"\xff\xfe\x00\xd8a\0", body_type, "not UTF-16");
        assert_unread(&xml("utf-8", b"\xc3\xa4\xc3"), body_type, "not valid in its declared encoding UTF-8");
        assert_unread(&xml("shift_jis", b"\x83"), body_type, "not valid in its declared encoding Shift_JIS");
        assert_unread(&xml("IBM437", b"\x84"), body_type, "\"IBM437\", which is unknown");
        assert_unread(&xml(&"é".repeat(2000), b""), body_type, "an encoding that is unknown");
        assert_unread(&hl7("UNICODE UTF-8", b"\xc3\xa4\xc3"), body_type, "not valid UTF-8");
    }
    assert_unread(b"abcd\0", 8, "not UTF-16");
}

#[test]
fn binary_data_is_not_text() {
    for body in [&[0; 4][..], b"a\0b\0", b"[\0\x12\x34", b"\xff\xfe\0\0a\0\0\0", b"\x01\x02\xff"] {
        assert_unread(body, 0, "not recognized");
        assert!(read_in("1251", body, 0x1011, Text).is_err());
    }
}
