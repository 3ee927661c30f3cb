//! The on-disk format, version 5. Versions 4 (whose messages have no publisher's id), 3 (nor a route), 2 (also without `notes`) and 1 (also without
//! `sequences` and `lives`) can be read too.
//!
//! Integers are big-endian, so that keys sort correctly as bytes.
//!
//! ```text
//! meta       name                                  -> u64
//!              "version"         the format, 5
//!              "clean"           1 while closed with nothing in flight to a broker
//!              "repeated_below"  messages with a lower arrival number may already have been published
//!              "next_ordinal"    the next ordinal for a message that the bridge creates; default 1
//!
//! queues     u32 queue                             -> 0   u8   version, 1
//!                                                     1   u64  messages in the queue
//!                                                     9   u64  bytes of their frames
//!                                                     17  u64  one more than the last arrival in the queue
//!                                                     25  …    name, UTF-8
//!
//! messages   0   u32  queue                        -> 0   u8   version, 1
//!            4   u8   7 minus the priority            1   u8   flags: 0x01 set aside, 0x02 may be repeated,
//!                                                          0x04 has a route, 0x08 has a publisher's id,
//!                                                          0xF0 the caller's marks
//!            5   u64  arrival                         2   u16  slices of the frame in `slices`
//!                                                     4   u32  length of the frame
//!                                                     8   u64  received at, seconds since 1970 (UTC)
//!                                                     16  u64  body number: key of the slices
//!                                                     24  u32  CRC-32 of the frame
//!                                                     28  u32  CRC-32 of the key, bytes 0 to 27, and the next three parts
//!                                                     32  …    when set aside: u16 class, u64 at,
//!                                                              u32 length and origin, u32 length and reason
//!                                                     …   …    with a route: u32 length and name
//!                                                     …   …    with a publisher's id: u32 length and id
//!                                                     …   …    the rest of the frame, after its slices
//!
//! slices     0   u64  body                         -> a part of a frame
//!            8   u16  0, 1, 2, …
//!
//! history    0   16   source GUID, as on the wire  -> 0   u32  last ordinal of the run
//!            16  u32  first ordinal of the run        4   u64  first seen, seconds since 1970 (UTC)
//!                                                     12  u64  last seen
//!
//! foreign    u64 serial number                     -> 16-byte digest of a broker's message
//!
//! lives      u64 first arrival                     -> u32 start of the epoch, seconds since 1970 (UTC)
//!
//! sequences  0   16   source GUID, as on the wire  -> 0   u64  sequence
//!            16  16   destination                     8   u32  number of the last accepted message
//!                                                     12  u64  when, seconds since 1970 (UTC)
//!                                                     20  u8   1 when it was addressed by a direct name
//!                                                     21  16   source address; IPv4 mapped to IPv6
//!
//! notes      0   u8   subject: 'm' machine,  -> a value in the caller's encoding
//!                     'q' queue, 's' sender
//!            1   …    the caller's key
//!
//!            0   u8   'o', an outgoing queue       -> the name of the last route with this fixed destination
//!            1   …    its name in lower case          (only format 3 wrote these)
//!
//!            0   u8   'w', a broker's queue        -> u16 the prefetch that its route had raised
//!            1   …    connector, a zero byte, queue   (no longer written or read)
//!
//!            0   u8   't', a broker's queue        -> JSON: how often its route has returned messages, and why
//!            1   …    as for 'w'
//!
//!            0   u8   'a', a route's queue         -> 0   u64  since when it has had its access lists
//!            1   …    its name in lower case          8   …    those lists as text
//!
//!            0   u8   'e', a route's queue         -> the destination for which it has warned of expiry
//!            1   …    as for 'a'                      (no longer written or read)
//!
//!            0   u8   'i'                          -> u64 the latest time of receipt of an imported message
//!
//!            0   u8   'r', a reservation           -> u64 when it was made, seconds since 1970 (UTC)
//!            1   16   source GUID, as on the wire
//!            17  u32  message ordinal / 4096
//!
//!            0   u8   'l', a gap in a sequence     -> 0   u32  the first number that was left with the sender
//!            1   32   the key in `sequences`          4   u64  when, seconds since 1970 (UTC)
//!            33  u64  sequence
//!
//!            0   u8   'd', a delivery record       -> 0   u8   flags: 1 has an id, 2 owned, 4 not unique, 8 undelivered
//!            1   u64  serial number                   1   13   the key of its message in `messages`
//!                                                     14  u64  source
//!                                                     22  16   fingerprint
//!                                                     38  36   if the MSMQ id is kept: that id, the destination's GUID
//!                                                     …   u32  CRC-32 of the bytes before
//! ```
//!
//! A moved message gets a new arrival number, but its slices stay in place; they are therefore keyed by a separate body
//! number. redb verifies page checksums only during repair, so each message carries its own checksums.

