//! The decoder's output matches every decodable field of every published test vector.

use bytes::Bytes;
use mqbridge::internals::commands::decode::packets::{in_words, packet_to_json, ping_to_json};
use msmq::wire::{Frame, Packet, Ping};
use serde_json::Value;
use test_support::hex;

use crate::harness::oracles::captures::decode_file;

/// The fields under `expect` that are not compared with the decoder's output, each with the reason.
const NOT_DECODED: [(&str, &str); 11] = [
    ("verdict", "what this test concludes"),
    ("error", "compared by `malformed_packets_are_refused_for_the_field_that_is_wrong`"),
    ("reencodes", "what this test does"),
    ("signature", "needs certificates and the directory"),
    ("authenticated_as", "needs certificates and the directory"),
    ("encryption", "needs private keys"),
    ("plain_body", "needs private keys"),
    ("admin_ack", "what the receiver's policy answers, not what is in the packet"),
    ("answers", "the name of another vector"),
    ("attacks", "the name of another vector"),
    ("remarks", "words for people"),
];

/// The key with which vectors abbreviate a long byte string. Its size and SHA-256 are given too.
const REPEATED_UNIT: &str = "repeat";

struct TestVector {
    name: String,
    packet: Bytes,
    is_datagram: bool,
    expect: Value,
}

fn vectors() -> Vec<TestVector> {
    let files = std::fs::read_dir("tests/fixtures/vectors").unwrap().map(|entry| entry.unwrap().path());
    let vector = |path| {
        let mut json: Value = serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap();
        TestVector {
            name: json["name"].as_str().unwrap().to_owned(),
            packet: hex::decode(json["packet"].as_str().unwrap()),
            is_datagram: json["transport"] == "udp",
            expect: json["expect"].take(),
        }
    };
    files.filter(|path| path.extension().is_some_and(|extension| extension == "json")).map(vector).collect()
}

/// Messages that would fail the security checks are decoded like any other.
#[test]
fn every_field_is_found_as_stated() {
    for vector in vectors() {
        let found = if vector.is_datagram {
            Ping::decode(&vector.packet).map(|ping| ping_to_json(&ping))
        } else {
            let frame = Frame::new(vector.packet).ok();
            frame.and_then(|frame| Some(packet_to_json(&Packet::decode(&frame).ok()?, &frame)))
        };
        let Some(found) = found else {
            assert!(vector.expect["verdict"] != "accept" && vector.expect["verdict"] != "reject", "{}", vector.name);
            continue;
        };
        let mut stated = vector.expect.as_object().unwrap().clone();
        for (field, _) in NOT_DECODED {
            stated.remove(field);
        }
        if let Some(difference) = difference("expect", &Value::Object(stated), &found) {
            panic!("{}: {difference}", vector.name);
        }
    }
}

#[test]
fn a_corrupted_packet_can_be_shown() {
    let mut count = 0;
    for vector in vectors().iter().filter(|vector| vector.packet.len() < 4096) {
        for at in (0..vector.packet.len()).step_by(37) {
            let mut packet = vector.packet.to_vec();
            packet[at] ^= 0xFF;
            for piece in decode_file(&packet).unwrap_or_default() {
                assert!(!in_words(&piece.to_json()).is_empty(), "{} with another byte at {at}", vector.name);
                count += 1;
            }
        }
    }
    assert!(count > 2000, "{count}");
}

/// Describes the first difference between two JSON values.
fn difference(path: &str, stated: &Value, found: &Value) -> Option<String> {
    match (stated, found) {
        (Value::Object(stated), Value::Object(found)) => {
            let extra = found.keys().find(|key| !stated.contains_key(*key));
            stated
                .iter()
                .filter(|(key, _)| *key != REPEATED_UNIT)
                .find_map(|(key, value)| {
                    let path = format!("{path}.{key}");
                    match found.get(key) {
                        Some(found) => difference(&path, value, found),
                        None => Some(format!("{path} is not found")),
                    }
                })
                .or_else(|| extra.map(|key| format!("{path}.{key} is found, but not stated")))
        }
        (Value::Array(stated), Value::Array(found)) if stated.len() == found.len() => stated
            .iter()
            .zip(found)
            .enumerate()
            .find_map(|(index, (stated, found))| difference(&format!("{path}[{index}]"), stated, found)),
        _ => (stated != found).then(|| format!("{path} is stated as {stated}, found as {found}")),
    }
}
