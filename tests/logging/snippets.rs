//! The log queries in the manual work with the real log.

use std::collections::BTreeSet;
use std::io::Write;
use std::process::{Command, Stdio};

use test_support::event_docs::{events_of_document, glossary};

use super::capture;
use super::message_tracing::{self, INWARD};

const DOCUMENTS: [&str; 4] = ["docs/alerting.md", "docs/events.md", message_tracing::DOCUMENT, "docs/operations.md"];
const ALERT_FILES: [&str; 2] = ["config/journald/mqbridge-alerts.sh", "config/rsyslog/mqbridge.conf"];

/// Returns the language and text of each fenced code block.
fn blocks() -> Vec<(String, String)> {
    let mut blocks = Vec::new();
    for document in DOCUMENTS {
        let text = std::fs::read_to_string(document).unwrap();
        for block in text.split("```").skip(1).step_by(2) {
            let (kind, body) = block.split_once('\n').unwrap();
            blocks.push((kind.trim().to_owned(), body.to_owned()));
        }
    }
    assert!(blocks.len() > 5);
    blocks
}

/// Runs a shell command with `log` as its standard input.
fn run(line: &str, log: &str) -> String {
    let mut child = Command::new("sh")
        .args(["-c", line])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut stdin = child.stdin.take().unwrap();
    let log = log.to_owned();
    let writer = std::thread::spawn(move || {
        let _ = stdin.write_all(log.as_bytes());
    });
    let output = child.wait_with_output().unwrap();
    writer.join().unwrap();
    let complaint = String::from_utf8_lossy(&output.stderr);
    assert!(
        !complaint.contains("not found"),
        "jq is needed to judge the log here; install it: apt install jq, or run cargo xtask test, which does ({complaint})"
    );
    assert!(output.status.success(), "{line}: {complaint}");
    String::from_utf8(output.stdout).unwrap()
}

/// Runs every documented `jq` command with the real `jq`, over the log of the two example messages.
#[tokio::test(flavor = "multi_thread")]
async fn the_queries_for_jq_find_something() {
    let outward = message_tracing::both_messages().await;
    let mut log = capture::json_lines().concat();
    // Add sample lines for events that this test does not trigger.
    log += "{\"ts\":\"2026-11-30T06:22:23.123Z\",\"level\":\"warn\",\"event\":\"message_refused\",\"route\":\"orders\",\
            \"outcome\":\"expired\",\"suppressed\":3,\"message\":\"x\"}\n\
            {\"ts\":\"2026-11-30T06:22:23.123Z\",\"level\":\"info\",\"event\":\"route_summary\",\"route\":\"orders\",\
            \"state\":\"failing\",\"queue_messages\":5,\"queue_oldest_seconds\":600,\"set_aside_messages\":1,\"rate\":0}\n";
    let mut count = 0;
    for (_, body) in blocks().into_iter().filter(|(kind, _)| kind == "sh") {
        for line in body.lines().filter(|line| line.starts_with("jq ")) {
            assert!(line.contains("bridge.log"), "{line}");
            // Drop the file name, so that `jq` reads standard input.
            let line = line.replace("bridge.log", "");
            let found = run(&line, &log);
            assert!(!found.trim().is_empty(), "nothing found by {line}");
            count += 1;
        }
    }
    assert!(count >= 6, "{count}");
    let found = run(&format!("jq -r 'select(.message_id == {}) | .event'", serde_json::json!(INWARD)), &log);
    // `message_stored` is logged concurrently with the other events, so its position varies.
    let (stored, others): (Vec<_>, Vec<_>) = found.lines().partition(|event| *event == "message_stored");
    assert_eq!(stored.len(), 1, "{found}");
    assert!(others.starts_with(&["message_published", "message_retried"]), "{found}");
    assert!(others.ends_with(&["message_published", "message_confirmed"]), "{found}");
    let found = run(&format!("jq -r 'select(.message_id == {}) | .event'", serde_json::json!(outward)), &log);
    assert_eq!(found, "message_taken\nmessage_sent\nmessage_delivered\n");
}

/// Each line is one flat JSON object, with numbers as JSON numbers and the common fields first.
#[tokio::test(flavor = "multi_thread")]
async fn jq_parses_every_log_line() {
    message_tracing::both_messages().await;
    let lines = capture::json_lines();
    let log = lines.concat();
    let judged = run(
        "jq -c '[type == \"object\", (keys_unsorted[0:3] == [\"ts\", \"level\", \"event\"]), (map(type) | unique | inside([\"string\", \"number\", \
         \"boolean\"])), (.ts | test(\"^[0-9-]{10}T[0-9:]{8}[.][0-9]{3}Z$\")), (.level | IN(\"error\", \"warn\", \"info\", \"debug\", \"trace\"))]'",
        &log,
    );
    assert_eq!(judged.lines().count(), lines.len());
    assert!(judged.lines().all(|line| line == "[true,true,true,true,true]"), "{judged}");
    let numbers: BTreeSet<_> = run("jq -r 'to_entries[] | select(.value | type == \"number\") | .key' | sort -u", &log)
        .lines()
        .map(str::to_owned)
        .collect();
    for name in ["elapsed_ms", "age_s", "received_messages", "queue_oldest_seconds", "rate"] {
        assert!(numbers.contains(name), "{name}: {numbers:?}");
    }
    for name in ["message_id", "route", "queue", "peer", "reason"] {
        assert!(!numbers.contains(name), "{name}");
    }
    // All lines of an event have the same field order.
    let orders = run("jq -c 'select(.event == \"message_stored\") | keys_unsorted' | sort -u | wc -l", &log);
    assert_eq!(orders.trim(), "1");
}

/// The field and event names in the snippets for jq and the journal all exist, and so do those in
/// the example files for alerts.
#[test]
fn every_name_in_a_snippet_exists() {
    let (fields, events) = (glossary(), events_of_document());
    let mut known = 0;
    let files = ALERT_FILES.map(|file| ("sh".to_owned(), std::fs::read_to_string(file).unwrap()));
    for (kind, body) in blocks().into_iter().chain(files) {
        if kind != "sh" {
            continue;
        }
        for (prefix, is_upper) in [("MQBRIDGE_", true), ("event == \"", false), ("event=\"", false)] {
            for piece in body.split(prefix).skip(1) {
                let end = piece.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(piece.len());
                let name = piece[..end].to_ascii_lowercase();
                if prefix.starts_with("event") {
                    assert!(events.contains_key(&name), "{name} in {body}");
                } else {
                    assert!(fields.contains(&name), "{name} in {body}");
                    if let (true, "event", Some(value)) = (is_upper, name.as_str(), piece[end..].strip_prefix('=')) {
                        let end = value.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(value.len());
                        assert!(events.contains_key(&value[..end]), "{value}");
                    }
                }
                known += 1;
            }
        }
        // Find field paths such as `.route` at the start of a word.
        for word in body.split(|c: char| c.is_whitespace() || "{([,|'\"".contains(c)) {
            let Some(path) = word.strip_prefix('.') else { continue };
            let end = path.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(path.len());
            let name = &path[..end];
            if !name.is_empty() && name.starts_with(|c: char| c.is_ascii_lowercase()) {
                assert!(fields.contains(name), ".{name} in {body}");
                known += 1;
            }
        }
    }
    assert!(known > 20, "{known}");
}
