//! Describes an unreadable packet without its content.

use bytes::Bytes;
use msmq::remote::QueuedPacket;
use msmq::wire::{BaseHeader, Malformed, MalformedReason};
use serde_json::{Value, json};

/// A shorter run is more likely a number than padding or a name.
const MIN_RUN: usize = 12;
const MAX_RUNS: usize = 40;

/// Returns the packet's size, the field at fault, its fixed header fields, and where it has zeros and UTF-16 text.
pub(super) fn of(packet: &Bytes) -> Value {
    let signature_at = packet.windows(BaseHeader::SIGNATURE.len()).position(|bytes| bytes == BaseHeader::SIGNATURE);
    // Without the signature in its place, these bytes could be anything, also a body.
    let has_header = signature_at == Some(4);
    let field = |offset: usize| {
        let bytes = packet.get(offset..).and_then(<[u8]>::first_chunk).filter(|_| has_header)?;
        Some(format!("0x{:08X}", u32::from_le_bytes(*bytes)))
    };
    let fault = QueuedPacket::decode(packet).err();
    json!({
        "bytes": packet.len(),
        "field": fault.map(|fault| fault.field),
        "problem": fault.as_ref().map(problem),
        "signature_at": signature_at,
        "version_and_flags": field(0),
        "packet_size": field(8),
        "time_to_reach_queue": field(12),
        "time_to_be_received": field(48),
        "user_header_flags": field(60),
        "runs": runs(packet),
    })
}

/// Leaves out the field's value: after a misread size, it may come from a label or body.
fn problem(fault: &Malformed) -> String {
    match fault.reason {
        MalformedReason::Ends { left, .. } => format!("it is longer than the {left} bytes that are left"),
        MalformedReason::Value(_) => "its value is not allowed".to_owned(),
        MalformedReason::Size { least, most, .. } => format!("its size is not between {least} and {most}"),
        MalformedReason::NoNul | MalformedReason::OddLength(_) | MalformedReason::Because(_) => {
            fault.reason.to_string()
        }
    }
}

/// Lists the ranges of zeros and of UTF-16 text. They show where names, padding and the label are.
fn runs(packet: &[u8]) -> Vec<String> {
    let kind = |unit: &[u8; 2]| match unit {
        [0, 0] => Some("zeros"),
        [b' '..=b'~', 0] => Some("UTF-16 text"),
        _ => None,
    };
    let mut offset = 0;
    let describe = |run: &[[u8; 2]]| {
        let (start, size) = (offset, size_of_val(run));
        offset += size;
        let kind = run.first().and_then(kind).filter(|_| size >= MIN_RUN)?;
        Some(format!("{start}..{offset} {kind}"))
    };
    packet.as_chunks().0.chunk_by(|one, next| kind(one) == kind(next)).filter_map(describe).take(MAX_RUNS).collect()
}

#[cfg(test)]
mod tests {
    use test_support::queued_packet::QueueForm;

    use super::*;

    #[test]
    fn an_outline_has_the_header_fields_and_the_places_of_text() {
        let packet = QueueForm::new(1, "hello").build().slice(..130);
        let outline = of(&packet);
        assert_eq!((&outline["bytes"], &outline["field"]), (&json!(130), &json!("BaseHeader.PacketSize")));
        assert_eq!(outline["version_and_flags"], "0x00030010");
        assert_eq!(outline["runs"][0], "62..114 UTF-16 text", "the destination, and two fields that look like text");
    }

    #[test]
    fn bytes_without_a_header_show_only_their_size() {
        let outline = of(&Bytes::from(b"a secret body that is long enough to fill all fields of the headers".to_vec()));
        let shown: Vec<_> = outline.as_object().unwrap().iter().filter(|(_, value)| !value.is_null()).collect();
        assert_eq!(shown.iter().map(|(name, _)| *name).collect::<Vec<_>>(), ["bytes", "field", "problem", "runs"]);
        assert!(!outline.to_string().contains("0x"), "{outline}");
    }
}
