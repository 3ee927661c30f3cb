//! The charset of published text, and its encoding for MSMQ.

use std::borrow::Cow;

use msmq_bodies::{Charset, CharsetError, WriteFormat, WriteOptions, encode_body, transcode};
use test_support::body_encoders::utf16;

use super::utf16_big_endian;
use crate::common::text::code_page;

fn charset(name: &str) -> Charset {
    Charset::declared(None, Some(name)).unwrap().unwrap()
}

fn declared(content_type: &str, content_encoding: &str) -> Result<Option<&'static str>, CharsetError> {
    Charset::declared(Some(content_type), Some(content_encoding)).map(|charset| charset.map(Charset::name))
}

fn activex_string(body: &[u8], content_encoding: &str) -> Result<Vec<u8>, String> {
    let mut options = WriteOptions::new(WriteFormat::ActiveXString);
    options.content_encoding = Some(content_encoding.to_owned());
    encode_body(body, "text/plain", &options).map(|written| written.body).map_err(|why| why.to_string())
}

#[test]
fn charsets_have_the_names_of_java_python_and_node() {
    for (expected, names) in [
        ("UTF-8", &["UTF-8", "utf8", "utf_8", "utf-8-sig", "\"utf-8\"", "identity, utf-8"][..]),
        ("UTF-16", &["UTF-16", "utf_16", "UnicodeLittle", "ucs2"]),
        ("UTF-16LE", &["utf-16le", "utf-16-le", "utf16le"]),
        ("UTF-16BE", &["UTF-16BE", "utf_16_be", "UnicodeBigUnmarked"]),
        ("windows-1252", &["ISO-8859-1", "ISO8859_1", "latin-1", "Cp1252"]),
        ("US-ASCII", &["US-ASCII", "ascii"]),
        ("Shift_JIS", &["MS932", "cp932", "shift_jis"]),
        ("EUC-KR", &["x-windows-949", "euc_kr"]),
    ] {
        for name in names {
            assert_eq!(declared("text/plain", name), Ok(Some(expected)), "{name}");
        }
    }
}

#[test]
fn the_charset_parameter_takes_precedence() {
    for content_type in [
        "text/plain;charset=koi8-r",
        "text/plain; format=flowed; CHARSET = \"KOI8-R\" ",
        r#"application/soap+xml; action="a\";charset=utf-8"; charset='koi8-r'"#,
    ] {
        assert_eq!(declared(content_type, "utf-8"), Ok(Some("KOI8-R")), "{content_type}");
    }
    assert_eq!(declared("text/plain; charset=", "utf-8"), Ok(Some("UTF-8")));
}

#[test]
fn other_content_encodings_are_not_charsets() {
    for coding in ["", "binary", "ascii-8bit", "identity", "7bit", "8bit", "base64", "quoted-printable", "text/plain"] {
        assert_eq!(declared("text/plain", coding), Ok(None), "{coding}");
        assert_eq!(activex_string("Käse".as_bytes(), coding), Ok(utf16("Käse")));
    }
    assert_eq!(Charset::declared(None, None), Ok(None));
}

#[test]
fn compressed_bodies_and_unknown_charsets_are_refused() {
    for coding in ["gzip", "GZIP", "x-gzip", "gzip:UTF-8", "gzip, UTF-8", "utf-8,gzip"] {
        assert_eq!(declared("text/plain; charset=utf-8", coding), Err(CharsetError::Compressed("gzip")));
    }
    assert_eq!(activex_string(b"x", "deflate, UTF-8").unwrap_err(), "it is compressed with deflate");
    for name in ["UTF-32", "utf-7", "cp437", "iso-2022-kr"] {
        assert_eq!(activex_string(b"x", name).unwrap_err(), format!("its charset {name:?} is unknown"));
    }
    assert_eq!(activex_string(b"\xff\xfe\0\0x\0\0\0", "").unwrap_err(), "its charset \"UTF-32\" is unknown");
}

