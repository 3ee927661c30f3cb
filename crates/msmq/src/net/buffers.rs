//! The bytes between a socket and its session. A large packet is not copied in either direction.

use std::collections::VecDeque;
use std::io::{self, IoSlice};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};

use crate::wire::{Frame, FrameSplitter, Malformed};

/// Packets of this size have a buffer of their own. Smaller ones share one, which saves system calls.
const LARGE: usize = 64 * 1024;
/// The range of the read size for small packets. It starts small and doubles whenever a read fills the buffer.
const READ_SIZE: std::ops::RangeInclusive<usize> = 4 * 1024..=128 * 1024;
/// Read together with a large packet: its `SessionHeader`, and the start of the next packet, which tells its size.
const READ_AHEAD: usize = 64;
/// A header alone must not reserve 4 MiB, so a read gets at most this many bytes for each that the peer has sent.
const ROOM_PER_BYTE: usize = 32;

/// Received bytes that are not a complete frame yet.
#[derive(Debug)]
pub(super) struct Input {
    pub(super) splitter: FrameSplitter,
    pub(super) bytes: BytesMut,
    read_size: usize,
    received: usize,
}

impl Input {
    pub(super) fn new(max_packet: u32) -> Self {
        let splitter = FrameSplitter::new(max_packet);
        Self { splitter, bytes: BytesMut::new(), read_size: *READ_SIZE.start(), received: 0 }
    }

    /// Reads once, and returns the number of bytes. Cancel safe.
    pub(super) async fn read(&mut self, reader: &mut (impl AsyncRead + Unpin)) -> io::Result<usize> {
        let large = self.splitter.claimed_size(&self.bytes).filter(|size| *size >= LARGE.max(self.bytes.len()));
        let rest = large.map(|size| size + READ_AHEAD - self.bytes.len());
        let room = rest.map_or(self.read_size, |rest| rest.min(self.received.saturating_mul(ROOM_PER_BYTE)));
        self.bytes.reserve(room);
        let count = reader.read_buf(&mut (&mut self.bytes).limit(room)).await?;
        self.received = self.received.saturating_add(count);
        if large.is_none() && count == room {
            self.read_size = (2 * room).min(*READ_SIZE.end());
        }
        Ok(count)
    }

    /// Removes the next frame; `None` if it is incomplete.
    pub(super) fn cut(&mut self) -> Result<Option<Frame>, Malformed> {
        let frame = self.splitter.cut(&mut self.bytes)?;
        if frame.as_ref().is_some_and(|frame| frame.bytes().len() >= LARGE) {
            // What follows must not keep that buffer alive, and is probably large too.
            (self.bytes, self.read_size) = (BytesMut::from(&self.bytes[..]), *READ_SIZE.start());
        }
        Ok(frame)
    }
}

/// Bytes that wait to be written.
#[derive(Debug, Default)]
pub(super) struct Output {
    chunks: VecDeque<Bytes>,
    /// The small packets behind the last chunk.
    tail: BytesMut,
}

impl Output {
    pub(super) fn push(&mut self, packet: Bytes) {
        if packet.len() < LARGE / 4 {
            return self.tail.extend_from_slice(&packet);
        }
        if !self.tail.is_empty() {
            self.chunks.push_back(self.tail.split().freeze());
        }
        self.chunks.push_back(packet);
    }

    fn slices(&self) -> impl Iterator<Item = &[u8]> {
        self.chunks.iter().map(AsRef::as_ref).chain((!self.tail.is_empty()).then_some(&self.tail[..]))
    }
}

impl Buf for Output {
    fn remaining(&self) -> usize {
        self.slices().map(<[u8]>::len).sum()
    }

    fn chunk(&self) -> &[u8] {
        self.slices().next().unwrap_or_default()
    }

    fn chunks_vectored<'a>(&'a self, slots: &mut [IoSlice<'a>]) -> usize {
        slots.iter_mut().zip(self.slices()).map(|(slot, slice)| *slot = IoSlice::new(slice)).count()
    }

    fn advance(&mut self, mut count: usize) {
        while let Some(written) = self.chunks.pop_front_if(|chunk| chunk.len() <= count) {
            count -= written.len();
        }
        match self.chunks.front_mut() {
            Some(chunk) => chunk.advance(count),
            None => self.tail.advance(count),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;
    use crate::wire::{Guid, MAX_PACKET_SIZE, MessageId, QueueField, UserMessage};

    const SIZES: [usize; 9] = [0, 300_000, 4_000_000, 10, 20_000, LARGE, LARGE - 200, 1000, 300_000];

    fn packet(size: usize) -> Bytes {
        let id = MessageId { source: Guid::NULL, ordinal: size as u32 };
        let mut message = UserMessage::new(id, 0, Guid::NULL, QueueField::PrivateOnDestination(1));
        message.properties.set_body((0..size).map(|index| (index % 251) as u8).collect(), 0);
        message.to_packet().unwrap()
    }

    /// Reads at most `piece` bytes of `stream`.
    async fn read(input: &mut Input, stream: &mut &[u8], piece: usize) {
        let count = input.read(&mut &stream[..piece.min(stream.len())]).await.unwrap();
        assert!(count > 0);
        stream.advance(count);
    }

    #[tokio::test]
    async fn packets_of_all_sizes_pass_both_buffers_in_any_pieces() {
        let packets = SIZES.map(packet);
        for piece in [61, 1460, LARGE, usize::MAX] {
            let (mut output, mut written) = (Output::default(), Vec::new());
            for packet in &packets {
                output.push(packet.clone());
            }
            while output.has_remaining() {
                let mut slots = [IoSlice::new(&[]); 3];
                let count = output.chunks_vectored(&mut slots);
                let before = written.len();
                written.extend(slots[..count].iter().flat_map(|slot| slot.iter()).take(piece));
                output.advance(written.len() - before);
            }
            let (mut input, mut stream, mut frames) = (Input::new(MAX_PACKET_SIZE), &written[..], Vec::new());
            while !stream.is_empty() {
                read(&mut input, &mut stream, piece).await;
                frames.extend(std::iter::from_fn(|| Some(input.cut().unwrap()?.bytes().clone())));
            }
            assert!(frames == packets, "in pieces of {piece}");
        }
    }

    #[tokio::test]
    async fn a_large_packet_is_not_copied() {
        let (packet, mut output, mut input) = (packet(300_000), Output::default(), Input::new(MAX_PACKET_SIZE));
        output.push(packet.clone());
        assert_eq!(output.chunk().as_ptr(), packet.as_ptr());
        let stream = packet.repeat(2);
        let mut stream = &stream[..];
        while input.cut().unwrap().is_none() {
            read(&mut input, &mut stream, 1460).await;
        }
        assert!(input.bytes.capacity() <= READ_AHEAD, "an idle session keeps no large buffer");
        read(&mut input, &mut stream, 1460).await;
        let place = input.bytes.as_ptr();
        while !stream.is_empty() {
            read(&mut input, &mut stream, 1460).await;
        }
        assert_eq!(input.cut().unwrap().unwrap().bytes().as_ptr(), place);
    }

    #[tokio::test]
    async fn a_header_alone_reserves_little() {
        let (packet, mut input) = (packet(4_000_000), Input::new(MAX_PACKET_SIZE));
        let mut stream = &packet[..];
        for _ in 0..10 {
            read(&mut input, &mut stream, 16).await;
        }
        assert!(input.bytes.capacity() < 16 * 1024, "{}", input.bytes.capacity());
    }
}
