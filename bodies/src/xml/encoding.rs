use std::borrow::Cow;
use std::ops::Range;

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};

use crate::decode_error::{BodyDecodeError, malformed, unsupported};

/// Returns whether a body starts like XML, in an ASCII-compatible encoding or UTF-16.
pub(crate) fn is_xml(body: &[u8]) -> bool {
    let body = Encoding::for_bom(body).map_or(body, |(_, length)| &body[length..]);
    let mut letters = body.iter().filter(|byte| **byte != 0).skip_while(|byte| byte.is_ascii_whitespace());
    letters.next() == Some(&b'<')
        && letters.next().is_some_and(|byte| byte.is_ascii_alphabetic() || b"?!_".contains(byte) || *byte >= 0x80)
}

/// Decodes XML to text, using the encoding indicated by its byte order mark, first bytes or declaration.
pub(crate) fn decode(body: &[u8]) -> Result<Cow<'_, str>, BodyDecodeError> {
    let (encoding, body) = match (Encoding::for_bom(body), body) {
        (Some((encoding, length)), _) => (encoding, &body[length..]),
        (None, [b'<', 0, ..]) => (UTF_16LE, body),
        (None, [0, b'<', ..]) => (UTF_16BE, body),
        _ => (declared(body)?, body),
    };
    match encoding.decode_without_bom_handling(body) {
        // C programs send a trailing NUL, and `MemoryStream.GetBuffer` leaves many.
        (text, false) if text.ends_with('\0') => Ok(text.trim_end_matches('\0').to_owned().into()),
        (text, false) => Ok(text),
        _ => malformed(format!("its XML is not valid in its declared encoding {}", encoding.name())),
    }
}

fn declared(body: &[u8]) -> Result<&'static Encoding, BodyDecodeError> {
    // The declaration is short, and ASCII in all remaining encodings.
    let head: String = body.iter().take(200).map(|byte| char::from(*byte)).collect();
    let Some(name) = encoding_name(&head).map(|range| &head[range]) else { return Ok(UTF_8) };
    match Encoding::for_label(name.as_bytes()) {
        // The bytes are not UTF-16, so the XML was declared as a string and encoded as UTF-8 later.
        Some(encoding) if encoding == UTF_16LE || encoding == UTF_16BE => Ok(UTF_8),
        Some(encoding) => Ok(encoding),
        None => unsupported(format!("its XML has the encoding {name:?}, which is unknown")),
    }
}

/// Returns the range of the encoding name in the XML declaration.
fn encoding_name(text: &str) -> Option<Range<usize>> {
    let declaration = text.strip_prefix("<?xml").and_then(|_| text.split_once("?>")).map(|(head, _)| head)?;
    let start = declaration.find("encoding")? + "encoding".len();
    let value = declaration[start..].trim_start().strip_prefix('=')?.trim_start();
    let quote = value.chars().next().filter(|quote| matches!(quote, '"' | '\''))?;
    let start = declaration.len() - value.len() + 1;
    let length = declaration[start..].find(quote)?;
    Some(start..start + length)
}

/// Returns the XML with its declared encoding changed to UTF-8.
pub(crate) fn declared_as_utf8(text: &str) -> Cow<'_, str> {
    match encoding_name(text) {
        Some(range) if !text[range.clone()].eq_ignore_ascii_case("utf-8") => {
            let mut text = text.to_owned();
            text.replace_range(range, "utf-8");
            text.into()
        }
        _ => text.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_encoding_that_xml_declares_is_read() {
        let text = |encoding: &str| format!("<?xml version='1.0' encoding='{encoding}' ?><a>Zoë</a>");
        let wide = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
        let latin = |text: &str| text.chars().map(|letter| letter as u8).collect::<Vec<_>>();
        for (body, encoding) in [
            (text("utf-8").into_bytes(), "utf-8"),
            (latin(&text("ISO-8859-1")), "ISO-8859-1"),
            (latin(&text("windows-1252")), "windows-1252"),
            (wide(&text("utf-16")), "utf-16"),
            // Text that was declared before it became UTF-8.
            (text("utf-16").into_bytes(), "utf-16"),
            ([&[0xff, 0xfe][..], &wide(&text("utf-16"))].concat(), "utf-16"),
            ([&[0xef, 0xbb, 0xbf][..], text("utf-8").as_bytes()].concat(), "utf-8"),
        ] {
            assert!(is_xml(&body), "{encoding}");
            let decoded = decode(&body).expect(encoding);
            assert_eq!(decoded, text(encoding));
            assert_eq!(declared_as_utf8(&decoded), text("utf-8"));
        }
        assert!(decode(text("klingon").as_bytes()).is_err());
        assert!(decode(&latin(&text("utf-8"))).is_err());
        assert!(!is_xml(b"< 5") && !is_xml(b"hello") && !is_xml(b"<"));
    }
}
