//! Reassembles one direction of a TCP connection from captured segments.

use std::collections::BTreeMap;

use bytes::{Buf as _, Bytes, BytesMut};
use msmq::wire::{BaseHeader, FrameSplitter, MAX_PACKET_SIZE, Packet};

use super::segment::Segment;
use crate::commands::decode::packets::{Content, DecodedRange};

/// Maximum number of out-of-order bytes to buffer. No connection has more in flight, so a gap that is still open at
/// this point is missing from the capture.
const MOST_WAITING: usize = 4 << 20;
/// Memory overhead of a buffered segment: its tree node, header and allocation.
const SEGMENT_COST: usize = 96;
/// Offset of the signature in a packet, and the number of bytes needed to recognise a packet.
const SIGNATURE_AT: usize = 4;
const RECOGNISED: usize = SIGNATURE_AT + BaseHeader::SIGNATURE.len();

/// Callback that receives each decoded piece.
pub(super) type PieceSink<'a> = &'a mut dyn FnMut(DecodedRange);

/// One direction of a TCP connection. Positions count bytes from the first captured one.
#[derive(Debug, Default)]
pub(super) struct Stream {
    next: Option<StreamPosition>,
    /// Out-of-order segments, by position.
    waiting: BTreeMap<u64, Bytes>,
    waiting_bytes: usize,
    /// Reassembled bytes before `next` that do not form a complete packet yet.
    buffer: BytesMut,
    /// Whether the next packet boundary is unknown and must be searched for.
    is_lost: bool,
    /// Bytes skipped during that search.
    passed: usize,
}

/// The next expected byte of a stream.
#[derive(Clone, Copy, Debug)]
struct StreamPosition {
    sequence: u32,
    position: u64,
}

impl Stream {
    /// Returns the buffered size in bytes.
    pub(super) fn held(&self) -> usize {
        self.waiting_cost() + self.buffer.len()
    }

    fn waiting_cost(&self) -> usize {
        self.waiting_bytes + self.waiting.len() * SEGMENT_COST
    }

    /// Adds a segment and reports the packets that it completes.
    pub(super) fn take(&mut self, segment: Segment<'_>, found: PieceSink<'_>) {
        let first = if segment.syn { segment.sequence.wrapping_add(1) } else { segment.sequence };
        let comes_again = self.next.is_some_and(|next| next.position == 0 && next.sequence == first);
        if segment.syn && !comes_again {
            // A new connection between the same ports.
            self.finish(found);
            *self = Self { next: Some(StreamPosition { sequence: first, position: 0 }), ..Self::default() };
        }
        let next = *self.next.get_or_insert_with(|| {
            self.is_lost = true;
            StreamPosition { sequence: first, position: 0 }
        });
        if !segment.payload.is_empty() {
            self.put(next, first, segment.payload);
            self.reassemble(found);
        }
        while self.waiting_cost() > MOST_WAITING {
            self.skip_gap(found);
        }
        if segment.last && self.waiting.is_empty() && self.buffer.is_empty() {
            *self = Self::default();
        }
    }

    /// Ends the stream and reports all remaining buffered data.
    pub(super) fn finish(&mut self, found: PieceSink<'_>) {
        while !self.waiting.is_empty() {
            self.skip_gap(found);
        }
        self.give_up(found);
    }

    fn put(&mut self, next: StreamPosition, sequence: u32, payload: &[u8]) {
        // Use a signed distance, because sequence numbers wrap after 4 GiB.
        let ahead = i64::from(sequence.wrapping_sub(next.sequence).cast_signed());
        let known = usize::try_from(ahead.saturating_neg()).unwrap_or(0);
        let Some(news) = payload.get(known..).filter(|news| !news.is_empty()) else { return };
        let position = next.position + u64::try_from(ahead).unwrap_or(0);
        let held = self.waiting.get(&position).map_or(0, Bytes::len);
        if held < news.len() {
            self.waiting.insert(position, Bytes::copy_from_slice(news));
            self.waiting_bytes += news.len() - held;
        }
    }

