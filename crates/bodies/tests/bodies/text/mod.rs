//! Text, code pages and framing.

mod reading;
mod writing;

use msmq_bodies::CodePage;

use crate::common::text::code_page;

fn utf16_big_endian(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

#[test]
fn code_pages_have_the_names_that_windows_users_know() {
    for (expected, names) in [
        ("windows-1251", &["windows-1251", "1251", "cp1251", "CP-1251", "Windows 1251", "win1251", " 1251 "][..]),
        ("windows-1252", &["1252", "iso-8859-1", "latin1", "28591"]),
        ("windows-874", &["874", "cp874"]),
        ("Shift_JIS", &["932", "cp932", "shift_jis", "Shift-JIS", "windows-31j"]),
        ("GBK", &["936", "gb2312"]),
        ("EUC-KR", &["949", "ks_c_5601-1987"]),
        ("Big5", &["950", "big5"]),
        ("IBM866", &["866", "cp866"]),
        ("ISO-8859-15", &["28605", "iso-8859-15"]),
        ("UTF-8", &["utf-8", "UTF8", "65001", "cp65001"]),
    ] {
        for name in names {
            assert_eq!(code_page(name).name(), expected, "{name}");
        }
    }
}

#[test]
fn other_encodings_are_not_code_pages() {
    for (because, names) in [
        ("is UTF-16", &["utf-16", "UTF-16BE", "unicode", "1200", "1201"][..]),
        ("is an OEM code page", &["437", "cp850", "IBM852"]),
        ("is not a supported", &["replacement", "iso-2022-kr", "x-user-defined", "iso-2022-jp", "us-ascii"]),
        ("is not a supported", &["", "0", "37", "1259", "99999999999", "ansi", "é1"]),
    ] {
        for name in names {
            let why = name.parse::<CodePage>().unwrap_err().to_string();
            assert!(why.starts_with(&format!("{name:?} {because}")), "{why}");
        }
    }
}
