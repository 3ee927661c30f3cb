//! Extracts MSMQ sessions and pings from network captures.
//!
//! A capture of any length is streamed in bounded memory: one chunk of the file and, for each connection, the
//! incomplete packet and the out-of-order segments.

mod file;
mod segment;
mod stream;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io::Read;
use std::net::SocketAddr;

use jiff::Timestamp;
use msmq::wire::Ping;
use serde_json::{Value, json};

use self::file::CapturedFrame;
use self::segment::{Segment, TransportPayload, look_into};
use self::stream::Stream;
use super::packets::{Content, DecodedRange};

/// Maximum number of bytes buffered across all connections. The longest idle connections are dropped first.
const MAX_HELD: usize = 64 << 20;
/// Maximum number of TCP streams (one per direction) that are tracked at a time.
const MOST_STREAMS: usize = 8192;

/// Why a capture was not read to its end.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CaptureError {
    /// The capture file is corrupt or truncated.
    #[error("the capture is damaged at byte {at}: {why}; the packets before it are shown")]
    Damaged {
        /// Byte offset in the file.
        at: u64,
        /// Description of the damage.
        why: String,
    },
}

/// A packet, or a range of undecodable bytes, found in a capture.
#[derive(Clone, Debug)]
pub struct CapturedPacket {
    /// Number of the frame that completed the packet, as in Wireshark.
    pub frame: u64,
    /// Capture time of that frame.
    pub time: Option<Timestamp>,
    /// Source address.
    pub from: SocketAddr,
    /// Destination address.
    pub to: SocketAddr,
    /// The decoded content. Offsets are relative to this direction of the connection.
    pub piece: DecodedRange,
}

/// Counts of what a capture contained.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CaptureCounts {
    /// Number of frames.
    pub frames: u64,
    /// Number of packets and undecodable ranges found.
    pub sightings: u64,
    /// Number of IP fragments, which are not reassembled.
    pub fragments: u64,
    /// Unsupported link types that occurred.
    pub unknown_links: BTreeSet<i32>,
}

impl CapturedPacket {
    /// Returns the frame number, time, addresses and direction, which are printed before the packet's fields.
    pub fn to_json(&self, ports: Ports) -> Value {
        json!({
            "frame": self.frame,
            "time": self.time.map(|time| time.to_string()),
            "from": self.from.to_string(),
            "to": self.to.to_string(),
            "direction": if ports.is(self.to.port()) { "to-queue-manager" } else { "from-queue-manager" },
        })
    }
}

/// The ports of queue managers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ports {
    /// TCP port for sessions (MS-MQQB 2.1.1).
    pub session: u16,
}

impl Ports {
    const fn is(self, port: u16) -> bool {
        port == self.session || port == Ping::PORT
    }
}

/// Returns whether a file starts with a pcap or pcapng magic number.
pub fn is_capture(beginning: &[u8]) -> bool {
    const MAGICS: [[u8; 4]; 6] = [
        0xA1B2_C3D4_u32.to_be_bytes(),
        0xA1B2_C3D4_u32.to_le_bytes(),
        0xA1B2_3C4D_u32.to_be_bytes(),
        0xA1B2_3C4D_u32.to_le_bytes(),
        0xA1B2_CD34_u32.to_le_bytes(),
        // pcapng, in either byte order.
        0x0A0D_0D0A_u32.to_le_bytes(),
    ];
    beginning.first_chunk().is_some_and(|magic| MAGICS.contains(magic))
}

/// Reads a capture and passes each packet to `show` as soon as it is complete.
///
/// # Errors
/// The file is damaged. All complete packets before the damage have been passed on.
pub fn read_capture(
    input: impl Read + Send,
    ports: Ports,
    show: &mut dyn FnMut(CapturedPacket),
) -> Result<CaptureCounts, (CaptureCounts, CaptureError)> {
    let mut streams = Streams::new(ports, show);
    let read = file::read_frames(input, &mut |frame| streams.take(frame));
    let tally = streams.finish();
    match read {
        Ok(()) => Ok(tally),
        Err(error) => Err((tally, error)),
    }
}

type Direction = (SocketAddr, SocketAddr);

/// The TCP streams of a capture that are being reassembled.
struct Streams<'a> {
    ports: Ports,
    show: &'a mut dyn FnMut(CapturedPacket),
    streams: HashMap<Direction, (u64, Stream)>,
    /// Streams by the number of their latest frame, which is unique because a frame belongs to one stream.
    by_age: BTreeMap<u64, Direction>,
    held: usize,
    last: (u64, Option<Timestamp>),
    tally: CaptureCounts,
}

impl<'a> Streams<'a> {
    fn new(ports: Ports, show: &'a mut dyn FnMut(CapturedPacket)) -> Self {
        Self {
            ports,
            show,
            streams: HashMap::new(),
            by_age: BTreeMap::new(),
            held: 0,
            last: (0, None),
            tally: CaptureCounts::default(),
        }
    }

    fn take(&mut self, frame: &CapturedFrame<'_>) {
        self.last = (frame.number, frame.time);
        self.tally.frames = frame.number;
        match look_into(frame.link, frame.data) {
            TransportPayload::Tcp { from, to, segment } => {
                if [from, to].iter().any(|end| end.port() == self.ports.session) {
                    self.take_segment((from, to), segment);
                }
            }
            TransportPayload::Udp { from, to, payload } => {
                if [from, to].iter().any(|end| end.port() == Ping::PORT)
                    && let Some(ping) = Ping::decode(payload)
                {
                    let piece = DecodedRange { offset: 0, length: payload.len(), content: Content::Ping(ping) };
                    self.show((from, to), piece);
                }
            }
            TransportPayload::Fragment => self.tally.fragments += 1,
            TransportPayload::UnknownLink => {
                if self.tally.unknown_links.len() < MAX_LINKS {
                    self.tally.unknown_links.insert(frame.link.0);
                }
            }
            TransportPayload::Other => {}
        }
    }

    fn take_segment(&mut self, direction: Direction, segment: Segment<'_>) {
        let (age, mut stream) = self.streams.remove(&direction).unwrap_or_default();
        self.by_age.remove(&age);
        self.held -= stream.held();
        stream.take(segment, &mut |piece| self.show(direction, piece));
        self.held += stream.held();
        let now = self.last.0;
        self.by_age.insert(now, direction);
        self.streams.insert(direction, (now, stream));
        while self.held > MAX_HELD || self.streams.len() > MOST_STREAMS {
            let Some((_, oldest)) = self.by_age.pop_first() else { break };
            self.end(oldest);
        }
    }

    fn end(&mut self, direction: Direction) {
        if let Some((_, mut stream)) = self.streams.remove(&direction) {
            self.held -= stream.held();
            stream.finish(&mut |piece| self.show(direction, piece));
        }
    }

    fn finish(mut self) -> CaptureCounts {
        while let Some((_, direction)) = self.by_age.pop_first() {
            self.end(direction);
        }
        self.tally
    }

    fn show(&mut self, (from, to): Direction, piece: DecodedRange) {
        self.tally.sightings += 1;
        let (frame, time) = self.last;
        (self.show)(CapturedPacket { frame, time, from, to, piece });
    }
}

/// Maximum number of unsupported link types that are reported.
const MAX_LINKS: usize = 16;
