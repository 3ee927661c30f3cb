//! `decode` on packets from a queue on Windows.

use std::process::Command;

use serde_json::{Value, json};
use test_support::packets::{encode, message, transactional};
use test_support::queued_packet::{Placement, QueueForm, from_session, stored};

use crate::harness::vectors::vector;

/// Returns the exit code, and standard output followed by standard error.
fn decode(content: &[u8], options: &[&str]) -> (i32, String) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, content).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_mqbridge"));
    let output = command.arg("decode").arg(file.path()).args(options).output().unwrap();
    (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

fn decode_json(content: &[u8]) -> (i32, Vec<Value>) {
    let (code, text) = decode(content, &["--json", "--body"]);
    (code, serde_json::from_str(&text).unwrap())
}

fn pulled(packet: &[u8]) -> Vec<u8> {
    stored(r"win01\private$\orders", 77, 1_700_000_060, packet).to_vec()
}

#[test]
fn the_stored_form_is_shown_between_session_packets() {
    let http = QueueForm::new(1, "hello").over_http().decrypted().build();
    let signed = from_session(&encode(&vector("sig-1-sha1-rsa-1024").message), None);
    let file = [pulled(&http), encode(&message(transactional())).to_vec(), pulled(&signed)].concat();
    let (code, pieces) = decode_json(&file);
    assert_eq!((code, pieces.len()), (0, 3));
    let queue = &pieces[0]["queue"];
    let facts = ["pulled_from", "lookup_id", "came_over_http", "was_encrypted"].map(|key| queue[key].clone());
    assert_eq!(facts, [json!(r"win01\private$\orders"), json!("77"), json!(true), json!(true)]);
    assert_eq!(file[queue["packet_offset"].as_u64().unwrap() as usize..][..http.len()], http);
    assert_eq!(pieces[0]["properties"]["body"]["hex"], "68656c6c6f");
    assert!(pieces[1]["queue"].is_null());
    assert!(pieces[2]["signature_check"]["genuine"] == true && pieces[2]["queue"]["windows_authenticated"] == true);
    let (_, text) = decode(&file, &[]);
    assert!(text.starts_with("UserMessage at byte 0") && text.contains("arrived: 2023-11-14T22:14:20Z"), "{text}");
    let (code, text) = decode(&file, &["--report"]);
    assert!(code == 1 && text.contains("without --report"), "{text}");
}

#[test]
fn the_original_bytes_alone_are_recognised() {
    for extension_headers in Placement::ALL {
        let form = QueueForm { extension_headers, ..QueueForm::new(1, "hello").over_http() };
        let (code, pieces) = decode_json(&form.build());
        assert_eq!((code, pieces.len(), &pieces[0]["properties"]["body"]["hex"]), (0, 1, &json!("68656c6c6f")));
    }
}

#[test]
fn damage_is_named_and_the_origin_stays_text() {
    let packet = QueueForm::new(1, "hello").build();
    let (code, text) = decode(&stored("win\u{1b}[2J", 1, 1, &packet[..70]), &[]);
    assert!(code == 1 && text.contains("BaseHeader.PacketSize: needs") && text.contains(r"win\u{1b}[2J"), "{text}");
    for length in [4, 23, 100] {
        let (code, text) = decode(&pulled(&packet)[..length], &[]);
        assert!(code == 1 && text.contains("pulled message"), "{text}");
    }
}
