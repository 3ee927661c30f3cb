//! Invariants of `mqbridge decode` for captures, hex dumps and raw bytes.

use std::io::{self, Read};

use bytes::BytesMut;
use mqbridge::internals::commands::decode::capture::{
    CaptureCounts, CaptureError, CapturedPacket, Ports, is_capture, read_capture,
};
use mqbridge::internals::commands::decode::inspection::DecodeOptions;
use mqbridge::internals::commands::decode::packets::{
    Content, DecodeInputError, DecodedRange, bytes_in, cut_one, in_words,
};

/// Checks that any file can be decoded, that all packets found are in the file, and that reading it in chunks gives the
/// same result.
pub fn capture(input: &[u8]) {
    let looking = DecodeOptions { bodies: true, keys: None };
    if let Ok(pieces) = decode_file(input) {
        for piece in &pieces {
            let _ = in_words(&piece.shown(&looking));
        }
    }
    if !is_capture(input) {
        return;
    }
    let (sightings, ended) = read(input);
    let mut found = 0;
    for sighting in &sightings {
        let _ = in_words(&sighting.piece.shown(&looking));
        if !matches!(sighting.piece.content, Content::Missing) {
            found += sighting.piece.length;
        }
    }
    assert!(found <= input.len(), "{found} bytes were found in {}", input.len());
    let (again, ended_again) = read(ChunkedReader(input));
    let texts =
        |sightings: &[CapturedPacket]| sightings.iter().map(|one| in_words(&one.piece.to_json())).collect::<Vec<_>>();
    assert_eq!(texts(&sightings), texts(&again));
    assert_eq!(ended, ended_again);
}

fn read(input: impl Read + Send) -> (Vec<CapturedPacket>, Result<CaptureCounts, (CaptureCounts, CaptureError)>) {
    let mut sightings = Vec::new();
    let ended = read_capture(input, Ports { session: 1801 }, &mut |sighting| sightings.push(sighting));
    (sightings, ended)
}

/// A reader that returns short chunks, as a pipe does.
struct ChunkedReader<'a>(&'a [u8]);

impl Read for ChunkedReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let portion = buffer.len().min(7);
        self.0.read(&mut buffer[..portion])
    }
}

/// Returns the packets in raw bytes, hex text or a dump.
pub(crate) fn decode_file(file: &[u8]) -> Result<Vec<DecodedRange>, DecodeInputError> {
    let bytes = bytes_in(file)?;
    let (mut buffer, mut pieces) = (BytesMut::from(&bytes[..]), Vec::new());
    while !buffer.is_empty() {
        let offset = bytes.len() - buffer.len();
        pieces.push(cut_one(&mut buffer, offset));
    }
    Ok(pieces)
}
