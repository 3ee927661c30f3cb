//! Reads pcap and pcapng files in either byte order.

use std::io::{self, Read};

use jiff::Timestamp;
use pcap_parser::traits::{PcapNGPacketBlock as _, PcapReaderIterator};
use pcap_parser::{Block, InterfaceDescriptionBlock, Linktype, PcapBlockOwned, PcapError, create_reader};

use super::CaptureError;

/// Initial size of the read buffer, in bytes.
const CHUNK: usize = 1 << 16;
/// Maximum block size. Frames have at most 256 KiB, and other blocks are not much larger.
const LARGEST_BLOCK: usize = 16 << 20;
/// Maximum number of network interfaces in one capture.
const MOST_INTERFACES: usize = 1 << 16;

/// A link-layer frame from a capture file.
pub(super) struct CapturedFrame<'a> {
    /// Frame number, starting at 1 as in Wireshark.
    pub(super) number: u64,
    /// Capture time.
    pub(super) time: Option<Timestamp>,
    pub(super) link: Linktype,
    pub(super) data: &'a [u8],
}

/// Link type and timestamp format of a capture interface.
#[derive(Clone, Copy)]
struct Interface {
    link: Linktype,
    /// Timestamp units per second.
    units: u64,
    /// Seconds to add to each timestamp.
    offset: i64,
}

/// Byte order and interfaces of the current section of the capture.
#[derive(Default)]
struct CaptureSection {
    big_endian: bool,
    interfaces: Vec<Interface>,
}

/// Calls `each` for every frame of a capture, in order.
pub(super) fn read_frames(
    input: impl Read + Send,
    each: &mut dyn FnMut(&CapturedFrame<'_>),
) -> Result<(), CaptureError> {
    let mut reader =
        create_reader(CHUNK, CaptureReader { input, has_begun: false }).map_err(|error| damaged(0, &error))?;
    let mut capacity = CHUNK;
    let mut section = CaptureSection::default();
    let mut number = 0;
    loop {
        let at = reader.consumed();
        match reader.next() {
            Ok((length, block)) => {
                if let Some((interface, ticks, data)) = read_block(&block, &mut section) {
                    number += 1;
                    let time = ticks.and_then(|ticks| interface.time(ticks));
                    each(&CapturedFrame { number, time, link: interface.link, data });
                }
                reader.consume(length);
            }
            Err(PcapError::Eof) => return Ok(()),
            Err(PcapError::Incomplete(_)) => refill(reader.as_mut(), at)?,
            // The block's declared length does not fit. Grow the buffer before reading more of it.
            Err(PcapError::BufferTooSmall) if capacity < LARGEST_BLOCK => {
                capacity *= 2;
                if !reader.grow(capacity) {
                    return Err(damaged(at, &PcapError::BufferTooSmall));
                }
            }
            Err(error) => return Err(damaged(at, &error)),
        }
    }
}

/// Reads more input. A read that makes no progress and does not report end of file counts as truncation.
fn refill(reader: &mut (dyn PcapReaderIterator + Send), at: usize) -> Result<(), CaptureError> {
    let before = reader.data().len();
    let refilled = reader.refill().map_err(|error| damaged(at, &error));
    refilled?;
    if reader.data().len() == before && !reader.reader_exhausted() {
        return Err(damaged(at, &PcapError::UnexpectedEof));
    }
    Ok(())
}

/// Updates `section` from a header block, or returns the frame of a packet block.
fn read_block<'a>(
    block: &'a PcapBlockOwned<'_>,
    section: &mut CaptureSection,
) -> Option<(Interface, Option<u64>, &'a [u8])> {
    let CaptureSection { big_endian, interfaces } = section;
    match block {
        PcapBlockOwned::LegacyHeader(header) => {
            let units = if header.is_nanosecond_precision() { 1_000_000_000 } else { 1_000_000 };
            *interfaces = vec![Interface { link: header.network, units, offset: 0 }];
            None
        }
        PcapBlockOwned::Legacy(frame) => {
            let interface = *interfaces.first()?;
            let ticks = u64::from(frame.ts_sec) * interface.units + u64::from(frame.ts_usec);
            Some((interface, Some(ticks), frame.data))
        }
        PcapBlockOwned::NG(Block::SectionHeader(header)) => {
            *big_endian = header.big_endian();
            interfaces.clear();
            None
        }
        PcapBlockOwned::NG(Block::InterfaceDescription(described)) => {
            if interfaces.len() < MOST_INTERFACES {
                interfaces.push(Interface::of(described, *big_endian));
            }
            None
        }
        PcapBlockOwned::NG(Block::EnhancedPacket(frame)) => {
            let interface = *interfaces.get(frame.if_id as usize)?;
            let ticks = u64::from(frame.ts_high) << 32 | u64::from(frame.ts_low);
            Some((interface, Some(ticks), frame.packet_data()))
        }
        PcapBlockOwned::NG(Block::SimplePacket(frame)) => {
            let interface = *interfaces.first()?;
            Some((interface, None, frame.packet_data()))
        }
        PcapBlockOwned::NG(_) => None,
    }
}

