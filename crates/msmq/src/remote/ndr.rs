//! Little-endian NDR 2.0 (C706 chapter 14), as far as the calls and PDUs need it.

use bytes::BufMut;

use super::{RpcError, Status};

/// A bounds-checked cursor. Integers are aligned to their size, counted from its first byte; padding is not checked.
pub(super) struct Reader<'a> {
    rest: &'a [u8],
    at: usize,
}

impl<'a> Reader<'a> {
    pub(super) const fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes, at: 0 }
    }

    pub(super) fn bytes(&mut self, size: usize, field: &'static str) -> Result<&'a [u8], RpcError> {
        let (bytes, rest) = self.rest.split_at_checked(size).ok_or(RpcError::Truncated(field))?;
        self.rest = rest;
        self.at += size;
        Ok(bytes)
    }

    pub(super) fn array<const N: usize>(&mut self, field: &'static str) -> Result<[u8; N], RpcError> {
        self.bytes(N, field)?.try_into().map_err(|_| RpcError::Truncated(field))
    }

    pub(super) fn align(&mut self, to: usize, field: &'static str) -> Result<(), RpcError> {
        self.bytes(self.at.next_multiple_of(to) - self.at, field).map(drop)
    }

    pub(super) fn u16(&mut self, field: &'static str) -> Result<u16, RpcError> {
        self.aligned(field).map(u16::from_le_bytes)
    }

    pub(super) fn u32(&mut self, field: &'static str) -> Result<u32, RpcError> {
        self.aligned(field).map(u32::from_le_bytes)
    }

    pub(super) fn u64(&mut self, field: &'static str) -> Result<u64, RpcError> {
        self.aligned(field).map(u64::from_le_bytes)
    }

    /// Reads a pointer, and returns whether it points to something.
    pub(super) fn pointer(&mut self, field: &'static str) -> Result<bool, RpcError> {
        Ok(self.u32(field)? != 0)
    }

    /// Reads the status that ends an answer.
    pub(super) fn status(mut self) -> Result<Status, RpcError> {
        let status = Status::new(self.u32("the status")?);
        self.finish().map(|()| status)
    }

    /// Refuses leftover bytes: they would mean that something else was taken for the status.
    pub(super) const fn finish(self) -> Result<(), RpcError> {
        if self.rest.is_empty() { Ok(()) } else { Err(RpcError::Malformed("there are bytes after its last field")) }
    }

    fn aligned<const N: usize>(&mut self, field: &'static str) -> Result<[u8; N], RpcError> {
        self.align(N, field)?;
        self.array(field)
    }
}

/// Appends zeros up to a multiple of `to` bytes.
pub(super) fn pad(stub: &mut Vec<u8>, to: usize) {
    stub.resize(stub.len().next_multiple_of(to), 0);
}

/// Appends 32-bit fields after the padding that they need.
pub(super) fn put_u32s(stub: &mut Vec<u8>, values: &[u32]) {
    pad(stub, 4);
    for &value in values {
        stub.put_u32_le(value);
    }
}

/// Encodes text as UTF-16LE in one allocation, so that a secret leaves no copy behind.
pub(super) fn utf16(text: &str) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(text.len() * 2);
    bytes.extend(text.encode_utf16().flat_map(u16::to_le_bytes));
    bytes
}
