//! `decode --report` shows which interpretation of each ambiguity in the specification the packets follow.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use serde_json::Value;

/// Runs `decode --report` on `content` and returns the exit code and output.
pub(crate) fn report(content: &[u8], options: &[&str]) -> (i32, String) {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, content).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_mqbridge"));
    let output = command.args(["decode", "--report"]).arg(file.path()).args(options).output().unwrap();
    (output.status.code().unwrap(), String::from_utf8(output.stdout).unwrap())
}

fn vector(name: &str) -> Vec<u8> {
    let json: Value =
        serde_json::from_slice(&fs::read(format!("tests/fixtures/vectors/{name}.json")).unwrap()).unwrap();
    json["packet"].as_str().unwrap().into()
}

#[test]
fn each_interpretation_is_distinguished_from_the_others() {
    for (name, question, expected) in [
        ("session-ack-express", "of a SessionAck", Some("yes")),
        ("session-ack-size-20", "of a SessionAck", Some("no")),
        ("session-ack-recoverable", "How are recoverable", Some("a number with bit 0")),
        ("order-ack-direct", "delivered", Some("OrderAck express")),
        ("order-ack-recoverable", "delivered", Some("OrderAck recoverable")),
        ("allocation-larger", "AllocationBodySize", Some("yes")),
        ("ack-request-no-queue", "requests for", Some("no")),
        ("ack-request-all", "requests for", Some("yes")),
        ("ack-request-all", "verify", None),
        ("sig-1-sha1-rsa-1024", "verify", Some("yes: version 1.0")),
        ("sig-2-md4-rsa-1024", "verify", Some("no: ")),
        ("sig-1-sha1-rsa-1024", "label hashed", Some("yes")),
        ("sig-alt-label", "label hashed", Some("no")),
        ("sig-1-sha1-rsa-1024", "connector", None),
        ("sig-alt-connector", "connector", Some("yes")),
        ("sig-alt-response-same", "hashed again", Some("yes")),
        ("sig-alt-big-endian", "Which form", Some("big-endian, with ")),
        ("sig-alt-no-digest-info", "Which form", Some("little-endian, without")),
        ("sig-alt-queues-name", "queues written", Some("queues=name")),
        ("sig-alt-lists-all", "Which lists", Some("all three")),
        ("sig-sender-queue-manager", "Who signs", Some("a queue manager")),
        ("enc-aes256-rsa-1024", "bodies decrypted", Some("RSA of 1024 bits, key as transported")),
        ("enc-aes256-rsa-2048", "bodies decrypted", Some("does not decrypt")),
    ] {
        let (code, said) = report(&vector(name), &["--json", "--key", "tests/fixtures/vectors/keys/qm-local-1024.pem"]);
        let said: Value = serde_json::from_str(&said).unwrap();
        let mut questions = said["questions"].as_array().unwrap().iter();
        let found = questions.find(|it| it["question"].as_str().unwrap().contains(question)).unwrap();
        let reading = found["answers"][0]["reading"].as_str();
        assert_eq!((code, reading.is_some()), (0, expected.is_some()), "{name}: {found}");
        assert!(reading.unwrap_or("").contains(expected.unwrap_or("")), "{name}: {found}");
    }
}

#[test]
fn every_point_of_the_notes_is_accounted_for() {
    let points = |text: &str| -> BTreeSet<String> {
        text.match_indices(" A-").map(|(at, _)| text[at + 1..at + 5].to_owned()).collect()
    };
    let (_, said) = report(&vector("sig-original"), &[]);
    assert_eq!(
        points(&said.replace('\n', " ")),
        points(&fs::read_to_string("docs/development/spec-notes.md").unwrap())
    );
}

#[test]
fn an_unreadable_packet_is_listed_with_its_field() {
    let (code, said) = report(&vector("bad-base-signature"), &[]);
    assert!(code == 1 && said.contains("Unreadable\n    malformed in BaseHeader.Signature"), "{said}");
}

#[test]
fn bodies_cannot_be_asked_for() {
    assert_eq!(report(&vector("sig-original"), &["--body"]), (2, String::new()));
}

#[test]
fn a_file_of_another_type_is_reported_as_such() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, [0, 0, 8, 0, 0x90, 2].repeat(50)).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_mqbridge"));
    let output = command.args(["decode", "--report"]).arg(file.path()).output().unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.code() == Some(1) && said.contains("is not a pcap or pcapng capture"), "{said}");
}
