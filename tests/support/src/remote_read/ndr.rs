//! Little-endian NDR 2.0 (C706 chapter 14). Each number is aligned to its size.

use super::{Violation, require};

/// Begins the verification trailer, which may follow a request's data (MS-RPCE 2.2.2.13.1).
const VERIFICATION_TRAILER: [u8; 8] = [0x8A, 0xE3, 0x13, 0x71, 0x02, 0xF4, 0x36, 0x71];

pub(super) struct Reader<'a> {
    data: &'a [u8],
    offset: usize,
}

impl<'a> Reader<'a> {
    pub(super) const fn new(data: &'a [u8]) -> Self {
        Self { data, offset: 0 }
    }

    pub(super) fn bytes(&mut self, count: usize) -> Result<&'a [u8], Violation> {
        let bytes = self.rest().get(..count).ok_or_else(|| format!("no {count} bytes at offset {}", self.offset))?;
        self.offset += count;
        Ok(bytes)
    }

    pub(super) fn array<const N: usize>(&mut self, alignment: usize) -> Result<[u8; N], Violation> {
        self.offset = self.offset.next_multiple_of(alignment);
        Ok(self.bytes(N)?.try_into().unwrap())
    }

    pub(super) fn u8(&mut self) -> Result<u8, Violation> {
        self.array(1).map(u8::from_le_bytes)
    }

    pub(super) fn u16(&mut self) -> Result<u16, Violation> {
        self.array(2).map(u16::from_le_bytes)
    }

    pub(super) fn u32(&mut self) -> Result<u32, Violation> {
        self.array(4).map(u32::from_le_bytes)
    }

    pub(super) fn u64(&mut self) -> Result<u64, Violation> {
        self.array(8).map(u64::from_le_bytes)
    }

    /// Reads a conformant and varying string of UTF-16.
    pub(super) fn string(&mut self) -> Result<String, Violation> {
        let (most, offset, count) = (self.u32()?, self.u32()?, self.u32()?);
        require(offset == 0 && count <= most, "the counts of a string disagree")?;
        let text = from_utf16(self.bytes(count as usize * 2)?)?;
        Ok(text.strip_suffix('\0').ok_or("a string has no final zero")?.to_owned())
    }

    pub(super) fn rest(&self) -> &'a [u8] {
        self.data.get(self.offset..).unwrap_or_default()
    }

    pub(super) fn finish(self) -> Result<(), Violation> {
        let rest = self.rest();
        require(rest.is_empty() || rest.starts_with(&VERIFICATION_TRAILER), "bytes follow the last argument")
    }
}

#[derive(Default)]
pub(super) struct Writer(pub(super) Vec<u8>);

impl Writer {
    pub(super) fn bytes(mut self, bytes: &[u8]) -> Self {
        self.0.extend_from_slice(bytes);
        self
    }

    /// Pads with a byte other than zero, because a reader must not check padding.
    pub(super) fn align(mut self, alignment: usize) -> Self {
        self.0.resize(self.0.len().next_multiple_of(alignment), 0xBF);
        self
    }

    pub(super) fn u16(self, value: u16) -> Self {
        self.align(2).bytes(&value.to_le_bytes())
    }

    pub(super) fn u32(self, value: u32) -> Self {
        self.align(4).bytes(&value.to_le_bytes())
    }

    pub(super) fn u64(self, value: u64) -> Self {
        self.align(8).bytes(&value.to_le_bytes())
    }

    /// Writes a pointer that is not null.
    pub(super) fn pointer(self) -> Self {
        let referent = 0x0002_0000 + self.0.len() as u32;
        self.u32(referent)
    }
}

pub(super) fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

pub(super) fn from_utf16(bytes: &[u8]) -> Result<String, Violation> {
    let (units, rest) = bytes.as_chunks();
    require(rest.is_empty(), "UTF-16 of odd length")?;
    let units: Vec<_> = units.iter().copied().map(u16::from_le_bytes).collect();
    String::from_utf16(&units).map_err(|error| error.to_string())
}
