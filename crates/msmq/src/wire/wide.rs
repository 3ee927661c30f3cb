use std::fmt;

use bytes::Bytes;

/// A NUL-terminated UTF-16LE string, stored as its wire bytes without the NUL.
///
/// Real labels and queue names contain what the grammar forbids, including unpaired surrogates, so the bytes are
/// authoritative and the conversion to text is lossy.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct WideText(Bytes);

impl WideText {
    /// The empty string.
    pub const EMPTY: Self = Self(Bytes::new());

    /// Encodes a Rust string.
    pub fn from_text(text: &str) -> Self {
        if text.is_ascii() {
            return Self(text.bytes().flat_map(|byte| [byte, 0]).collect::<Vec<_>>().into());
        }
        let mut bytes = Vec::with_capacity(2 * text.len());
        text.encode_utf16().for_each(|unit| bytes.extend_from_slice(&unit.to_le_bytes()));
        Self(bytes.into())
    }

    /// Wraps wire bytes without the NUL. Returns `None` if their number is odd.
    pub fn from_wire(bytes: Bytes) -> Option<Self> {
        bytes.len().is_multiple_of(2).then_some(Self(bytes))
    }

    /// Returns a copy that does not keep the original packet in memory.
    #[must_use]
    pub fn detached(&self) -> Self {
        Self(Bytes::copy_from_slice(&self.0))
    }

    /// Returns the wire bytes, without the NUL.
    pub const fn as_wire(&self) -> &Bytes {
        &self.0
    }

    /// Returns the number of UTF-16 code units, without the NUL.
    pub const fn units(&self) -> usize {
        self.0.len() / 2
    }

    /// Returns whether the string has an embedded NUL, at which most readers would truncate it.
    pub fn has_nul(&self) -> bool {
        self.0.as_chunks().0.contains(&[0, 0])
    }

    /// Returns whether the string is empty.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether the string equals `text`.
    pub fn is(&self, text: &str) -> bool {
        text.encode_utf16().flat_map(u16::to_le_bytes).eq(self.0.iter().copied())
    }

    /// Converts to a `String`, replacing invalid UTF-16 with U+FFFD.
    pub fn to_text(&self) -> String {
        let units = || self.0.as_chunks().0.iter().map(|unit| u16::from_le_bytes(*unit));
        // Most names and labels are ASCII, which needs no decoder.
        if units().all(|unit| unit < 0x80)
            && let Ok(text) = String::from_utf8(units().map(|unit| unit as u8).collect())
        {
            return text;
        }
        let mut text = String::with_capacity(self.units());
        char::decode_utf16(units()).for_each(|unit| text.push(unit.unwrap_or(char::REPLACEMENT_CHARACTER)));
        text
    }
}

impl fmt::Display for WideText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.to_text())
    }
}

impl fmt::Debug for WideText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.to_text(), f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ascii_and_other_text_convert_in_both_directions() {
        // The low bytes of U+0141 and of U+00C3 U+00A9 would be valid UTF-8.
        for text in ["", "orders\0\u{7F}", "\u{80}", "a\u{141}", "\u{C3}\u{A9}", "\u{1F4E8}"] {
            let wide = WideText::from_text(text);
            assert!(wide.is(text), "{text:?}");
            assert_eq!(wide.to_text(), text);
        }
    }
}
