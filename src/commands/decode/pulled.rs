//! Decodes packets from a queue on Windows: in the bridge's stored form, or alone as Windows returned them.

use bytes::{Bytes, BytesMut};
use msmq::remote::QueuedPacket;
use serde_json::{Value, json};

use super::inspection::DecodeOptions;
use super::packets::{DecodedRange, cut_one};
use super::{json, merged};
use crate::bridge::PulledPacket;

/// A byte range of a file.
pub(super) enum Piece {
    Session(DecodedRange),
    /// A packet from a queue, described as JSON.
    Pulled(Value),
}

impl Piece {
    pub(super) fn is_whole_session_packet(&self) -> bool {
        matches!(self, Self::Session(range) if range.is_whole())
    }
}

/// Splits a file into packets of either kind. A refusal exchange may receive both.
pub(super) fn pieces(bytes: &Bytes, options: &DecodeOptions) -> Vec<Piece> {
    let place = |offset: usize, length: usize| json!({ "offset": offset, "length": length });
    if is_queued_packet(bytes) {
        return vec![Piece::Pulled(merged(place(0, bytes.len()), described(bytes, json!({}), options)))];
    }
    let (mut rest, mut pieces) = (BytesMut::from(&bytes[..]), Vec::new());
    while !rest.is_empty() {
        let offset = bytes.len() - rest.len();
        pieces.push(if PulledPacket::is_frame(&rest) {
            let announced = PulledPacket::frame_length(&rest).ok().and_then(|length| usize::try_from(length).ok());
            let frame = rest.split_to(announced.map_or(rest.len(), |length| length.min(rest.len()))).freeze();
            Piece::Pulled(merged(place(offset, frame.len()), described_frame(&frame, options)))
        } else {
            Piece::Session(cut_one(&mut rest, offset))
        });
    }
    pieces
}

/// Returns whether the bytes are exactly one packet with headers that only a queue has.
fn is_queued_packet(bytes: &Bytes) -> bool {
    const EXTENSION_HEADER_SIZE: u32 = 12;
    let Ok(queued) = QueuedPacket::decode(bytes) else { return false };
    let rest = bytes.get(queued.message_size..).unwrap_or_default();
    match (number_at(rest, 0), number_at(rest, 4)) {
        (Some(EXTENSION_HEADER_SIZE), Some(remaining)) => {
            u64::from(EXTENSION_HEADER_SIZE) + u64::from(remaining) == rest.len() as u64
        }
        _ => queued.came_over_http && rest.is_empty(),
    }
}

fn described_frame(frame: &Bytes, options: &DecodeOptions) -> Value {
    match PulledPacket::from_frame(frame) {
        Ok(PulledPacket { origin, lookup_id, arrived, packet }) => {
            let queue = json!({
                "pulled_from": origin,
                // Text, because many readers of JSON would round it.
                "lookup_id": lookup_id.to_string(),
                "arrived": arrived,
                "packet_offset": frame.len() - packet.len(),
            });
            described(&packet, queue, options)
        }
        Err(why) => json!({ "error": { "kind": "malformed", "why": why.to_string() } }),
    }
}

/// Describes a packet. The object `queue` gets what Windows noted in it.
fn described(packet: &Bytes, queue: Value, options: &DecodeOptions) -> Value {
    const PACKET_SIZE_AT: usize = 8;
    const TIME_TO_REACH_QUEUE_AT: usize = 12;
    let queued = match QueuedPacket::decode(packet) {
        Ok(queued) => queued,
        Err(error) => return merged(json::malformed(&error), json!({ "queue": queue })),
    };
    let noted = json!({
        "reach_queue_by": number_at(packet, TIME_TO_REACH_QUEUE_AT),
        "windows_authenticated": queued.windows_authenticated,
        "was_encrypted": queued.was_encrypted,
        "came_over_http": queued.came_over_http,
        "extension_header_bytes": packet.len() - queued.message_size,
    });
    let base = json::base_header(queued.message.base, number_at(packet, PACKET_SIZE_AT).unwrap_or_default() as usize);
    let first = json!({ "kind": null, "queue": merged(queue, noted) });
    // The layout would be that of the message in a session.
    let mut shown = merged(merged(first, json::user_message(&queued.message, &base)), json!({ "layout": null }));
    options.look_into(&queued.message, &mut shown);
    shown
}

fn number_at(bytes: &[u8], offset: usize) -> Option<u32> {
    bytes.get(offset..)?.first_chunk().copied().map(u32::from_le_bytes)
}
