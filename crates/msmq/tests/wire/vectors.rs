//! Every published test vector gets the expected verdict and encodes to the same bytes.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::LazyLock;

use bytes::{Bytes, BytesMut};
use msmq::wire::{FrameSplitter, MAX_PACKET_SIZE, Malformed, Packet, Ping};
use proptest::prelude::*;
use serde_json::Value;
use test_support::hex;

/// The number of vectors with each verdict.
const VERDICTS: [(&str, usize); 6] =
    [("accept", 234), ("either", 6), ("ignore", 2), ("incomplete", 5), ("malformed", 105), ("reject", 59)];

/// Malformed vectors for which the decoder reports a different field than the corrupted one, because a wrong size
/// shifts later fields or another rule fails first.
const ANOTHER_FIELD: [(&str, &str); 34] = [
    ("bad-announced-connector-type", "MessagePropertiesHeader.PrivacyLevel"),
    ("bad-announced-multi-queue", "MQFAddressHeader.HeaderSize"),
    ("bad-announced-transaction", "UserHeader.Flags.DM"),
    ("bad-count-admin-zero", "UserHeader.AdminQueue"),
    ("bad-count-dest-minus", "UserHeader.DestinationQueue"),
    ("bad-count-dest-plus", "UserHeader.DestinationQueue"),
    ("bad-count-dest-zero", "UserHeader.DestinationQueue"),
    ("bad-count-response-plus", "UserHeader.ResponseQueue"),
    ("bad-cut-after-base", "BaseHeader.PacketSize"),
    ("bad-cut-after-soap", "MQFAddressHeader.HeaderSize"),
    ("bad-cut-inside-multiqueueformat", "MQFAddressHeader.HeaderSize"),
    ("bad-cut-inside-user", "BaseHeader.PacketSize"),
    ("bad-establish-short", "BaseHeader.PacketSize"),
    ("bad-extension-size-plus", "MessagePropertiesHeader.MessageSize"),
    ("bad-label-length-minus", "MessagePropertiesHeader.Label"),
    ("bad-label-length-plus", "MessagePropertiesHeader.Label"),
    ("bad-list-size-minus", "MQFFormatNameElement.FormatName"),
    ("bad-list-size-plus", "MQFAddressHeader.ElementCount"),
    ("bad-packet-size-minus-1", "MessagePropertiesHeader.MessageSize"),
    ("bad-parameters-short", "BaseHeader.PacketSize"),
    ("bad-security-size-certificate-minus", "MessagePropertiesHeader.Label"),
    ("bad-security-size-certificate-plus", "MessagePropertiesHeader.Label"),
    ("bad-security-size-certificate-zero", "MessagePropertiesHeader.Label"),
    ("bad-security-size-key-minus", "MessagePropertiesHeader.ExtensionSize"),
    ("bad-security-size-key-plus", "MessagePropertiesHeader.ExtensionSize"),
    ("bad-security-size-key-zero", "MessagePropertiesHeader.Label"),
    ("bad-security-size-sender-id-zero", "MessagePropertiesHeader.Label"),
    ("bad-security-size-signature-minus", "MessagePropertiesHeader.LabelLength"),
    ("bad-security-size-signature-plus", "MessagePropertiesHeader.Label"),
    ("bad-security-size-signature-zero", "MessagePropertiesHeader.LabelLength"),
    ("bad-session-ack-short", "BaseHeader.PacketSize"),
    ("bad-soap-length-body-zero", "MQFAddressHeader.HeaderID"),
    ("bad-soap-length-header-minus", "SoapHeader.Header"),
    ("bad-soap-length-header-zero", "SoapHeader.BodySectionID"),
];

struct TestVector {
    name: String,
    packet: Bytes,
    is_datagram: bool,
    expect: Value,
}

impl TestVector {
    fn verdict(&self) -> &str {
        self.expect["verdict"].as_str().unwrap()
    }
}

fn vectors() -> Vec<TestVector> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures/vectors");
    let mut vectors: Vec<TestVector> = std::fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "json"))
        .map(|path| {
            let mut json: Value = serde_json::from_slice(&std::fs::read(&path).unwrap()).unwrap();
            let packet = hex::decode(json["packet"].as_str().unwrap());
            assert_eq!(json["packet_length"], packet.len(), "{}", path.display());
            TestVector {
                name: json["name"].as_str().unwrap().to_owned(),
                packet,
                is_datagram: json["transport"] == "udp",
                expect: json["expect"].take(),
            }
        })
        .collect();
    vectors.sort_by(|a, b| a.name.cmp(&b.name));
    vectors
}

/// The result of splitting and decoding received bytes.
#[derive(Debug)]
enum DecodeOutcome {
    Decoded(Box<Packet>),
    Malformed(Malformed),
    Incomplete,
}

