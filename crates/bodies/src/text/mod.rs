//! Finds the encoding of a text from MSMQ, and decodes it without its byte order mark, trailing NULs and MLLP frame.

pub(crate) mod evidence;
mod hl7;

use std::borrow::Cow;

use encoding_rs::{Encoding, ISO_2022_JP, UTF_8, UTF_16BE, UTF_16LE};
use serde::de::IgnoredAny;

use self::evidence::is_8_bit_text;
pub(crate) use self::hl7::MllpFrame;
use crate::decode_error::{BodyDecodeError, malformed, unsupported};
use crate::xml::encoding::{declared_encoding, has_declaration};
use crate::{Charset, CodePage, xml};

const BYTE_ORDER_MARK: char = '\u{feff}';

const NO_CODE_PAGE: &str = "its 8-bit text goes beyond ASCII, and nothing names its encoding; set \
    to.code_page to that of the sender, such as \"windows-1252\" or \"utf-8\"";

/// A text, and the charset that its bytes had.
pub(crate) struct Decoded<'a> {
    pub(crate) text: Cow<'a, str>,
    pub(crate) charset: Charset,
}

/// What decoding removes from a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Wrapping {
    pub(crate) has_byte_order_mark: bool,
    pub(crate) frame: Option<MllpFrame>,
    /// The number of zero bytes at the end.
    pub(crate) nuls: usize,
}

/// Decodes a body of type 8 or 31.
pub(crate) fn decode_wide(body: &[u8], code_page: Option<CodePage>) -> Result<Decoded<'_>, BodyDecodeError> {
    // `XmlMessageFormatter` writes UTF-8, whatever body type the program sets afterwards.
    if has_declaration(body) {
        return decode_untyped(body, code_page);
    }
    decode(body, if body.starts_with(&[0xfe, 0xff]) { UTF_16BE } else { UTF_16LE })
}

/// Decodes a body of type 30.
pub(crate) fn decode_ansi(body: &[u8], code_page: Option<CodePage>) -> Result<Decoded<'_>, BodyDecodeError> {
    let charset = ansi_charset(body, code_page)?;
    Ok(Decoded { charset, ..decode(content(body).0, charset.encoding())? })
}

/// Returns the charset of a body of type 30.
pub(crate) fn ansi_charset(body: &[u8], code_page: Option<CodePage>) -> Result<Charset, BodyDecodeError> {
    let (body, marked) = content(body);
    if let Some(encoding) = marked {
        return Ok(Charset::new(encoding));
    }
    let declared = match declared_encoding(body) {
        Err(_) if body.is_ascii() => None,
        declared => declared?.or_else(|| hl7::charset(body)),
    };
    // Text in a multi-byte code page is often valid UTF-8 by chance.
    let is_utf8_distinct = code_page.is_none_or(|page| page.charset().encoding().is_single_byte());
    let own = match (declared, str::from_utf8(body)) {
        // A string keeps its declaration when a program converts it to the code page. UTF-8 that is damaged after a
        // valid start is an error.
        (Some(declared), Err(error))
            if declared == UTF_8 && (!is_utf8_distinct || body[..error.valid_up_to()].is_ascii()) =>
        {
            None
        }
        // XML and JSON are UTF-8 by default.
        (None, Ok(text)) if is_utf8_distinct && !text.is_ascii() && (xml::is_xml(body) || is_json(text)) => Some(UTF_8),
        (declared, _) => declared,
    };
    match own.map(Charset::new).or(code_page.map(CodePage::charset)) {
        Some(charset) => Ok(charset),
        None if body.is_ascii() => Ok(Charset::ASCII),
        None => unsupported(NO_CODE_PAGE),
    }
}

/// Decodes a body whose type names no encoding.
pub(crate) fn decode_untyped(body: &[u8], code_page: Option<CodePage>) -> Result<Decoded<'_>, BodyDecodeError> {
    let (body, marked) = content(body);
    if let Some(encoding) = marked {
        return decode(body, encoding);
    }
    if let Some(encoding) = declared_encoding(body)? {
        return decode(body, encoding);
    }
    match hl7::charset(body).or(code_page.map(|page| page.charset().encoding())) {
        // It uses only seven bits, so it would pass as UTF-8.
        Some(encoding) if encoding == ISO_2022_JP => decode(body, encoding),
        Some(encoding) => decode(body, UTF_8).or_else(|_| decode(body, encoding)),
        None => {
            decode(body, UTF_8).or_else(|why| if is_8_bit_text(body) { unsupported(NO_CODE_PAGE) } else { Err(why) })
        }
    }
}

/// Returns whether the first bytes are those of a text, whatever follows.
pub(crate) fn starts_like_text(body: &[u8]) -> bool {
    let (body, marked) = content(body);
    marked.is_some() || xml::is_xml(body) || hl7::is_message(body)
}