    /// Moves the segments that are now contiguous into the buffer and decodes packets from it.
    fn reassemble(&mut self, found: PieceSink<'_>) {
        while let (Some(next), Some(entry)) = (&mut self.next, self.waiting.first_entry()) {
            let Ok(known) = usize::try_from(next.position.saturating_sub(*entry.key())) else { break };
            if *entry.key() > next.position {
                break;
            }
            let bytes = entry.remove();
            self.waiting_bytes -= bytes.len();
            if let Some(news) = bytes.get(known..) {
                self.buffer.extend_from_slice(news);
                next.position += news.len() as u64;
                next.sequence = next.sequence.wrapping_add(news.len() as u32);
            }
        }
        self.cut(found);
    }

    /// Skips a gap in the capture and continues after it.
    fn skip_gap(&mut self, found: PieceSink<'_>) {
        let (Some(next), Some((&position, _))) = (self.next, self.waiting.first_key_value()) else { return };
        let missing = position.saturating_sub(next.position);
        self.give_up(found);
        let length = usize::try_from(missing).unwrap_or(usize::MAX);
        found(DecodedRange { offset: place(next.position), length, content: Content::Missing });
        self.next = Some(StreamPosition { sequence: next.sequence.wrapping_add(missing as u32), position });
        self.is_lost = true;
        self.reassemble(found);
    }

    /// Reports and discards an incomplete packet.
    fn give_up(&mut self, found: PieceSink<'_>) {
        let left = self.buffer.len();
        if self.is_lost {
            self.pass(left);
            self.report_skipped(found);
        } else if left > 0 {
            found(DecodedRange { offset: self.offset(), length: left, content: Content::Incomplete });
            self.buffer.clear();
        }
    }

    fn cut(&mut self, found: PieceSink<'_>) {
        let cutter = FrameSplitter::new(MAX_PACKET_SIZE);
        loop {
            if self.is_lost && !self.find(found) {
                return;
            }
            let offset = self.offset();
            match cutter.cut(&mut self.buffer) {
                Ok(Some(frame)) => {
                    let length = frame.bytes().len();
                    let content = match Packet::decode(&frame) {
                        Ok(packet) => Content::Packet(Box::new(packet), frame),
                        Err(error) => Content::Malformed(error),
                    };
                    found(DecodedRange { offset, length, content });
                }
                Ok(None) => return,
                Err(error) => {
                    let length = self.buffer.len().min(RECOGNISED);
                    found(DecodedRange { offset, length, content: Content::Malformed(error) });
                    self.buffer.advance(length);
                    self.is_lost = true;
                }
            }
        }
    }

    /// Skips to the next packet signature. Returns whether one was found.
    fn find(&mut self, found: PieceSink<'_>) -> bool {
        let begins = |bytes: &[u8]| {
            bytes.first() == Some(&BaseHeader::VERSION) && bytes.get(SIGNATURE_AT..) == Some(&BaseHeader::SIGNATURE)
        };
        if let Some(at) = self.buffer.windows(RECOGNISED).position(begins) {
            self.pass(at);
            self.report_skipped(found);
            self.is_lost = false;
            true
        } else {
            // Keep the last bytes, which may be the start of a packet.
            self.pass((self.buffer.len() + 1).saturating_sub(RECOGNISED));
            false
        }
    }

    fn pass(&mut self, bytes: usize) {
        self.buffer.advance(bytes);
        self.passed += bytes;
    }

    fn report_skipped(&mut self, found: PieceSink<'_>) {
        let length = std::mem::take(&mut self.passed);
        if length > 0 {
            found(DecodedRange { offset: self.offset().saturating_sub(length), length, content: Content::Passed });
        }
    }

    /// Returns the position of the first byte in the buffer.
    fn offset(&self) -> usize {
        let next = self.next.map_or(0, |next| next.position);
        place(next).saturating_sub(self.buffer.len())
    }
}

fn place(position: u64) -> usize {
    usize::try_from(position).unwrap_or(usize::MAX)
}
