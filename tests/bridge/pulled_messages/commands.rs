//! The `mqbridge queue` commands on pulled messages. The broker is unreachable, so they stay in their queue.

use base64ct::{Base64, Encoding};
use serde_json::{Value, json};
use test_support::queued_packet::QueueForm;

use super::fixture::{ORIGIN, PULL, SilentMachine, frame, order, truncated};
use crate::harness::process::{NO_BROKER, mqbridge, route, until};
use crate::harness::setup::Setup;

/// Returns the standard output of a `queue` command, or its standard error if it fails.
fn queue(setup: &Setup, arguments: &[&str]) -> Result<String, String> {
    let output = mqbridge(&["queue"]).args(arguments).arg("--config").arg(setup.config()).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

#[test]
fn bodies_from_a_refusal_exchange_are_imported_shown_and_exported_with_their_original_bytes() {
    let machine = SilentMachine::new();
    let pulling = route("orders", "x", "x", "machine = 'win01'", "");
    let setup = Setup::with_broker(NO_BROKER, &machine.section(), &[("orders", &pulling)]);
    let _bridge = setup.spawn();
    until("the bridge answers", || queue(&setup, &["list"]).is_ok());
    let path = |name: &str| setup.path().join(name).to_str().unwrap().to_owned();
    let import = |name: &str, content: &[u8]| {
        std::fs::write(path(name), content).unwrap();
        queue(&setup, &["import", PULL, &path(name)])
    };

    // The last is as large as an answer of Windows may be.
    let packets = [order(1).over_http().build(), truncated(2), QueueForm::new(3, vec![7; (6 << 20) - 500]).build()];
    let bodies = [&frame(&packets[0])[..], b"\n", &frame(&packets[1])].concat();
    assert!(import("cut", &bodies[..bodies.len() - 1]).unwrap_err().contains("message 2 is not a complete"));
    assert!(import("bodies", &bodies).unwrap().starts_with("2 messages"));
    let list = json!([{ "payload": Base64::encode_string(&frame(&packets[2])), "payload_encoding": "base64" }]);
    assert!(import("list", list.to_string().as_bytes()).unwrap().starts_with("1 message"));

    let shown = queue(&setup, &["peek", PULL, "--body", "--limit", "2"]).unwrap();
    assert_eq!(shown.matches(&format!("pulled from {ORIGIN}, where it arrived at 2023-11-14T22:14:20Z")).count(), 2);
    assert!(shown.contains("body 1") && shown.contains("BaseHeader.PacketSize: needs"), "{shown}");
    let rows: Value = serde_json::from_str(&queue(&setup, &["peek", PULL, "--json"]).unwrap()).unwrap();
    assert_eq!((&rows[0]["pulled_from"], &rows[0]["unreadable"]), (&json!(ORIGIN), &Value::Null));
    assert!(rows[1]["unreadable"].is_string() && rows[1]["message_id"] == order(2).id.to_string());

    let export = |name: &str| {
        queue(&setup, &["export", PULL, &path(name)]).unwrap();
        let text = std::fs::read_to_string(path(name)).unwrap();
        let lines = text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        lines.filter(|line| line["frame"].is_string()).collect::<Vec<_>>()
    };
    let records = export("first");
    let bytes: Vec<_> = records.iter().map(|it| Base64::decode_vec(it["frame"].as_str().unwrap()).unwrap()).collect();
    assert!(bytes == packets && records.iter().all(|record| record["pulled"]["from"] == ORIGIN));
    queue(&setup, &["purge", PULL, "--yes"]).unwrap();
    queue(&setup, &["import", PULL, &path("first")]).unwrap();
    assert!(export("second") == records);
}
