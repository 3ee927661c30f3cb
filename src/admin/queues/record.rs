//! The export format: one message with its metadata per line of JSON.

use base64ct::{Base64, Encoding};
use serde::{Deserialize, Serialize};

use crate::bridge::{PulledPacket, Record, RecordReason};

/// A record as a line of JSON, on the control socket and in files.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct RecordLine {
    priority: u8,
    received_at: u64,
    marks: u8,
    reason: Option<Failure>,
    /// The route of a message that waits for Windows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    route: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pulled: Option<PulledFrom>,
    /// The queue that held the message, in an export of several queues.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    queue: Option<String>,
    /// CRC-32 of the frame, hexadecimal.
    crc32: String,
    /// The packet as it was received, in base64.
    frame: String,
}

#[derive(Debug, Serialize, Deserialize)]
struct Failure {
    #[serde(flatten)]
    reason: RecordReason,
    /// Older versions ignore unknown fields only here, and must import failed messages after a downgrade.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    route: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    foreign_id: Option<String>,
}

/// The header of a pulled message. It has its own field, so that `frame` is what Windows returned.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct PulledFrom {
    from: String,
    /// Text, because many readers of JSON would round it.
    lookup_id: String,
    arrived: u32,
}

/// The most bytes in a set-aside reason, its origin or its route, so that the record still fits into a line when it is exported
/// again.
const MAX_REASON_BYTES: usize = 64 * 1024;

/// Why a record is invalid. The messages are worded to follow the line's number.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RecordError {
    #[error("is not a valid record: {0}")]
    Json(#[from] serde_json::Error),
    #[error("has a frame that is not base64")]
    Base64,
    #[error("has a frame that does not match its checksum")]
    Checksum,
    #[error("has a priority or marks out of range")]
    OutOfRange,
    #[error("has a reason of more than {MAX_REASON_BYTES} bytes")]
    ReasonTooLong,
    #[error("has an invalid origin or lookup id in \"pulled\"")]
    Pulled,
}

/// Encodes a record as JSON.
pub(crate) fn write(record: &Record) -> serde_json::Value {
    write_from(record, None)
}

/// Encodes a record with the name of its queue.
pub(super) fn write_from(record: &Record, queue: Option<String>) -> serde_json::Value {
    let Record { priority, received_at, marks, reason, route, foreign_id, frame } = record;
    let (pulled, frame) = match PulledPacket::from_frame(frame) {
        Ok(PulledPacket { origin, lookup_id, arrived, packet }) => {
            (Some(PulledFrom { from: origin, lookup_id: lookup_id.to_string(), arrived }), packet)
        }
        Err(_) => (None, frame.clone()),
    };
    let line = RecordLine {
        priority: *priority,
        received_at: *received_at,
        marks: *marks,
        route: route.clone().filter(|_| reason.is_none()),
        reason: reason.clone().map(|reason| Failure { reason, route: route.clone(), foreign_id: foreign_id.clone() }),
        pulled,
        queue,
        crc32: format!("{:08x}", crc32fast::hash(&frame)),
        frame: Base64::encode_string(&frame),
    };
    // Serializing numbers and strings cannot fail.
    serde_json::to_value(line).unwrap_or_default()
}

/// Decodes and validates a record.
pub(crate) fn read(line: &[u8]) -> Result<Record, RecordError> {
    read_with_queue(line).map(|(record, _)| record)
}

pub(super) fn read_with_queue(line: &[u8]) -> Result<(Record, Option<String>), RecordError> {
    let line: RecordLine = serde_json::from_slice(line)?;
    let RecordLine { priority, received_at, marks, reason, route, pulled, queue, crc32, frame } = line;
    let frame = Base64::decode_vec(&frame).map_err(|_| RecordError::Base64)?;
    if format!("{:08x}", crc32fast::hash(&frame)) != crc32 {
        return Err(RecordError::Checksum);
    }
    if priority > 7 || marks > 0xF {
        return Err(RecordError::OutOfRange);
    }
    let (reason, route, foreign_id) =
        reason.map_or((None, route, None), |it| (Some(it.reason), it.route, it.foreign_id));
    if reason
        .iter()
        .flat_map(|why| [&why.reason, &why.origin])
        .chain(&route)
        .chain(&foreign_id)
        .any(|text| text.len() > MAX_REASON_BYTES)
    {
        return Err(RecordError::ReasonTooLong);
    }
    let frame = match pulled {
        None => frame.into(),
        Some(PulledFrom { from: origin, .. }) if u16::try_from(origin.len()).is_err() => {
            return Err(RecordError::Pulled);
        }
        Some(PulledFrom { from: origin, lookup_id, arrived }) => {
            let lookup_id = lookup_id.parse().map_err(|_| RecordError::Pulled)?;
            PulledPacket { origin, lookup_id, arrived, packet: frame.into() }.to_frame()
        }
    };
    Ok((Record { priority, received_at, marks, reason, route, foreign_id, frame }, queue))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_with_an_overlong_reason_is_refused() {
        let with = |words: usize| RecordReason { reason: "x".repeat(words), ..RecordReason::default() };
        let record = |reason| Record {
            priority: 3,
            received_at: 9,
            marks: 0,
            reason: Some(reason),
            route: None,
            foreign_id: None,
            frame: vec![0].into(),
        };
        assert!(read(write(&record(with(MAX_REASON_BYTES))).to_string().as_bytes()).is_ok());
        assert!(
            read(write(&record(with(MAX_REASON_BYTES + 1))).to_string().as_bytes())
                .unwrap_err()
                .to_string()
                .contains("reason")
        );
    }

    #[test]
    fn a_pulled_record_has_its_origin_beside_the_original_bytes() {
        let frame = test_support::queued_packet::stored("win01", u64::MAX, 7, &[0, 255, 10]);
        let record =
            Record { priority: 0, received_at: 9, marks: 0, reason: None, route: None, foreign_id: None, frame };
        let line = write(&record);
        assert_eq!((&line["frame"], &line["pulled"]["from"]), (&"AP8K".into(), &"win01".into()));
        let line = line.to_string();
        assert_eq!(read(line.as_bytes()).unwrap(), record);
        for changed in [line.replace("win01", &"x".repeat(1 << 16)), line.replace("1844", "-")] {
            assert!(matches!(read(changed.as_bytes()), Err(RecordError::Pulled)));
        }
    }

    #[test]
    fn a_record_round_trips_and_a_damaged_one_is_refused() {
        let reason = RecordReason { origin: "q".to_owned(), class: 0xC004, reason: "\"why\"\n".to_owned(), at: 7 };
        for reason in [None, Some(reason)] {
            let record = Record {
                priority: 7,
                received_at: 9,
                marks: 0xF,
                reason,
                route: None,
                foreign_id: None,
                frame: vec![0, 255, 10].into(),
            };
            let line = write(&record).to_string();
            assert_eq!(read(line.as_bytes()).unwrap(), record);
            for (was, is, what) in [
                ("AP8K", "AP8L", "checksum"),
                ("AP8K", "AP8", "base64"),
                ("\"priority\":7", "\"priority\":8", "priority"),
                ("\"marks\"", "\"mark\"", "is not a valid record"),
            ] {
                let error = read(line.replace(was, is).as_bytes()).unwrap_err().to_string();
                assert!(error.contains(what), "{error}");
            }
        }
    }
}