use redb::TableDefinition;

use super::broker_history::BrokerMessageDigest;
use super::{Position, QueueId, SetAside};

/// The format this program writes, and the latest it reads.
pub(super) const VERSION: u64 = 5;
/// The oldest format that this program reads.
const FIRST_VERSION: u64 = 1;

/// The store has a format version that this program does not read.
#[derive(Debug, thiserror::Error)]
#[error("the file was written by a later version of mqbridge, in format {0}; this version reads format {VERSION}")]
pub(super) struct UnsupportedFormat(u64);

/// Checks that this program can read a format. Tables missing from an older format are created when the store is
/// opened.
pub(super) fn check_format(version: u64) -> Result<(), UnsupportedFormat> {
    if (FIRST_VERSION..=VERSION).contains(&version) {
        return Ok(());
    }
    Err(UnsupportedFormat(version))
}

pub(super) const META: TableDefinition<'_, &str, u64> = TableDefinition::new("meta");
pub(super) const QUEUES: TableDefinition<'_, u32, &[u8]> = TableDefinition::new("queues");
pub(super) const MESSAGES: TableDefinition<'_, &MessageKey, &[u8]> = TableDefinition::new("messages");
pub(super) const SLICES: TableDefinition<'_, &SliceKey, &[u8]> = TableDefinition::new("slices");
pub(super) const FOREIGN: TableDefinition<'_, u64, &BrokerMessageDigest> = TableDefinition::new("foreign");
pub(super) const HISTORY: TableDefinition<'_, &HistoryKey, &HistoryRow> = TableDefinition::new("history");
pub(super) const EPOCHS: TableDefinition<'_, u64, u32> = TableDefinition::new("lives");
pub(super) const SEQUENCES: TableDefinition<'_, &SequenceRowKey, &SequenceRow> = TableDefinition::new("sequences");
pub(super) const NOTES: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("notes");

/// Keys of the table `meta`.
pub(super) const META_VERSION: &str = "version";
pub(super) const META_CLEAN: &str = "clean";
pub(super) const META_REPEATED_BELOW: &str = "repeated_below";
pub(super) const META_NEXT_ORDINAL: &str = "next_ordinal";

pub(super) type MessageKey = [u8; 4 /* queue */ + 1 /* inverse priority */ + 8];
pub(super) type SliceKey = [u8; SLICE_KEY_SIZE];
pub(super) type HistoryKey = [u8; 16 /* source */ + 4];
pub(super) type HistoryRow = [u8; 4 /* last ordinal */ + 8 /* first seen */ + 8];
pub(super) type SequenceRowKey = [u8; 16 /* source */ + 16];
pub(super) type SequenceRow = [u8; 8 /* sequence */ + 4 /* number */ + 8 /* seen */ + 1 /* direct */ + 16];

const SLICE_KEY_SIZE: usize = 8 /* body */ + 2 /* number */;

const ROW_VERSION: u8 = 1;
const FLAG_SET_ASIDE: u8 = 0x01;
const FLAG_MAY_BE_REPEATED: u8 = 0x02;
const FLAG_HAS_ROUTE: u8 = 0x04;
const FLAG_HAS_FOREIGN_ID: u8 = 0x08;
const MARKS_SHIFT: u32 = 4;
const HEAD_SIZE: usize = 1 /* version */ + 1 /* flags */ + 2 /* slices */ + 4 /* length */ + 8 /* received at */
    + 8 /* body */ + 4 /* frame's checksum */ + 4 /* head's checksum */;
