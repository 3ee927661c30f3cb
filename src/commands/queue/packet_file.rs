//! Reads messages that were saved from a refusal exchange: concatenated bodies, or the JSON list that RabbitMQ's
//! management API returns for a queue.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use base64ct::{Base64, Encoding};
use bytes::{Bytes, BytesMut};
use msmq::wire::{Frame, FrameSplitter, UserMessage};
use serde::Deserialize;

use super::import_error::ImportFileError;
use crate::bridge::{PulledPacket, Record};
use crate::text;

/// Maximum file size, because the whole file is read into memory.
pub(super) const MAX_MIB: u64 = 256;
/// Number of leading bytes used to detect the format.
const BEGINNING: u64 = 256;

/// A message of `POST /api/queues/VHOST/NAME/get`.
#[derive(Deserialize)]
struct ManagementApiMessage {
    payload: String,
    payload_encoding: PayloadEncoding,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum PayloadEncoding {
    Base64,
    String,
}

/// Returns the file's messages with `now` as their arrival time, or `None` if the file has another format.
pub(super) fn read(path: &Path, now: u64) -> Result<Option<Vec<Record>>, ImportFileError> {
    let file = File::open(path)?;
    let mut bytes = Vec::new();
    (&file).take(BEGINNING).read_to_end(&mut bytes)?;
    let parse: fn(Vec<u8>) -> _ = match bytes[..] {
        // `BaseHeader.VersionNumber` and `Signature`.
        [0x10, _, _, _, b'L', b'I', b'O', b'R', ..] => concatenated,
        _ if PulledPacket::is_frame(&bytes) => concatenated,
        _ if is_list(&bytes) => |bytes| listed(&bytes),
        [0xFF, 0xFE, ..] | [0xFE, 0xFF, ..] => return Err(ImportFileError::Utf16),
        _ => return Ok(None),
    };
    file.take(MAX_MIB << 20).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_MIB << 20 {
        return Err(ImportFileError::TooLarge);
    }
    let record = |(index, frame): (usize, Bytes)| {
        let priority = if PulledPacket::is_frame(&frame) {
            // Its route decodes and checks the packet. One priority keeps the order of the queue on Windows.
            PulledPacket::from_frame(&frame).map_err(|why| damaged(index, why))?;
            0
        } else {
            let message = Frame::new(frame.clone()).and_then(|frame| UserMessage::decode(&frame));
            message.map_err(|why| damaged(index, why))?.base.priority()
        };
        // Any broker client may have published the packet, so its sender is not marked as verified.
        Ok(Record { priority, received_at: now, marks: 0, reason: None, route: None, foreign_id: None, frame })
    };
    parse(bytes)?.into_iter().enumerate().map(record).collect::<Result<_, ImportFileError>>().map(Some)
}

fn is_list(beginning: &[u8]) -> bool {
    // It may end within a character.
    let (text, ..) = encoding_rs::UTF_8.decode(beginning);
    let mut signs = text.bytes().filter(|byte| !byte.is_ascii_whitespace());
    matches!((signs.next(), signs.next()), (Some(b'['), Some(b'{' | b']')))
}

fn concatenated(bytes: Vec<u8>) -> Result<Vec<Bytes>, ImportFileError> {
    let (cutter, mut rest) = (FrameSplitter::new(u32::MAX), BytesMut::from(Bytes::from(bytes)));
    let mut frames = Vec::new();
    while !rest.is_empty() {
        let frame = if PulledPacket::is_frame(&rest) {
            let length = PulledPacket::frame_length(&rest).map_err(|why| damaged(frames.len(), why))?;
            usize::try_from(length)
                .ok()
                .filter(|length| *length <= rest.len())
                .map(|length| rest.split_to(length).freeze())
        } else {
            cutter.cut(&mut rest).map_err(|why| damaged(frames.len(), why))?.map(|frame| frame.bytes().clone())
        };
        frames.push(frame.ok_or_else(|| damaged(frames.len(), "it is truncated"))?);
        // Some consumers end each body with a line break.
        let breaks = rest.iter().take_while(|byte| matches!(byte, b'\r' | b'\n')).count();
        rest = rest.split_off(breaks);
    }
    Ok(frames)
}

fn listed(bytes: &[u8]) -> Result<Vec<Bytes>, ImportFileError> {
    let list: Vec<ManagementApiMessage> =
        serde_json::from_str(&text::decode(bytes)?).map_err(ImportFileError::NotAList)?;
    let frame = |(index, ManagementApiMessage { payload, payload_encoding })| {
        let packet = match payload_encoding {
            PayloadEncoding::Base64 => {
                Base64::decode_vec(&payload.replace(['\r', '\n'], "")).map_err(|why| damaged(index, why))?
            }
            PayloadEncoding::String => payload.into_bytes(),
        };
        Ok(packet.into())
    };
    list.into_iter().enumerate().map(frame).collect()
}

fn damaged(index: usize, why: impl std::fmt::Display) -> ImportFileError {
    ImportFileError::Packet { number: index + 1, reason: why.to_string() }
}
