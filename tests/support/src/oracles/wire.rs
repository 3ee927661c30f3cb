//! Invariants of framing, packet decoding and format names.

use bytes::{Bytes, BytesMut};
use msmq::wire::{FormatName, Frame, FrameSplitter, MAX_PACKET_SIZE, Malformed, Packet};

/// Checks that a stream yields the same frames however it is split. The first byte of the input sets the chunk size.
pub fn frame(input: &[u8]) {
    let Some((portion, stream)) = input.split_first() else {
        return;
    };
    let (whole, whole_end) = cut(stream, stream.len().max(1));
    let (portions, portions_end) = cut(stream, usize::from(*portion) + 1);
    assert_eq!(whole, portions, "the portions don't matter");
    assert_eq!(whole_end, portions_end, "nor for what is left");
    let mut at = 0;
    for frame in &whole {
        let bytes = frame.bytes();
        assert_eq!(stream.get(at..at + bytes.len()), Some(&bytes[..]), "frames follow one another");
        assert_eq!(Frame::new(bytes.clone()).as_ref(), Ok(frame), "a frame is exactly one packet");
        at += bytes.len();
    }
}

/// Feeds the stream in chunks of this size. Returns its frames, and the leftover bytes or the error.
fn cut(stream: &[u8], portion: usize) -> (Vec<Frame>, Result<usize, Malformed>) {
    let cutter = FrameSplitter::new(MAX_PACKET_SIZE);
    let mut buffer = BytesMut::new();
    let mut frames = Vec::new();
    for bytes in stream.chunks(portion) {
        buffer.extend_from_slice(bytes);
        loop {
            match cutter.cut(&mut buffer) {
                Ok(Some(frame)) => frames.push(frame),
                Ok(None) => break,
                Err(error) => return (frames, Err(error)),
            }
        }
    }
    (frames, Ok(buffer.len()))
}

/// Checks that a decoded packet encodes to the same bytes, and that those decode to the same packet.
pub fn packet(input: &[u8]) {
    let mut buffer = BytesMut::from(input);
    let Ok(Some(frame)) = FrameSplitter::new(MAX_PACKET_SIZE).cut(&mut buffer) else {
        return;
    };
    if let Ok(packet) = Packet::decode(&frame) {
        let mut encoded = BytesMut::new();
        assert_eq!(packet.encode(&mut encoded), Ok(()), "what was decoded can be encoded");
        assert_eq!(encoded, frame.bytes(), "to the same bytes");
        let again = Frame::new(encoded.freeze()).and_then(|frame| Packet::decode(&frame));
        assert_eq!(again.as_ref(), Ok(&packet), "which mean the same");
        if let Packet::User(message) = &packet {
            let layout = message.layout().unwrap_or_default();
            assert_eq!(layout.last().map(|(_, part)| part.end), Some(frame.bytes().len()), "the layout covers it");
            let _ = (message.kind(), message.destination(), message.admin_queue(), message.response_queue());
        }
    }
}

/// Checks that a parsed format name prints as text that parses to the same name.
pub fn format_name(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else {
        return;
    };
    if let Ok(names) = FormatName::parse_list(text) {
        for name in names {
            assert_eq!(name.to_string().parse().as_ref(), Ok(&name), "{text:?} is printed as {name}");
        }
    }
    if let Ok(name) = FormatName::parse_direct(text) {
        assert_eq!(FormatName::parse_direct(&name.to_string()).as_ref(), Ok(&name), "{text:?} is printed as {name}");
    }
}

/// Runs all checks of this module on one input.
pub fn all(input: &Bytes) {
    frame(input);
    packet(input);
    format_name(input);
}