const HEAD_CHECKED: usize = HEAD_SIZE - 4 /* the checksum itself */;

/// Inverse priority of the lowest priority; also the number of priorities minus one.
pub(super) const LOWEST: u8 = 7;

pub(super) fn message_key(queue: QueueId, position: Position) -> MessageKey {
    let mut key = [0; size_of::<MessageKey>()];
    key[..4].copy_from_slice(&queue.0.to_be_bytes());
    key[4] = position.inverse_priority;
    key[5..].copy_from_slice(&position.arrival.to_be_bytes());
    key
}

pub(super) fn position_of(key: &MessageKey) -> Position {
    let [_, _, _, _, inverse_priority, arrival @ ..] = *key;
    Position { inverse_priority, arrival: u64::from_be_bytes(arrival) }
}

pub(super) fn slice_key(body: u64, number: u16) -> SliceKey {
    let mut key = [0; SLICE_KEY_SIZE];
    key[..8].copy_from_slice(&body.to_be_bytes());
    key[8..].copy_from_slice(&number.to_be_bytes());
    key
}

/// Fixed-size header of a message row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RowHeader {
    pub(super) may_be_repeated: bool,
    pub(super) marks: u8,
    pub(super) slices: u16,
    pub(super) length: u32,
    pub(super) received_at: u64,
    pub(super) body: u64,
    pub(super) checksum: u32,
}

/// Where a message for MSMQ has come from; see [`RoutedMessage`](super::RoutedMessage).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Provenance<'a> {
    pub(super) route: Option<&'a str>,
    pub(super) foreign_id: Option<&'a str>,
}

/// A decoded message row that borrows from the stored value.
#[derive(Clone, Copy, Debug)]
pub(super) struct Row<'a> {
    pub(super) head: RowHeader,
    /// The encoded [`SetAside`].
    reason: Option<&'a [u8]>,
    pub(super) provenance: Provenance<'a>,
    /// The part of the frame that is stored in the row rather than in slices.
    pub(super) inline: &'a [u8],
}

impl<'a> Row<'a> {
    /// Decodes the row and verifies the header checksum. The caller verifies the frame after reassembling it.
    pub(super) fn decode(key: &MessageKey, value: &'a [u8]) -> Result<Self, &'static str> {
        let mut rest = Cursor(value);
        let version = rest.u8()?;
        if version != ROW_VERSION {
            return Err("unknown row version");
        }
        let flags = rest.u8()?;
        let head = RowHeader {
            may_be_repeated: flags & FLAG_MAY_BE_REPEATED != 0,
            marks: flags >> MARKS_SHIFT,
            slices: rest.u16()?,
            length: rest.u32()?,
            received_at: rest.u64()?,
            body: rest.u64()?,
            checksum: rest.u32()?,
        };
        let checksum = rest.u32()?;
        let after_head = rest.0;
        let reason = if flags & FLAG_SET_ASIDE == 0 {
            None
        } else {
            decode_reason(&mut rest)?;
            let size = after_head.len() - rest.0.len();
            after_head.get(..size)
        };
        let route = (flags & FLAG_HAS_ROUTE != 0).then(|| rest.text()).transpose()?;
        let foreign_id = (flags & FLAG_HAS_FOREIGN_ID != 0).then(|| rest.text()).transpose()?;
        let texts = after_head.get(..after_head.len() - rest.0.len()).unwrap_or_default();
        let checked = value.get(..HEAD_CHECKED).unwrap_or_default();
        if checksum != head_checksum(key, checked, texts) {
            return Err("the checksum of the row header is wrong");
        }
        Ok(Self { head, reason, provenance: Provenance { route, foreign_id }, inline: rest.0 })
    }

    /// Decodes the set-aside reason, if any.
    pub(super) fn reason(&self) -> Result<Option<SetAside>, &'static str> {
        self.reason.map(|bytes| decode_reason(&mut Cursor(bytes))).transpose()
    }
}

