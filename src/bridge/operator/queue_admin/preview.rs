//! Renders the start of a message body as text or hexadecimal.

use serde::{Deserialize, Serialize};

use crate::text::Hex;

/// The start of a message body, rendered for display.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BodyPreview {
    /// Whether `shown` is text or hexadecimal.
    pub form: BodyForm,
    /// The start of the body, as text or as two hexadecimal digits per byte.
    pub shown: String,
    /// The size of the whole body, in bytes.
    pub bytes: u64,
    /// Whether the preview is truncated.
    pub is_cut: bool,
}

/// How a body is shown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum BodyForm {
    /// Text.
    Text,
    /// Hexadecimal digits.
    #[default]
    Hex,
}

/// `VT_BSTR` and `VT_LPWSTR` (MS-MQMQ 2.2.12): UTF-16, little-endian.
const WIDE: [u32; 2] = [8, 31];
/// The byte order mark of UTF-16, little-endian.
const BYTE_ORDER_MARK: [u8; 2] = [0xFF, 0xFE];

/// Renders at most `limit` bytes of a body, as text if they are printable and as hexadecimal otherwise.
///
/// A body counts as UTF-16 only if its type or a byte order mark declares it, because almost any bytes are valid
/// UTF-16.
pub(crate) fn preview(body: &[u8], body_type: u32, limit: usize) -> BodyPreview {
    let head = &body[..body.len().min(limit)];
    let is_whole = head.len() == body.len();
    let text = match head.strip_prefix(&BYTE_ORDER_MARK) {
        Some(wide) => utf16(wide, is_whole),
        None if WIDE.contains(&body_type) => utf16(head, is_whole),
        None => utf8(head, is_whole),
    };
    let (form, shown) = match text.filter(|text| is_readable(text)) {
        Some(text) => (BodyForm::Text, text),
        None => (BodyForm::Hex, Hex(head).to_string()),
    };
    BodyPreview { form, shown, bytes: body.len() as u64, is_cut: !is_whole }
}

/// Decodes UTF-8, dropping a character that truncation has split.
fn utf8(head: &[u8], is_whole: bool) -> Option<String> {
    match std::str::from_utf8(head) {
        Ok(text) => Some(text.to_owned()),
        Err(error) if !is_whole && error.error_len().is_none() => {
            std::str::from_utf8(&head[..error.valid_up_to()]).ok().map(ToOwned::to_owned)
        }
        Err(_) => None,
    }
}

fn utf16(head: &[u8], is_whole: bool) -> Option<String> {
    let (pairs, rest) = head.as_chunks::<2>();
    if is_whole && !rest.is_empty() {
        return None;
    }
    let mut units: Vec<u16> = pairs.iter().map(|pair| u16::from_le_bytes(*pair)).collect();
    if !is_whole && units.last().is_some_and(|last| (0xD800..0xDC00).contains(last)) {
        units.pop();
    }
    // COM strings often end with a NUL.
    if is_whole && units.last() == Some(&0) {
        units.pop();
    }
    String::from_utf16(&units).ok()
}

/// Whether the text has no control characters other than line ends and tabs.
fn is_readable(text: &str) -> bool {
    text.chars().all(|letter| !letter.is_control() || matches!(letter, '\t' | '\n' | '\r'))
}

#[cfg(test)]
mod tests {
    use super::*;

    const BYTES: u32 = 0x1011;

    fn shown(body: &[u8], body_type: u32, limit: usize) -> (BodyForm, String, bool) {
        let preview = preview(body, body_type, limit);
        assert_eq!(preview.bytes, body.len() as u64);
        (preview.form, preview.shown, preview.is_cut)
    }

    #[test]
    fn text_is_shown_as_text_and_anything_else_in_hex() {
        let text = |text: &str| (BodyForm::Text, text.to_owned(), false);
        let wide: Vec<u8> = "Grüße 🦀".encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(shown("Grüße 🦀\r\n\t.".as_bytes(), BYTES, 100), text("Grüße 🦀\r\n\t."));
        assert_eq!(shown(&wide, 31, 100), text("Grüße 🦀"));
        assert_eq!(shown(&[&wide[..], &[0, 0]].concat(), 8, 100), text("Grüße 🦀"));
        assert_eq!(shown(&[&[0xFF, 0xFE], &wide[..]].concat(), 0, 100), text("Grüße 🦀"));
        assert_eq!(shown(b"", 0, 100), text(""));
        let hex = |text: &str| (BodyForm::Hex, text.to_owned(), false);
        // Almost any even number of bytes is valid UTF-16, so the body has to declare it.
        assert_eq!(shown(&[0x61, 0, 0x62, 0], BYTES, 100), hex("61006200"));
        assert_eq!(shown(&[0xC3, 0x28], 30, 100), hex("c328"));
        assert_eq!(shown(b"a\x1b[31mb", 30, 100), hex("611b5b33316d62"), "no control characters");
        assert_eq!(shown(&[0x00, 0xD8], 31, 100), hex("00d8"));
        assert_eq!(shown(&[0x41, 0, 0x42], 31, 100), hex("410042"));
    }

    #[test]
    fn truncation_respects_character_boundaries() {
        let narrow = "aü🦀".as_bytes();
        for (limit, wanted) in [(0, ""), (1, "a"), (2, "a"), (3, "aü"), (4, "aü"), (6, "aü")] {
            assert_eq!(shown(narrow, BYTES, limit), (BodyForm::Text, wanted.to_owned(), true), "{limit}");
        }
        let wide: Vec<u8> = "a🦀".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for (limit, wanted) in [(1, ""), (2, "a"), (3, "a"), (4, "a"), (5, "a")] {
            assert_eq!(shown(&wide, 31, limit), (BodyForm::Text, wanted.to_owned(), true), "{limit}");
        }
        assert_eq!(shown(&[0xFF; 10], BYTES, 3), (BodyForm::Hex, "ffffff".to_owned(), true));
    }
}
