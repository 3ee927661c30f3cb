//! Reads the numbers and strings that .NET's binary formats have in common.

use crate::decode_error::{BodyDecodeError, malformed};

/// A read position in a body.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Cursor<'a> {
    pub(crate) body: &'a [u8],
    pub(crate) at: usize,
}

impl<'a> Cursor<'a> {
    pub(crate) fn take(&mut self, length: usize) -> Result<&'a [u8], BodyDecodeError> {
        let bytes = self.at.checked_add(length).and_then(|end| self.body.get(self.at..end));
        let Some(bytes) = bytes else { return malformed("the binary data ends in the middle of a record") };
        self.at += length;
        Ok(bytes)
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], BodyDecodeError> {
        let mut array = [0; N];
        array.copy_from_slice(self.take(N)?);
        Ok(array)
    }

    pub(crate) fn peek(&self) -> Option<u8> {
        self.body.get(self.at).copied()
    }

    pub(crate) fn byte(&mut self) -> Result<u8, BodyDecodeError> {
        self.array().map(|[byte]| byte)
    }

    pub(crate) fn int(&mut self) -> Result<i32, BodyDecodeError> {
        self.array().map(i32::from_le_bytes)
    }

    /// Reads a count or length, which must not be negative.
    pub(crate) fn count(&mut self) -> Result<u32, BodyDecodeError> {
        u32::try_from(self.int()?).or_else(|_| malformed("a length in the binary data is negative"))
    }

    /// Reads a variable-length integer with seven bits per byte (MS-NRBF 2.1.1.6, MC-NBFX 2.1.2).
    pub(crate) fn varint(&mut self) -> Result<usize, BodyDecodeError> {
        let mut length = 0;
        for group in 0..5 {
            let byte = self.byte()?;
            length |= u64::from(byte & 0x7f) << (7 * group);
            if byte & 0x80 == 0 {
                return Ok(usize::try_from(length).unwrap_or(usize::MAX));
            }
        }
        malformed("a length in the binary data has more than five bytes")
    }

    /// Reads length-prefixed bytes.
    pub(crate) fn text_bytes(&mut self) -> Result<&'a [u8], BodyDecodeError> {
        let length = self.varint()?;
        self.take(length)
    }

    pub(crate) fn text(&mut self) -> Result<&'a str, BodyDecodeError> {
        utf8(self.text_bytes()?)
    }
}

pub(crate) fn utf8(bytes: &[u8]) -> Result<&str, BodyDecodeError> {
    std::str::from_utf8(bytes).or_else(|_| malformed("a string in the binary data is not UTF-8"))
}