/// Appends a message's row to `out`.
pub(super) fn encode_row(
    out: &mut Vec<u8>,
    key: &MessageKey,
    head: RowHeader,
    reason: Option<&SetAside>,
    Provenance { route, foreign_id }: Provenance<'_>,
    inline: &[u8],
) {
    let start = out.len();
    let mut flags = (head.marks & 0xF) << MARKS_SHIFT;
    if reason.is_some() {
        flags |= FLAG_SET_ASIDE;
    }
    if head.may_be_repeated {
        flags |= FLAG_MAY_BE_REPEATED;
    }
    if route.is_some() {
        flags |= FLAG_HAS_ROUTE;
    }
    if foreign_id.is_some() {
        flags |= FLAG_HAS_FOREIGN_ID;
    }
    out.reserve(HEAD_SIZE + inline.len());
    out.extend_from_slice(&[ROW_VERSION, flags]);
    out.extend_from_slice(&head.slices.to_be_bytes());
    out.extend_from_slice(&head.length.to_be_bytes());
    out.extend_from_slice(&head.received_at.to_be_bytes());
    out.extend_from_slice(&head.body.to_be_bytes());
    out.extend_from_slice(&head.checksum.to_be_bytes());
    out.resize(start + HEAD_SIZE, 0);
    if let Some(reason) = reason {
        encode_reason(out, reason);
    }
    for text in route.into_iter().chain(foreign_id) {
        encode_text(out, text);
    }
    let (head, texts) = out[start..].split_at_mut(HEAD_SIZE);
    let (checked, checksum) = head.split_at_mut(HEAD_CHECKED);
    checksum.copy_from_slice(&head_checksum(key, checked, texts).to_be_bytes());
    out.extend_from_slice(inline);
}

fn head_checksum(key: &MessageKey, head: &[u8], texts: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(key);
    hasher.update(head);
    hasher.update(texts);
    hasher.finalize()
}

fn encode_reason(out: &mut Vec<u8>, why: &SetAside) {
    out.extend_from_slice(&why.class.to_be_bytes());
    out.extend_from_slice(&why.at.to_be_bytes());
    encode_text(out, &why.origin);
    encode_text(out, &why.reason);
}

fn encode_text(out: &mut Vec<u8>, text: &str) {
    out.extend_from_slice(&(text.len() as u32).to_be_bytes());
    out.extend_from_slice(text.as_bytes());
}

fn decode_reason(bytes: &mut Cursor<'_>) -> Result<SetAside, &'static str> {
    let class = bytes.u16()?;
    let at = bytes.u64()?;
    Ok(SetAside { origin: bytes.text()?.to_owned(), class, reason: bytes.text()?.to_owned(), at })
}

/// A row of the `queues` table: name and counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct QueueRow {
    pub(super) name: String,
    pub(super) messages: u64,
    pub(super) bytes: u64,
    pub(super) next_arrival: u64,
}

impl QueueRow {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = vec![ROW_VERSION];
        out.extend_from_slice(&self.messages.to_be_bytes());
        out.extend_from_slice(&self.bytes.to_be_bytes());
        out.extend_from_slice(&self.next_arrival.to_be_bytes());
        out.extend_from_slice(self.name.as_bytes());
        out
    }

    pub(super) fn decode(value: &[u8]) -> Result<Self, &'static str> {
        let mut rest = Cursor(value);
        if rest.u8()? != ROW_VERSION {
            return Err("unknown row version");
        }
        let (messages, bytes, next_arrival) = (rest.u64()?, rest.u64()?, rest.u64()?);
        let name = std::str::from_utf8(rest.0).map_err(|_| "the queue name is not valid UTF-8")?.to_owned();
        Ok(Self { name, messages, bytes, next_arrival })
    }
}

/// Reads big-endian values from the front of a byte slice.
struct Cursor<'a>(&'a [u8]);