#[test]
fn text_is_decoded_by_its_content_encoding() {
    for (body, name) in [
        ("Käse".into(), "UTF-8"),
        ("\u{feff}Käse".into(), "utf-8-sig"),
        (b"K\xe4se".into(), "ISO-8859-1"),
        // Java, Python and .NET.
        (utf16_big_endian("\u{feff}Käse"), "UTF-16"),
        (utf16("\u{feff}Käse"), "utf-16"),
        (utf16("Käse"), "utf-16"),
        (utf16_big_endian("Käse"), "UTF-16BE"),
    ] {
        assert_eq!(activex_string(&body, name), Ok(utf16("Käse")), "{name}");
        for (body_type, expected) in [(30, b"K\xe4se".into()), (8, utf16("Käse")), (31, utf16("Käse"))] {
            assert_eq!(
                transcode(&body, charset(name), body_type, Some(code_page("1252"))).unwrap(),
                expected,
                "{name}"
            );
        }
    }
    assert_eq!(activex_string("Käse".as_bytes(), "US-ASCII").unwrap_err(), "it is not valid US-ASCII text");
    let why = transcode(b"K\xe4se", Charset::UTF_8, 30, None).unwrap_err();
    assert_eq!(why.to_string(), "it is not valid UTF-8 text");
}

#[test]
fn xml_without_a_charset_is_decoded_by_its_declaration_unless_it_is_utf8() {
    let declaration = "<?xml version='1.0' encoding='windows-1251'?>";
    let text = format!("{declaration}<a>Чай</a>");
    for body in [[declaration.as_bytes(), b"<a>\xd7\xe0\xe9</a>"].concat(), text.clone().into()] {
        assert_eq!(activex_string(&body, ""), Ok(utf16(&text)));
    }
}

#[test]
fn the_first_character_that_the_code_page_lacks_is_named() {
    for (page, text, expected) in [
        ("1252", "Käse, чай", "it contains 'ч' (U+0447), which windows-1252 lacks"),
        ("1251", "чай 🍵", "it contains '🍵' (U+1F375), which windows-1251 lacks"),
        ("932", "茶 ¥5 ä", "it contains '¥' (U+00A5), which Shift_JIS lacks"),
        ("932", "茶 ä ¥5", "it contains 'ä' (U+00E4), which Shift_JIS lacks"),
    ] {
        assert_eq!(
            transcode(text.as_bytes(), Charset::UTF_8, 30, Some(code_page(page))).unwrap_err().to_string(),
            expected
        );
    }
}

#[test]
fn text_may_grow_in_a_code_page() {
    let text = "ß".repeat(1000);
    let encoded = transcode(text.as_bytes(), Charset::UTF_8, 30, Some(code_page("gb18030"))).unwrap();
    assert_eq!(encoded, b"\x81\x30\x89\x38".repeat(1000));
}

#[test]
fn an_xml_declaration_names_the_new_encoding() {
    let ansi =
        |xml: &str, page| transcode(xml.as_bytes(), Charset::UTF_8, 30, Some(code_page(page))).unwrap().into_owned();
    assert_eq!(
        ansi("<?xml version='1.0' standalone='yes'?><a>ä</a>", "1252"),
        b"<?xml version='1.0' encoding='windows-1252' standalone='yes'?><a>\xe4</a>"
    );
    assert_eq!(ansi("<a encoding='utf-8'>ä</a>", "1252"), b"<a encoding='utf-8'>\xe4</a>");
    let xml = |encoding| format!("<?xml version=\"1.0\" encoding=\"{encoding}\"?><a/>");
    assert_eq!(ansi(&xml("UTF-8"), "1251"), xml("windows-1251").as_bytes());
    assert_eq!(transcode(xml("UTF-8").as_bytes(), Charset::UTF_8, 8, None).unwrap(), utf16(&xml("utf-16")));
}

#[test]
fn bodies_that_need_no_change_are_borrowed() {
    let cases: [(&[u8], &str, u32); 5] = [
        (b"Tea\0", "utf-8", 30),
        (b"K\xe4se", "windows-1252", 30),
        // As it came from MSMQ, with a mark and half a surrogate pair.
        (b"\xff\xfe\x00\xd8", "utf-16le", 8),
        ("Käse".as_bytes(), "utf-8", 0),
        (b"\xff", "utf-8", 0x1011),
    ];
    for (body, name, body_type) in cases {
        let result = transcode(body, charset(name), body_type, None).unwrap();
        assert!(matches!(result, Cow::Borrowed(same) if same == body), "{name} {body_type}");
    }
}