fn receive(packet: &Bytes) -> DecodeOutcome {
    let mut buffer = BytesMut::from(&packet[..]);
    match FrameSplitter::new(MAX_PACKET_SIZE).cut(&mut buffer) {
        Ok(None) => DecodeOutcome::Incomplete,
        Ok(Some(frame)) => match Packet::decode(&frame) {
            Ok(decoded) => {
                assert!(buffer.is_empty(), "the packet takes all its bytes");
                DecodeOutcome::Decoded(Box::new(decoded))
            }
            Err(error) => DecodeOutcome::Malformed(error),
        },
        Err(error) => DecodeOutcome::Malformed(error),
    }
}

#[test]
fn there_are_as_many_vectors_as_published() {
    let mut counts = BTreeMap::new();
    for vector in vectors() {
        *counts.entry(vector.verdict().to_owned()).or_insert(0) += 1;
    }
    assert_eq!(counts, VERDICTS.map(|(verdict, count)| (verdict.to_owned(), count)).into());
}

#[test]
fn every_vector_gets_its_verdict() {
    for vector in vectors() {
        let name = &vector.name;
        if vector.is_datagram {
            assert_eq!(Ping::decode(&vector.packet).is_none(), vector.verdict() == "ignore", "{name}");
            continue;
        }
        let outcome = receive(&vector.packet);
        let right = match vector.verdict() {
            "accept" | "reject" => matches!(outcome, DecodeOutcome::Decoded(_)),
            "either" => matches!(outcome, DecodeOutcome::Decoded(_) | DecodeOutcome::Malformed(_)),
            "malformed" => matches!(outcome, DecodeOutcome::Malformed(_)),
            "incomplete" => matches!(outcome, DecodeOutcome::Incomplete),
            _ => false,
        };
        assert!(right, "{name} is {outcome:?}");
    }
}

#[test]
fn every_packet_encodes_to_its_own_bytes() {
    let mut count = 0;
    for vector in vectors() {
        if vector.expect.get("reencodes") != Some(&Value::Bool(true)) {
            continue;
        }
        let mut encoded = BytesMut::new();
        if vector.is_datagram {
            encoded.extend_from_slice(&Ping::decode(&vector.packet).unwrap().encode());
        } else if let DecodeOutcome::Decoded(packet) = receive(&vector.packet) {
            packet.encode(&mut encoded).unwrap();
        }
        assert_eq!(encoded, vector.packet, "{}", vector.name);
        count += 1;
    }
    assert_eq!(count, 234 + 59 + 6, "all that can be decoded");
}

#[test]
fn malformed_packets_are_refused_for_the_field_that_is_wrong() {
    let malformed = vectors().into_iter().filter(|vector| vector.verdict() == "malformed");
    for vector in malformed {
        let DecodeOutcome::Malformed(error) = receive(&vector.packet) else {
            panic!("{} is not malformed", vector.name);
        };
        if let Some((name, field)) = ANOTHER_FIELD.iter().find(|(name, _)| *name == vector.name) {
            assert_eq!(error.field, *field, "{name}");
        } else {
            // For a truncated header the vectors name the whole header instead of a field.
            let stated = vector.expect["error"]["field"].as_str().unwrap();
            assert!(error.field.starts_with(stated), "{}: {error}, not {stated}", vector.name);
        }
    }
}

#[test]
fn the_beginning_of_a_packet_waits_for_the_rest() {
    for vector in vectors() {
        if vector.is_datagram || !matches!(vector.verdict(), "accept" | "reject") {
            continue;
        }
        let step = 1 + vector.packet.len() / 2000;
        for length in (0..vector.packet.len()).step_by(step) {
            let outcome = receive(&vector.packet.slice(..length));
            assert!(
                matches!(outcome, DecodeOutcome::Incomplete),
                "{} after {length} bytes is {outcome:?}",
                vector.name
            );
        }
    }
}

/// All decodable packets, individually and concatenated.
static STREAM: LazyLock<(Vec<Bytes>, Bytes)> = LazyLock::new(|| {
    let sent: Vec<Bytes> = vectors()
        .into_iter()
        .filter(|vector| !vector.is_datagram && matches!(vector.verdict(), "accept" | "reject"))
        .map(|vector| vector.packet)
        .collect();
    let stream = sent.concat().into();
    (sent, stream)
});

proptest! {
    #![proptest_config(test_support::seeds::properties(24))]

    /// Packets are recovered unchanged however TCP segments the stream.
    #[test]
    fn a_stream_is_split_between_packets(sizes in prop::collection::vec(1_usize..6000, 1..400)) {
        let (sent, stream) = &*STREAM;
        let cutter = FrameSplitter::new(MAX_PACKET_SIZE);
        let (mut buffer, mut received, mut at) = (BytesMut::new(), Vec::new(), 0);
        for size in sizes.iter().cycle() {
            let end = stream.len().min(at + size);
            buffer.extend_from_slice(&stream[at..end]);
            at = end;
            while let Some(frame) = cutter.cut(&mut buffer).unwrap() {
                received.push(frame.bytes().clone());
            }
            if at == stream.len() {
                break;
            }
        }
        prop_assert!(buffer.is_empty());
        prop_assert_eq!(&received, sent);
    }
}
