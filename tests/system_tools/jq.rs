//! The queries for `jq` in the manual work with the real log.

use std::collections::BTreeSet;
use std::io::Write;
use std::process::{Command, Stdio};

use crate::harness::capture;
use crate::harness::log_examples::{INWARD, blocks, both_messages};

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
    assert!(output.status.success(), "{line}: {complaint}");
    String::from_utf8(output.stdout).unwrap()
}

/// Runs every documented `jq` command with the real `jq`, over the log of the two example messages.
#[tokio::test(flavor = "multi_thread")]
async fn the_queries_for_jq_find_something() {
    let Some(()) = testkit::require("jq", testkit::install_jq_if_missing()) else { return };
    let outward = both_messages().await;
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
    let Some(()) = testkit::require("jq", testkit::install_jq_if_missing()) else { return };
    both_messages().await;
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