impl<'a> Cursor<'a> {
    fn take<const N: usize>(&mut self) -> Result<[u8; N], &'static str> {
        let (head, rest) = self.0.split_first_chunk().ok_or("the row is truncated")?;
        self.0 = rest;
        Ok(*head)
    }

    fn u8(&mut self) -> Result<u8, &'static str> {
        self.take().map(u8::from_be_bytes)
    }

    fn u16(&mut self) -> Result<u16, &'static str> {
        self.take().map(u16::from_be_bytes)
    }

    fn u32(&mut self) -> Result<u32, &'static str> {
        self.take().map(u32::from_be_bytes)
    }

    fn u64(&mut self) -> Result<u64, &'static str> {
        self.take().map(u64::from_be_bytes)
    }

    fn text(&mut self) -> Result<&'a str, &'static str> {
        let length = self.u32()? as usize;
        let (text, rest): (&'a [u8], &'a [u8]) = self.0.split_at_checked(length).ok_or("the row is truncated")?;
        self.0 = rest;
        std::str::from_utf8(text).map_err(|_| "a string in the row is not valid UTF-8")
    }
}

/// Splits a frame into slices that exactly fill redb pages; the remainder is stored in the message row.
///
/// A page is 4 KiB times a power of two, so a value slightly larger than half a page would waste almost half of it. A
/// frame is therefore split into as many of the largest pages as fit, then at most one of each smaller size. The
/// remainder is smaller than the smallest page and shares a page with other rows. If it is slightly over half a page,
/// it is split in two, because three such halves fit in a page. If the row would be slightly larger than a page, the
/// remainder becomes a slice too.
pub(super) mod cut {
    use std::ops::Range;

    use super::{HEAD_SIZE, MessageKey, SLICE_KEY_SIZE};

    const PAGE: usize = 4096;
    /// Order of the largest page used. Larger pages would save nothing and be hard to allocate in a fragmented file.
    const LARGEST: u32 = 4; // 64 KiB
    pub(crate) const LARGEST_PAGE: usize = PAGE << LARGEST;
    /// redb's overhead for a page with a single entry and fixed-length keys.
    const ENTRY: usize = 4 /* kind of page and number of entries */ + 4 /* end of the value */;

    /// Overhead of a message row in a shared page: value end offset, key and row header.
    const ROW: usize = 4 /* end of the value */ + size_of::<MessageKey>() + HEAD_SIZE;
    const SHARED_PAGE: usize = PAGE - 4 /* kind of page and number of entries */;
    const SHARED_SLICE: usize = 4 /* end of the value */ + SLICE_KEY_SIZE;

    const fn capacity(order: u32) -> usize {
        (PAGE << order) - ENTRY - SLICE_KEY_SIZE
    }

    /// Returns the slice ranges for a frame of this length. Bytes after the last slice go into the row.
    pub(crate) fn slices(length: usize) -> Vec<Range<usize>> {
        let mut slices = Vec::new();
        let mut start = 0;
        let mut order = LARGEST;
        loop {
            let size = capacity(order);
            if length - start >= size {
                slices.push(start..start + size);
                start += size;
            } else if order == 0 {
                break;
            } else {
                order -= 1;
            }
        }
        let rest = length - start;
        if rest + ROW > SHARED_PAGE {
            slices.push(start..length);
        } else if 2 * (rest + ROW) > SHARED_PAGE && 3 * (rest.div_ceil(2) + SHARED_SLICE) <= SHARED_PAGE {
            let middle = start + rest.div_ceil(2);
            slices.push(start..middle);
            slices.push(middle..length);
        }
        slices
    }

    #[cfg(test)]
    mod tests {
        #![allow(clippy::cast_precision_loss, reason = "ratios are rounded")]

        use super::*;

        /// Returns the disk bytes per frame if all frames have this length.
        fn footprint(length: usize) -> f64 {
            let slices = slices(length);
            let end = slices.last().map_or(0, |last| last.end);
            let share = |size: usize| PAGE as f64 / (SHARED_PAGE / size) as f64;
            let slices: f64 = slices
                .iter()
                .map(|slice| {
                    let single = slice.len() + ENTRY + SLICE_KEY_SIZE;
                    if single >= PAGE { single.next_power_of_two() as f64 } else { share(slice.len() + SHARED_SLICE) }
                })
                .sum();
            slices + share(length - end + ROW)
        }

        #[test]
        fn slices_are_contiguous_and_fill_their_pages() {
            for length in 0..300_000 {
                let slices = slices(length);
                let mut end = 0;
                for slice in &slices {
                    assert_eq!(slice.start, end, "of {length}");
                    end = slice.end;
                }
                assert!(length - end < capacity(0), "of {length}");
            }
        }

