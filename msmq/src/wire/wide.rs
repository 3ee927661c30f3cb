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
        self.0.chunks_exact(2).any(|unit| unit == [0, 0])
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
        let mut text = String::with_capacity(self.units());
        char::decode_utf16(self.0.chunks_exact(2).map(|unit| u16::from_le_bytes([unit[0], unit[1]])))
            .for_each(|unit| text.push(unit.unwrap_or(char::REPLACEMENT_CHARACTER)));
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
