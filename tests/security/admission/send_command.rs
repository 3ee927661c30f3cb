//! `mqbridge send --sign --sender`: `authenticate = "required"` can be tried from the command line.

use std::path::Path;
use std::process::Command;

use connector_api::Value;

use super::SID_A;
use super::fixture::{GuardedBridge, text};

/// Runs `send` as the test vectors' user, with the extra arguments `more`.
fn send(setup: &GuardedBridge, label: &str, more: &[&str]) {
    let keys = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/vectors/keys");
    let sign =
        format!("{},{}", keys.join("user-a-1024.pem").display(), keys.join("user-a-1024-internal.der").display());
    let mut command = Command::new(env!("CARGO_BIN_EXE_mqbridge"));
    command.args(["send", "--to", r"DIRECT=TCP:127.0.0.1\private$\orders", "--label", label, "--port"]);
    let output = command.arg(setup.port()).args(["--sign", &sign]).args(more).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_signed_message_with_a_sender_id_is_authenticated() {
    let setup = GuardedBridge::start("", "authenticate = \"required\"\nsenders = [\"order-clerks\"]").await;
    send(&setup, "nobody", &[]);
    send(&setup, "another", &["--sender", "S-1-5-21-1552933431-374529340-4150820168-1105"]);
    send(&setup, "alice", &["--sender", SID_A]);
    let arrived = setup.wait_for(1).await;
    let header = |name| arrived[0].headers.get(name);
    assert_eq!(header("msmq-label").and_then(text).as_deref(), Some("alice"));
    assert_eq!(header("msmq-authenticated"), Some(&Value::Bool(true)));
    assert_eq!(header("msmq-sender-id").and_then(text).as_deref(), Some(SID_A));
}

/// The signature covers the fields that are specific to transactional messages.
#[tokio::test(flavor = "multi_thread")]
async fn a_transactional_message_is_signed_as_it_is_sent() {
    let setup = GuardedBridge::start("", "authenticate = \"required\"\ntransactional = \"both\"").await;
    let transactional = ["--sender", SID_A, "--delivery", "transactional"];
    send(&setup, "one", &transactional);
    send(&setup, "two", &[&transactional[..], &["--wait-final", "--count", "3"]].concat());
    let arrived = setup.wait_for(4).await;
    assert!(arrived.iter().all(|message| message.headers.get("msmq-authenticated") == Some(&Value::Bool(true))));
}

/// A private queue has no GUID.
#[tokio::test(flavor = "multi_thread")]
async fn a_private_queue_has_no_public_name() {
    let setup = GuardedBridge::start("", "").await;
    assert_eq!(setup.format_names(), [r"PRIVATE=C778CA24-7C5A-4060-80C0-AEEE428D53AE\0000000A"]);
}