        #[test]
        fn the_footprint_is_less_than_1_6_times_the_length() {
            for length in 700..300_000 {
                let ratio = footprint(length) / length as f64;
                assert!(ratio < 1.6, "{length} bytes take {ratio} times as many");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> (MessageKey, RowHeader, SetAside) {
        let key = message_key(QueueId(7), Position { inverse_priority: 4, arrival: 0x0102_0304_0506_0708 });
        let head = RowHeader {
            may_be_repeated: true,
            marks: 0xA,
            slices: 0,
            length: 5,
            received_at: 1_700_000_000,
            body: 99,
            checksum: 0xDEAD_BEEF,
        };
        let why = SetAside { origin: "private$\\orders".into(), class: 0x8003, reason: "refused: é".into(), at: 12 };
        (key, head, why)
    }

    #[test]
    fn keys_sort_by_queue_then_priority_then_arrival() {
        let key =
            |queue, inverse_priority, arrival| message_key(QueueId(queue), Position { inverse_priority, arrival });
        let order = [key(1, 0, 500), key(1, 4, 255), key(1, 4, 256), key(1, 7, 0), key(2, 0, 0), key(256, 0, 0)];
        assert!(order.is_sorted());
        assert_eq!(position_of(&order[2]), Position { inverse_priority: 4, arrival: 256 });
    }

    #[test]
    fn the_row_layout_matches_the_documented_format() {
        let (key, head, _) = sample();
        let mut row = Vec::new();
        encode_row(&mut row, &key, head, None, Provenance::default(), b"frame");
        assert_eq!(row[..2], [1, 0xA2]);
        assert_eq!(row[2..4], [0, 0]);
        assert_eq!(row[4..8], [0, 0, 0, 5]);
        assert_eq!(row[8..16], 1_700_000_000_u64.to_be_bytes());
        assert_eq!(row[16..24], [0, 0, 0, 0, 0, 0, 0, 99]);
        assert_eq!(row[24..28], [0xDE, 0xAD, 0xBE, 0xEF]);
        assert_eq!(row[28..32], crc32fast::hash(&[&key[..], &row[..28]].concat()).to_be_bytes());
        assert_eq!(&row[32..], b"frame");
    }

    #[test]
    fn a_row_reads_back_with_its_reason_and_provenance() {
        let (key, head, why) = sample();
        for (route, foreign_id) in [(Some("orders"), None), (Some("orders"), Some("order 7")), (None, Some("order 7"))]
        {
            let (mut row, provenance) = (Vec::new(), Provenance { route, foreign_id });
            encode_row(&mut row, &key, head, Some(&why), provenance, b"frame");
            let read = Row::decode(&key, &row).unwrap();
            assert_eq!(read.head, head);
            assert_eq!(read.reason().unwrap().as_ref(), Some(&why));
            assert_eq!(read.provenance, provenance);
            assert_eq!(read.inline, b"frame");
        }
    }

    #[test]
    fn any_flipped_header_bit_or_wrong_key_is_detected() {
        let (key, head, why) = sample();
        let mut row = Vec::new();
        encode_row(&mut row, &key, head, Some(&why), Provenance { route: Some("orders"), foreign_id: Some("7") }, b"");
        for bit in 0..row.len() * 8 {
            let mut changed = row.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert!(Row::decode(&key, &changed).is_err(), "bit {bit}");
        }
        for cut in 0..row.len() {
            assert!(Row::decode(&key, &row[..cut]).is_err(), "cut at {cut}");
        }
        let other = message_key(QueueId(8), position_of(&key));
        assert!(Row::decode(&other, &row).is_err());
    }

    #[test]
    fn a_queue_row_reads_back() {
        let row = QueueRow { name: "private$\\Aufträge".into(), messages: 3, bytes: 4, next_arrival: 5 };
        assert_eq!(QueueRow::decode(&row.encode()).unwrap(), row);
        assert!(QueueRow::decode(&row.encode()[..24]).is_err());
    }
}
