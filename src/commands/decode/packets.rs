//! Finds the MSMQ packets in a file and formats them for `mqbridge decode`.
//!
//! The file has a raw TCP payload or its hex text, and its packets can be shown as JSON or indented
//! text. [`super::capture`] does the same for capture files. Field names are those of the published test vectors.

use bytes::{Bytes, BytesMut};
use msmq::wire::{Frame, FrameSplitter, MAX_PACKET_SIZE, Malformed, Packet, Ping};
use serde_json::{Value, json};

use super::inspection::DecodeOptions;
use super::{dump, json, text};

/// A byte range of the input: one packet, or bytes that could not be decoded.
#[derive(Clone, Debug)]
pub struct DecodedRange {
    /// Byte offset in the input. For hex text, this counts bytes, not digits.
    pub offset: usize,
    /// Length in bytes.
    pub length: usize,
    /// The decoded packet, or why there is none.
    pub content: Content,
}

/// The result of decoding a [`DecodedRange`].
#[derive(Clone, Debug)]
pub enum Content {
    /// A session packet, with the frame that it was decoded from.
    Packet(Box<Packet>, Frame),
    /// A ping datagram.
    Ping(Ping),
    /// A packet that violates the wire format.
    Malformed(Malformed),
    /// A truncated packet.
    Incomplete,
    /// Bytes that are missing from the capture.
    Missing,
    /// Skipped bytes: the tail of a packet whose start is missing, or data that is not MSMQ.
    Passed,
}

/// Why a file yields no bytes to decode.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeInputError {
    /// The file is empty.
    #[error("there are no bytes to decode")]
    Empty,
    /// The hex text has an odd number of digits.
    #[error("the hex text has an odd number of digits ({0})")]
    OddDigits(usize),
    /// The length of a hex dump row does not match the offsets.
    #[error("line {line} of the dump, offset 0x{offset:04X}: the number of bytes does not match the offsets")]
    Row {
        /// Line number, starting at 1.
        line: usize,
        /// The offset written in that line.
        offset: usize,
    },
}

/// Returns the bytes of a file, or those that its text stands for: hex digits (white space is ignored and `#` begins a
/// comment), or a dump from xxd, hexdump or Wireshark.
pub fn bytes_in(file: &[u8]) -> Result<Bytes, DecodeInputError> {
    let bytes = dump::hex_text(file)?.map_or_else(|| Bytes::copy_from_slice(file), Bytes::from);
    if bytes.is_empty() { Err(DecodeInputError::Empty) } else { Ok(bytes) }
}

/// Takes the next piece from `buffer`, which begins at `offset` of the input.
pub fn cut_one(buffer: &mut BytesMut, offset: usize) -> DecodedRange {
    let left = buffer.len();
    let (length, content) = match FrameSplitter::new(MAX_PACKET_SIZE).cut(buffer) {
        Ok(Some(frame)) => {
            let length = frame.bytes().len();
            match Packet::decode(&frame) {
                Ok(packet) => (length, Content::Packet(Box::new(packet), frame)),
                Err(error) => (length, Content::Malformed(error)),
            }
        }
        // A ping has neither the version nor the signature of a packet, so the two can't be confused.
        other => match (Ping::decode(buffer), other) {
            (Some(ping), _) => {
                let _ = buffer.split_to(Ping::SIZE);
                (Ping::SIZE, Content::Ping(ping))
            }
            (None, Err(error)) => {
                buffer.clear();
                (left, Content::Malformed(error))
            }
            (None, Ok(_)) => {
                buffer.clear();
                (left, Content::Incomplete)
            }
        },
    };
    DecodedRange { offset, length, content }
}

impl DecodedRange {
    /// Returns a JSON object with `offset`, `length`, and either the packet's fields or an `error`.
    pub fn to_json(&self) -> Value {
        let mut piece = json!({ "offset": self.offset, "length": self.length });
        let content = match &self.content {
            Content::Packet(packet, frame) => packet_to_json(packet, frame),
            Content::Ping(ping) => ping_to_json(ping),
            Content::Malformed(error) => json::malformed(error),
            Content::Incomplete => json!({
                "error": { "kind": "incomplete", "why": "the packet is truncated" }
            }),
            Content::Missing => json!({ "error": { "kind": "missing", "why": "bytes missing in the capture" } }),
            Content::Passed => json!({
                "error": { "kind": "passed", "why": "no packet begins here; skipped to the next packet signature" }
            }),
        };
        if let (Value::Object(piece), Value::Object(content)) = (&mut piece, content) {
            piece.extend(content);
        }
        piece
    }

