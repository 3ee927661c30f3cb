//! Handles deliveries whose properties exceed the maximum frame size.
//!
//! Properties travel in one frame, and RabbitMQ does not respect `frame_max` for it: the publisher may have negotiated
//! a larger one, and the broker adds headers such as `x-death`. lapin 4.12 closes the connection on such a frame,
//! which stops all its consumers. So the properties are moved to the front of the body, which can span frames, and
//! restored when the delivery is decoded.

use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;

use bytes::Bytes;
use lapin::BasicProperties;
use lapin::protocol::basic::parse_properties;
use lapin::types::AMQPValue;

/// The payload size of the smallest `frame_max` that can be negotiated.
pub(crate) const LARGEST: usize = 4096 - 8;

const FRAME_HEADER: u8 = 2;
const FRAME_BODY: u8 = 3;
const FRAME_END: u8 = 0xCE;

/// Class, weight and size of the body.
const HEADER_START: usize = 2 + 2 + 8;
/// Property flags with only `headers` set.
const ONLY_HEADERS: [u8; 2] = [0x20, 0];

/// The name of the header that marks a packed delivery. It is random, so that senders cannot forge it.
static MARK: LazyLock<String> = LazyLock::new(|| {
    let random = || RandomState::new().hash_one("mark");
    format!("mqbridge-{:016x}{:016x}", random(), random())
});

/// Returns the frames that replace the content header frame with this payload.
pub(crate) fn pack(channel: [u8; 2], payload: &[u8]) -> Option<Vec<u8>> {
    let (start, properties) = payload.split_at_checked(HEADER_START)?;
    let (class_and_weight, size) = start.split_last_chunk::<8>()?;
    let size = u64::from_be_bytes(*size).checked_add(properties.len() as u64)?;
    let mark = MARK.as_bytes();
    let table = [&[u8::try_from(mark.len()).ok()?], mark, b"l", &(properties.len() as u64).to_be_bytes()].concat();
    let table_size = u32::try_from(table.len()).ok()?.to_be_bytes();
    let header = [class_and_weight, &size.to_be_bytes(), &ONLY_HEADERS, &table_size, &table].concat();
    let mut frames = frame(FRAME_HEADER, channel, &header)?;
    for piece in properties.chunks(LARGEST) {
        frames.extend(frame(FRAME_BODY, channel, piece)?);
    }
    Some(frames)
}

fn frame(kind: u8, channel: [u8; 2], payload: &[u8]) -> Option<Vec<u8>> {
    let size = u32::try_from(payload.len()).ok()?.to_be_bytes();
    Some([&[kind], &channel[..], &size, payload, &[FRAME_END]].concat())
}

/// Restores the original properties and body of a packed delivery. Returns other deliveries unchanged.
pub(crate) fn unpack(properties: BasicProperties, mut body: Bytes) -> (BasicProperties, Bytes) {
    let length = properties.headers().as_ref().and_then(|headers| match headers.inner().get(MARK.as_str()) {
        Some(AMQPValue::LongLongInt(length)) => usize::try_from(*length).ok(),
        _ => None,
    });
    let Some(length) = length.filter(|length| *length <= body.len()) else { return (properties, body) };
    let packed = body.split_to(length);
    // The properties were validated before they were packed.
    let properties = parse_properties(&packed[..]).map_or_else(|_| BasicProperties::default(), |(_, found)| found);
    (properties, body)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packed_properties_and_body_round_trip() {
        // Two flags: message-id and app-id.
        let properties = [&[0, 0x88][..], b"\x02id", b"\x04shop"].concat();
        let payload = [&[0, 60, 0, 0, 0, 0, 0, 0, 0, 0, 0, 4][..], &properties].concat();
        let frames = pack([0, 7], &payload).unwrap();
        assert_eq!(frames[..3], [FRAME_HEADER, 0, 7]);
        let size = u32::from_be_bytes(frames[3..7].try_into().unwrap()) as usize;
        let header = &frames[7..7 + size];
        assert_eq!(header[4..12], (4 + properties.len() as u64).to_be_bytes());
        let (_, packed) = parse_properties(&header[12..]).unwrap();
        let moved = &frames[7 + size + 1..];
        assert_eq!(moved, frame(FRAME_BODY, [0, 7], &properties).unwrap());

        let (found, body) = unpack(packed, [&properties[..], b"body"].concat().into());
        assert_eq!(body, "body");
        assert_eq!(found.message_id().as_ref().unwrap().as_str(), "id");
        assert_eq!(found.app_id().as_ref().unwrap().as_str(), "shop");
        let (same, body) = unpack(found.clone(), body);
        assert_eq!((same, &body[..]), (found, &b"body"[..]), "others are left alone");
    }
}