impl Interface {
    fn of(described: &InterfaceDescriptionBlock<'_>, big_endian: bool) -> Self {
        const BINARY: u8 = 0x80;
        let exponent = u32::from(described.if_tsresol & !BINARY);
        let units =
            if described.if_tsresol & BINARY == 0 { 10_u64.checked_pow(exponent) } else { 1_u64.checked_shl(exponent) };
        let offset = described.if_tsoffset;
        // The library ignores the section's byte order for this field.
        let offset = if big_endian { offset.swap_bytes() } else { offset };
        Self { link: described.linktype, units: units.unwrap_or(0), offset }
    }

    fn time(self, ticks: u64) -> Option<Timestamp> {
        const NANOSECONDS: u128 = 1_000_000_000;
        let seconds = i64::try_from(ticks.checked_div(self.units)?).ok()?.checked_add(self.offset)?;
        let rest = u128::from(ticks % self.units) * NANOSECONDS / u128::from(self.units);
        Timestamp::new(seconds, i32::try_from(rest).ok()?).ok()
    }
}

fn damaged(at: usize, error: &PcapError<&[u8]>) -> CaptureError {
    let why = match error {
        PcapError::UnexpectedEof | PcapError::Eof | PcapError::Incomplete(_) => {
            "it ends in the middle of a frame".to_owned()
        }
        PcapError::BufferTooSmall => format!("a block declares more than {LARGEST_BLOCK} bytes"),
        PcapError::ReadError => "read error".to_owned(),
        PcapError::HeaderNotRecognized => "no pcap or pcapng header".to_owned(),
        PcapError::NomError(..) | PcapError::OwnedNomError(..) => "invalid block".to_owned(),
    };
    CaptureError::Damaged { at: at as u64, why }
}

/// Size of the pcap header. It also covers the length field of a pcapng section header.
const HEADER: usize = 4 /* magic */ + 2 + 2 /* version */ + 4 /* zone */ + 4 /* accuracy */ + 4 /* snap length */ + 4 /* link */;

/// Reader for a capture file or a pipe from a running capture. The first read returns the whole header, which the
/// library requires. Later reads return what is available, so that frames appear as they arrive.
struct CaptureReader<R> {
    input: R,
    has_begun: bool,
}

impl<R: Read> CaptureReader<R> {
    /// Reads until `buffer` holds `wanted` bytes or the input ends.
    fn fill(&mut self, buffer: &mut [u8], mut filled: usize, wanted: usize) -> io::Result<usize> {
        let wanted = wanted.min(buffer.len());
        while let Some(rest) = buffer.get_mut(filled..wanted).filter(|rest| !rest.is_empty()) {
            match self.input.read(rest) {
                Ok(0) => break,
                Ok(read) => filled += read,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }
}

impl<R: Read> Read for CaptureReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if !self.has_begun {
            self.has_begun = true;
            let filled = self.fill(buffer, 0, HEADER)?;
            let whole = section_header(buffer.get(..filled).unwrap_or_default()).unwrap_or(filled);
            return self.fill(buffer, filled, whole);
        }
        loop {
            match self.input.read(buffer) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                read => return read,
            }
        }
    }
}

/// Returns the length of the leading pcapng section header, or `None` if the file is not pcapng.
fn section_header(beginning: &[u8]) -> Option<usize> {
    const SECTION_HEADER: [u8; 4] = [0x0A, 0x0D, 0x0D, 0x0A];
    const LITTLE_ENDIAN: [u8; 4] = [0x4D, 0x3C, 0x2B, 0x1A];
    let (kind, rest) = beginning.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    let is_little = rest.first_chunk() == Some(&LITTLE_ENDIAN);
    let length = if is_little { u32::from_le_bytes(*length) } else { u32::from_be_bytes(*length) };
    usize::try_from(length).ok().filter(|_| *kind == SECTION_HEADER)
}