/// Returns whether the text is a JSON object or array.
pub(crate) fn is_json(text: &str) -> bool {
    text.trim_start().starts_with(['{', '[']) && is_json_value(text)
}

pub(crate) fn is_json_value(text: &str) -> bool {
    serde_json::from_str::<IgnoredAny>(text).is_ok()
}

/// Returns whether the text has no control characters other than white space.
pub(crate) fn is_plain(text: &str) -> bool {
    !text.contains(|letter: char| letter.is_control() && !letter.is_whitespace())
}

/// Returns the bytes to decode, and their encoding if the first of them show it.
fn content(body: &[u8]) -> (&[u8], Option<&'static Encoding>) {
    // A frame can be part of the encoded text, or be added to its bytes.
    if let Some(encoding) = marked_encoding(body) {
        return (body, Some(encoding));
    }
    let content = hl7::framed(without_nuls(body)).map_or(body, |range| &body[range]);
    match marked_encoding(content) {
        Some(encoding) => (content, Some(encoding)),
        None => (without_nuls(content), None),
    }
}

/// Detects a byte order mark, or the start of XML, JSON or HL7 in UTF-16: `Encoding.GetBytes` writes no mark.
fn marked_encoding(body: &[u8]) -> Option<&'static Encoding> {
    match body {
        [b'<', 0, ..] | [b'{' | b'[' | hl7::START_BLOCK, 0, 1..=0x7f, 0, ..] | [b'M', 0, b'S', 0, b'H', 0, ..] => {
            Some(UTF_16LE)
        }
        [0, b'<', ..] | [0, b'{' | b'[', 0, 1..=0x7f, ..] => Some(UTF_16BE),
        _ => Encoding::for_bom(body).map(|(encoding, _)| encoding),
    }
}

/// C programs send a trailing NUL, and `MemoryStream.GetBuffer` leaves many.
fn without_nuls(body: &[u8]) -> &[u8] {
    &body[..body.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)]
}

fn decode<'a>(body: &'a [u8], encoding: &'static Encoding) -> Result<Decoded<'a>, BodyDecodeError> {
    let is_utf16 = encoding == UTF_16LE || encoding == UTF_16BE;
    let length = match without_nuls(body).len() {
        length if !is_utf16 => length,
        // An odd length is an error, unless padding causes it.
        length if body.len().is_multiple_of(2) || body.ends_with(&[0, 0]) => length.next_multiple_of(2),
        _ => body.len(),
    };
    let text = match encoding.decode_without_bom_handling_and_without_replacement(&body[..length]) {
        Some(Cow::Borrowed(text)) => Ok(bare(text).into()),
        Some(Cow::Owned(text)) if bare(&text).len() == text.len() => Ok(text.into()),
        Some(Cow::Owned(text)) => Ok(bare(&text).to_owned().into()),
        None if is_utf16 => malformed("its text is not UTF-16"),
        None if xml::is_xml(body) => {
            malformed(format!("its XML is not valid in its declared encoding {}", encoding.name()))
        }
        None => malformed(format!("its text is not valid {}", encoding.name())),
    }?;
    Ok(Decoded { text, charset: Charset::new(encoding) })
}

/// Returns what decoding from `charset` removes from a body.
pub(crate) fn wrapping(body: &[u8], charset: Charset) -> Wrapping {
    let unpadded = without_nuls(body);
    let around = hl7::framed(unpadded).filter(|_| marked_encoding(body).is_none());
    let encoded = around.clone().map_or(body, |range| &body[range]);
    let mark = Encoding::for_bom(encoded).filter(|(marked, _)| *marked == charset.encoding());
    let is_framed_text =
        || hl7::framed(charset.encoding().decode(encoded).0.trim_end_matches('\0').as_bytes()).is_some();
    let frame = match around {
        Some(_) => Some(MllpFrame::AroundBytes),
        None => (encoded.iter().take(4).any(|byte| *byte == hl7::START_BLOCK) && is_framed_text())
            .then_some(MllpFrame::InText),
    };
    // The last character of UTF-16 may end with a zero byte.
    let is_wide = charset.is_wide() && frame != Some(MllpFrame::AroundBytes);
    let length = if is_wide { unpadded.len().next_multiple_of(2) } else { unpadded.len() };
    Wrapping { has_byte_order_mark: mark.is_some(), frame, nuls: body.len().saturating_sub(length) }
}

/// Returns decoded text without byte order marks and frame.
fn bare(text: &str) -> &str {
    let text = text.trim_start_matches(BYTE_ORDER_MARK);
    hl7::framed(text.as_bytes()).map_or(text, |range| text[range].trim_start_matches(BYTE_ORDER_MARK))
}