    /// Returns whether this is a complete, valid packet or ping.
    pub const fn is_whole(&self) -> bool {
        matches!(self.content, Content::Packet(..) | Content::Ping(_))
    }

    /// Returns the piece as JSON, with its signature check and, if requested, its body.
    pub fn shown(&self, options: &DecodeOptions) -> Value {
        let mut shown = self.to_json();
        if let Content::Packet(packet, _) = &self.content
            && let Packet::User(message) = packet.as_ref()
        {
            options.look_into(message, &mut shown);
        }
        shown
    }
}

/// Formats the result of [`DecodedRange::shown`], with any added fields, as indented text.
pub fn in_words(shown: &Value) -> String {
    text::render(shown)
}

/// Converts a packet to a JSON object.
///
/// Enumerations become objects with `name` and `number`, and each flag bit gets its own field. GUIDs are given as text
/// and as wire bytes, long byte strings as size and SHA-256.
pub fn packet_to_json(packet: &Packet, frame: &Frame) -> Value {
    json::packet(packet, frame)
}

/// Converts a ping datagram to a JSON object.
pub fn ping_to_json(ping: &Ping) -> Value {
    json::ping(ping)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::oracles::captures::decode_file;

    const PING: &str = "01 7d 48 55 f3 02 67 32  98 0b 11 a9 8a 37 cb 46 b7 b6 af 62 2c c5 e7 1a";

    fn kinds(file: &[u8]) -> Vec<(usize, usize, Value)> {
        let piece = |piece: DecodedRange| {
            let json = piece.to_json();
            (piece.offset, piece.length, json.get("kind").unwrap_or(&json["error"]["kind"]).clone())
        };
        decode_file(file).unwrap().into_iter().map(piece).collect()
    }

    fn parameters() -> Bytes {
        let mut packet = BytesMut::new();
        msmq::wire::ConnectionParameters::new(500, 20_000, 64).encode(&mut packet);
        packet.freeze()
    }

    #[test]
    fn hex_text_and_raw_bytes_are_both_detected() {
        let text = format!("# frame 1\n{PING} # the cookie\n\n");
        assert_eq!(kinds(text.as_bytes()), [(0, 24, json!("Ping"))]);
        let raw = Bytes::from(dump::hex_text(PING.as_bytes()).unwrap().unwrap());
        assert_eq!(kinds(&raw), [(0, 24, json!("Ping"))]);
    }

    #[test]
    fn consecutive_packets_are_decoded() {
        let ping = Bytes::from(dump::hex_text(PING.as_bytes()).unwrap().unwrap());
        let packet = parameters();
        let file = [&packet[..], &ping, &packet, &packet[..20]].concat();
        let (whole, ping) = (json!("ConnectionParameters"), json!("Ping"));
        assert_eq!(
            kinds(&file),
            [(0, 32, whole.clone()), (32, 24, ping), (56, 32, whole), (88, 20, json!("incomplete"))]
        );
    }

    #[test]
    fn a_malformed_packet_is_shown_with_its_offset() {
        let mut unknown_type = BytesMut::from(&parameters()[..]);
        unknown_type[18] = 4;
        let file = [&parameters()[..], &unknown_type, &parameters(), b"GET / HTTP/1.1\r\n"].concat();
        let pieces = decode_file(&file).unwrap();
        assert_eq!(pieces.iter().map(|piece| piece.offset).collect::<Vec<_>>(), [0, 32, 64, 96]);
        assert_eq!(pieces[1].to_json()["error"]["field"], "InternalHeader.Flags.PT");
        assert_eq!(pieces[3].to_json()["error"]["field"], "BaseHeader.VersionNumber");
        let text = in_words(&pieces[3].to_json());
        assert!(text.starts_with("malformed packet at byte 96"), "{text}");
    }

    #[test]
    fn odd_hex_digits_and_empty_input_are_errors() {
        assert_eq!(decode_file(b"10 C").unwrap_err(), DecodeInputError::OddDigits(3));
        assert_eq!(decode_file(b"# nothing\n").unwrap_err(), DecodeInputError::Empty);
    }
}
