//! The parts of HL7 version 2 that affect decoding: the MLLP frame, and the charset in the field MSH-18.

use std::ops::Range;

use encoding_rs::{BIG5, EUC_KR, Encoding, GB18030, ISO_2022_JP, UTF_8};

use crate::charset;

pub(super) const START_BLOCK: u8 = 0x0b;
const END_BLOCK: u8 = 0x1c;

/// Where a text has its MLLP frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MllpFrame {
    /// It is encoded with the text.
    InText,
    /// It is added to the encoded text.
    AroundBytes,
}

impl MllpFrame {
    pub(crate) const START: &str = "\x0b";
    pub(crate) const END: &str = "\x1c\r";
}

/// Returns the range of the content if the body is exactly one MLLP frame. ASCII bytes surround it.
pub(super) fn framed(body: &[u8]) -> Option<Range<usize>> {
    let ([START_BLOCK, content @ .., END_BLOCK, b'\r', b'\n']
    | [START_BLOCK, content @ .., END_BLOCK, b'\r']
    | [START_BLOCK, content @ .., END_BLOCK]) = body
    else {
        return None;
    };
    let is_several = content.windows(3).any(|bytes| matches!(bytes, [END_BLOCK, b'\r', START_BLOCK | b'\n']));
    (!is_several).then_some(1..1 + content.len())
}

pub(super) fn is_message(body: &[u8]) -> bool {
    matches!(body, [b'M', b'S', b'H', separator, ..] if separator.is_ascii_punctuation())
}

/// Returns the first charset in MSH-18 that is known and goes beyond ASCII.
pub(super) fn charset(body: &[u8]) -> Option<&'static Encoding> {
    let [b'M', b'S', b'H', field_separator, _, repetition_separator, ..] = body else { return None };
    let header = body.split(|byte| matches!(byte, b'\r' | b'\n')).next().filter(|_| is_message(body))?;
    // MSH-1 is the separator itself.
    let field = header.split(|byte| byte == field_separator).nth(17)?;
    field.split(|byte| byte == repetition_separator).find_map(|name| encoding(str::from_utf8(name).ok()?.trim()))
}

/// Looks up a name of HL7's table 0211, or one of the usual names, which many senders write instead.
fn encoding(name: &str) -> Option<&'static Encoding> {
    if let Some(part) = name.strip_prefix("8859/") {
        return charset::encoding_named(&format!("iso-8859-{part}"));
    }
    match name {
        "" => None,
        "UNICODE UTF-8" => Some(UTF_8),
        "GB 18030-2000" => Some(GB18030),
        "KS X 1001" => Some(EUC_KR),
        "BIG-5" => Some(BIG5),
        "ISO IR87" => Some(ISO_2022_JP),
        name if charset::is_ascii_name(name) => None,
        // The header was read as 8-bit text, so a name of UTF-16 is out of date.
        name => charset::encoding_named(name).filter(|encoding| encoding.is_ascii_compatible()),
    }
}
