//! The stored form of a pulled message: a header with its origin, then the packet as Windows returned it.
//!
//! The header is part of the stored frame, so it stays with the message through moves, exports and backups.
//!
//! ```text
//! 0   4    "PULL"; an MSMQ packet begins with 0x10
//! 4   u16  version, 1
//! 6   u16  length of the origin
//! 8   u64  lookup id
//! 16  u32  arrival time in the queue on Windows, seconds since 1970 (UTC)
//! 20  u32  length of the packet
//! 24  …    origin, UTF-8
//! …   …    packet
//! ```
//!
//! Integers are little-endian, as in the packet.

use bytes::{BufMut, Bytes, BytesMut};

const MAGIC: &[u8; 4] = b"PULL";
const VERSION: u16 = 1;
const FIXED_SIZE: usize = 24;

/// A packet from a queue on Windows, and what the remote read said about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PulledPacket {
    /// The machine and queue, such as `win01\private$\orders`.
    pub(crate) origin: String,
    pub(crate) lookup_id: u64,
    /// When the message reached the queue on Windows, in Unix seconds.
    pub(crate) arrived: u32,
    /// The original bytes, which may be invalid.
    pub(crate) packet: Bytes,
}

impl PulledPacket {
    /// Returns the frame to store. The configuration limits the origin's length, and the RPC client the packet's.
    pub(crate) fn to_frame(&self) -> Bytes {
        let mut frame = BytesMut::with_capacity(FIXED_SIZE + self.origin.len() + self.packet.len());
        frame.put_slice(MAGIC);
        frame.put_u16_le(VERSION);
        frame.put_u16_le(self.origin.len() as u16);
        frame.put_u64_le(self.lookup_id);
        frame.put_u32_le(self.arrived);
        frame.put_u32_le(self.packet.len() as u32);
        frame.put_slice(self.origin.as_bytes());
        frame.put_slice(&self.packet);
        frame.freeze()
    }
}
