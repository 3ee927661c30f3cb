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

use bytes::{Buf, BufMut, Bytes, BytesMut};
use msmq::wire::{BaseHeader, MessageId};

use super::stored::read_id;

/// How many unreadable packets in a row a route takes from Windows and sets aside.
pub(crate) const MAX_UNREADABLE_IN_A_ROW: u32 = 3;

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

/// A frame begins like the stored form, but is not one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum InvalidPulledFrame {
    #[error("the header of a pulled message is missing or incomplete")]
    NoHeader,
    #[error("the pulled message has format {0}; this version of mqbridge reads format {VERSION}")]
    Version(u16),
    #[error("the pulled message has {found} bytes, but its header announces {announced}")]
    Length { found: usize, announced: u64 },
    #[error("the origin of the pulled message is not UTF-8")]
    Origin,
}

/// The fields after the magic number and the version.
struct FixedHeader {
    origin_length: u16,
    lookup_id: u64,
    arrived: u32,
    packet_length: u32,
}

impl FixedHeader {
    fn read(frame: &[u8]) -> Result<Self, InvalidPulledFrame> {
        let mut fields =
            frame.get(..FIXED_SIZE).and_then(|it| it.strip_prefix(MAGIC)).ok_or(InvalidPulledFrame::NoHeader)?;
        match fields.get_u16_le() {
            VERSION => Ok(Self {
                origin_length: fields.get_u16_le(),
                lookup_id: fields.get_u64_le(),
                arrived: fields.get_u32_le(),
                packet_length: fields.get_u32_le(),
            }),
            version => Err(InvalidPulledFrame::Version(version)),
        }
    }

    fn frame_length(&self) -> u64 {
        FIXED_SIZE as u64 + u64::from(self.origin_length) + u64::from(self.packet_length)
    }
}

impl PulledPacket {
    /// Returns whether a stored frame is a pulled message, and not a packet from a session.
    pub(crate) fn is_frame(frame: &[u8]) -> bool {
        frame.starts_with(MAGIC)
    }

    /// Returns the length of the frame that `bytes` begin with.
    pub(crate) fn frame_length(bytes: &[u8]) -> Result<u64, InvalidPulledFrame> {
        FixedHeader::read(bytes).map(|header| header.frame_length())
    }

    /// Reads exactly one frame. The packet is a slice of it.
    pub(crate) fn from_frame(frame: &Bytes) -> Result<Self, InvalidPulledFrame> {
        let header = FixedHeader::read(frame)?;
        if header.frame_length() != frame.len() as u64 {
            return Err(InvalidPulledFrame::Length { found: frame.len(), announced: header.frame_length() });
        }
        let mut packet = frame.slice(FIXED_SIZE..);
        let origin = packet.split_to(header.origin_length.into());
        let origin = std::str::from_utf8(&origin).map_err(|_| InvalidPulledFrame::Origin)?.to_owned();
        Ok(Self { origin, lookup_id: header.lookup_id, arrived: header.arrived, packet })
    }

    /// Returns the message id without decoding the packet; `None` if it does not begin like an MSMQ packet.
    pub(crate) fn message_id(&self) -> Option<MessageId> {
        self.base_flags().and_then(|_| read_id(&self.packet))
    }

    /// Returns the priority without decoding the packet; the default if it does not begin like an MSMQ packet.
    pub(crate) fn priority(&self) -> u8 {
        self.base_flags().map_or(BaseHeader::DEFAULT_PRIORITY, |flags| flags & 0x7)
    }

    /// Returns the low byte of `BaseHeader.Flags`, if version and signature are right.
    fn base_flags(&self) -> Option<u8> {
        let [version, _, flags, _, signature @ ..] = *self.packet.first_chunk::<8>()?;
        (version == BaseHeader::VERSION && signature == BaseHeader::SIGNATURE).then_some(flags)
    }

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

#[cfg(test)]
mod tests {
    use test_support::queued_packet::{QueueForm, stored};

    use super::*;

    fn pulled(packet: Bytes) -> PulledPacket {
        PulledPacket { origin: r"win01\private$\bücher".to_owned(), lookup_id: 1 << 56 | 9, arrived: 77, packet }
    }

    #[test]
    fn a_frame_has_the_documented_layout_and_is_read_back() {
        for pulled in [pulled(QueueForm::new(1, "hello").build()), pulled(Bytes::new())] {
            let frame = pulled.to_frame();
            assert_eq!(frame, stored(&pulled.origin, pulled.lookup_id, pulled.arrived, &pulled.packet));
            assert_eq!(PulledPacket::frame_length(&frame), Ok(frame.len() as u64));
            assert_eq!(PulledPacket::from_frame(&frame), Ok(pulled));
        }
    }

    #[test]
    fn a_cut_extended_or_changed_frame_is_refused() {
        let frame = pulled(Bytes::from_static(b"hello")).to_frame();
        assert!((0..frame.len()).all(|length| PulledPacket::from_frame(&frame.slice(..length)).is_err()));
        let changed = |at: usize, byte| {
            let mut frame = frame.to_vec();
            frame.splice(at..frame.len().min(at + 1), [byte]);
            PulledPacket::from_frame(&frame.into()).unwrap_err()
        };
        assert_eq!(changed(0, 0x10), InvalidPulledFrame::NoHeader);
        assert_eq!(changed(4, 2), InvalidPulledFrame::Version(2));
        assert_eq!(changed(FIXED_SIZE, 0xFF), InvalidPulledFrame::Origin);
        for at in [7, 23, frame.len()] {
            assert!(matches!(changed(at, 0xFF), InvalidPulledFrame::Length { .. }));
        }
    }

    #[test]
    fn id_and_priority_need_only_the_start_of_the_packet() {
        let form = QueueForm { priority: 6, ..QueueForm::new(17, "hello") };
        let start = pulled(form.build().slice(..60));
        assert_eq!((start.message_id(), start.priority()), (Some(form.id), 6));
        assert_eq!(pulled(form.build().slice(..59)).message_id(), None);
        let noise = pulled(vec![0xFF; 100].into());
        assert_eq!((noise.message_id(), noise.priority()), (None, 3));
    }
}
