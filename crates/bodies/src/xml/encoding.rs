//! Recognizes XML, and reads and changes the encoding in its declaration.

use std::borrow::Cow;
use std::ops::Range;

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};

use crate::decode_error::{BodyDecodeError, unsupported};
use crate::{CodePage, charset, text};

/// Returns whether a body starts like XML, in an ASCII-compatible encoding or UTF-16.
pub fn is_xml(body: &[u8]) -> bool {
    let body = Encoding::for_bom(body).map_or(body, |(_, length)| &body[length..]);
    let mut letters = body.iter().filter(|byte| **byte != 0).skip_while(|byte| byte.is_ascii_whitespace());
    letters.next() == Some(&b'<')
        && letters.next().is_some_and(|byte| byte.is_ascii_alphabetic() || b"?!_".contains(byte) || *byte >= 0x80)
}

/// Decodes XML to text, using the encoding indicated by its byte order mark, first bytes or declaration.
pub(crate) fn decode(body: &[u8]) -> Result<Cow<'_, str>, BodyDecodeError> {
    Ok(text::decode_untyped(body, Some(CodePage::of(UTF_8)))?.text)
}

/// Returns the encoding that the declaration of 8-bit XML names.
pub(crate) fn declared_encoding(body: &[u8]) -> Result<Option<&'static Encoding>, BodyDecodeError> {
    /// The limit of RFC 2978. Anything longer is content, which a reason must not quote.
    const LONGEST_NAME: usize = 40;
    let Some(range) = value_range(body, "encoding") else { return Ok(None) };
    if range.len() > LONGEST_NAME {
        return unsupported("its XML has an encoding that is unknown");
    }
    let name = String::from_utf8_lossy(&body[range]);
    match charset::encoding_named(&name) {
        // The bytes are not UTF-16, so the XML was declared as a string and encoded later.
        Some(encoding) if encoding == UTF_16LE || encoding == UTF_16BE => Ok(None),
        Some(encoding) => Ok(Some(encoding)),
        None => unsupported(format!("its XML has the encoding {name:?}, which is unknown")),
    }
}

/// Returns whether 8-bit text starts with an XML declaration.
pub(crate) fn has_declaration(body: &[u8]) -> bool {
    // A string that was made from the bytes of a stream begins with their byte order mark.
    let rest = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body).trim_ascii_start().strip_prefix(b"<?xml");
    rest.and_then(<[u8]>::first).is_some_and(u8::is_ascii_whitespace)
}

/// Returns the range of a value in the XML declaration. ASCII quotes surround it.
fn value_range(body: &[u8], name: &str) -> Option<Range<usize>> {
    if !has_declaration(body) {
        return None;
    }
    let declaration = &body[..body.iter().position(|byte| *byte == b'>')?];
    let after_name = declaration.windows(name.len()).position(|word| word == name.as_bytes())? + name.len();
    let quoted = declaration[after_name..].trim_ascii_start().strip_prefix(b"=")?.trim_ascii_start();
    let [quote @ (b'"' | b'\''), value @ ..] = quoted else { return None };
    let start = declaration.len() - value.len();
    Some(start..start + value.iter().position(|byte| byte == quote)?)
}

/// Returns the XML with its declared encoding changed to UTF-8.
pub(crate) fn declared_as_utf8(text: &str) -> Cow<'_, str> {
    declared_as(text, "utf-8")
}

/// Returns the XML with `encoding` in its declaration. Text without a declaration is unchanged.
pub(crate) fn declared_as<'a>(text: &'a str, encoding: &str) -> Cow<'a, str> {
    if let Some(name) = value_range(text.as_bytes(), "encoding") {
        if text[name.clone()].eq_ignore_ascii_case(encoding) {
            return text.into();
        }
        return [&text[..name.start], encoding, &text[name.end..]].concat().into();
    }
    match value_range(text.as_bytes(), "version") {
        // Parsers detect UTF-8 and UTF-16 without a name.
        Some(version) if !matches!(encoding, "utf-8" | "utf-16") => {
            let (head, tail) = text.split_at(version.end + 1);
            // The same quote, in case the XML is quoted in turn.
            let quote = &head[version.end..];
            [head, " encoding=", quote, encoding, quote, tail].concat().into()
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
