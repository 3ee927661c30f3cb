use bytes::{Bytes, BytesMut};

use super::internal::InternalHeader;
use super::{
    BaseHeader, Malformed, MessageProperties, SessionAck, SessionHeader, UserHeader, UserMessage, header_scan,
};

/// The largest packet, 4 MiB (`BaseHeader.PacketSize`).
pub const MAX_PACKET_SIZE: u32 = 0x0040_0000;

/// The minimum size of an internal packet.
const LEAST_INTERNAL_SIZE: usize = BaseHeader::SIZE + InternalHeader::SIZE;
/// The minimum size of a user message.
const LEAST_USER_SIZE: usize = BaseHeader::SIZE + UserHeader::FIXED_SIZE + MessageProperties::FIXED_SIZE;

/// The bytes of exactly one packet, with a validated base header. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    bytes: Bytes,
    base: BaseHeader,
    packet_size: usize,
}

impl Frame {
    /// Wraps the bytes of one packet.
    ///
    /// # Errors
    /// Fails if they are not exactly one packet.
    pub fn new(bytes: Bytes) -> Result<Self, Malformed> {
        let Some(extent) = PacketExtent::of(&bytes, MAX_PACKET_SIZE)? else {
            return Err(Malformed::because("BaseHeader.PacketSize", "larger than the data"));
        };
        if extent.length != bytes.len() {
            return Err(Malformed::because("BaseHeader.PacketSize", "smaller than the data"));
        }
        Ok(Self { bytes, base: extent.base, packet_size: extent.packet_size })
    }

    /// Returns the bytes, including a trailing `SessionHeader` that the packet size does not count.
    pub const fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Returns the base header.
    pub const fn base(&self) -> BaseHeader {
        self.base
    }

    /// Returns `BaseHeader.PacketSize`, which may exclude a trailing 16-byte `SessionHeader`.
    pub const fn packet_size(&self) -> usize {
        self.packet_size
    }
}

/// Splits a byte stream into frames.
///
/// It allocates nothing for the size that a packet claims: the caller's buffer grows only with the bytes received.
#[derive(Clone, Debug)]
pub struct FrameSplitter {
    limit: u32,
}

impl FrameSplitter {
    /// Creates a splitter that refuses packets above `limit` bytes or the protocol's own limit.
    pub fn new(limit: u32) -> Self {
        Self { limit: limit.min(MAX_PACKET_SIZE) }
    }

    /// Removes and returns the next frame from the front of `buffer`; `None` if it is incomplete.
    ///
    /// For a user message with a `SessionHeader`, the headers are scanned to find its end.
    ///
    /// # Errors
    /// Fails if the bytes cannot be the start of a packet. The stream is then unusable.
    pub fn cut(&self, buffer: &mut BytesMut) -> Result<Option<Frame>, Malformed> {
        let Some(PacketExtent { base, packet_size, length }) = PacketExtent::of(buffer, self.limit)? else {
            return Ok(None);
        };
        Ok(Some(Frame { bytes: buffer.split_to(length).freeze(), base, packet_size }))
    }

    /// Returns the size that the packet at the front of `buffer` claims, if that is known and valid.
    pub(crate) fn claimed_size(&self, buffer: &[u8]) -> Option<usize> {
        let (_, size) = BaseHeader::decode(buffer.first_chunk()?).ok()?;
        (size <= self.limit).then_some(size as usize)
    }
}

/// The declared and actual length of a packet.
struct PacketExtent {
    base: BaseHeader,
    /// The size in `BaseHeader.PacketSize`.
    packet_size: usize,
    /// The number of bytes on the wire.
    length: usize,
}

impl PacketExtent {
    /// Measures the packet at the start of `bytes`; `None` if it is incomplete.
    fn of(bytes: &[u8], limit: u32) -> Result<Option<Self>, Malformed> {
        let Some(header) = bytes.first_chunk() else {
            return Ok(None);
        };
        let (base, packet_size) = BaseHeader::decode(header)?;
        let internal = base.has(BaseHeader::INTERNAL);
        let least = if internal { LEAST_INTERNAL_SIZE } else { LEAST_USER_SIZE };
        let size = packet_size as usize;
        if size < least || packet_size > limit {
            return Err(Malformed::size("BaseHeader.PacketSize", packet_size.into(), least as u64, limit.into()));
        }
        let Some(packet) = bytes.get(..size) else {
            return Ok(None);
        };
        let length = match base.has(BaseHeader::SESSION_HEADER) {
            false => size,
            true if internal => SessionAck::length(size),
            true => {
                let end = header_scan::end_of_headers(packet).map_err(|error| exact(base, packet).unwrap_or(error))?;
                let left = size - end;
                // If 16 bytes remain, they are the `SessionHeader`; otherwise it follows the packet.
                if left < SessionHeader::SIZE { size + SessionHeader::SIZE } else { size }
            }
        };
        Ok((length <= bytes.len()).then_some(Self { base, packet_size: size, length }))
    }
}

/// Returns the full decoder's error for a message whose headers could not be scanned. It names the field, whereas the
/// scan names only the header. The copy is acceptable because the session closes anyway.
fn exact(base: BaseHeader, packet: &[u8]) -> Option<Malformed> {
    let frame = Frame { bytes: Bytes::copy_from_slice(packet), base, packet_size: packet.len() };
    UserMessage::decode(&frame).err()
}
