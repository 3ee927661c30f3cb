//! `check`, the log, `status` and the page name the setting that refuses a sender's security options.

use std::path::Path;

use serde_json::Value;

use crate::commands::http;
use crate::harness::process::{BridgeProcess, NO_BROKER, mqbridge, route, status};
use crate::harness::setup::Setup;

const RC2_LINE: &str = r#"from.ciphers = ["aes128", "aes192", "aes256", "rc2""#;

fn output(setup: &Setup, arguments: &[&str]) -> String {
    let output = mqbridge(arguments).current_dir(setup.path()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Starts a bridge with one default route and no directory. Its public key is in `bridge.pem`.
fn start() -> (Setup, BridgeProcess) {
    let orders = route("orders", "orders", "x", "", "");
    let setup = Setup::with_broker(NO_BROKER, "[http]\nlisten = \"127.0.0.1:0\"\npage = true", &[("orders", &orders)]);
    let bridge = setup.spawn();
    let id: Value = serde_json::from_str(&output(&setup, &["id", "--json", "--config", "mqbridge.toml"])).unwrap();
    std::fs::write(setup.path().join("bridge.pem"), id["public_keys"][0]["pem"].as_str().unwrap()).unwrap();
    (setup, bridge)
}

fn send(setup: &Setup, bridge: &BridgeProcess, more: &[&str]) {
    let port = bridge.address.port().to_string();
    let to = ["send", "--to", r"DIRECT=TCP:127.0.0.1\private$\orders", "--port", &port, "--body", "order"];
    output(setup, &[&to[..], more].concat());
}

/// Returns the remedies for refusals from `status`, and asserts that the status page shows the same.
fn remedies(setup: &Setup, bridge: &BridgeProcess) -> String {
    let listening = bridge.wait_for(|line| line["event"] == "listening" && line["protocol"] == "http");
    let page = serde_json::from_str(&http(listening["address"].as_str().unwrap(), "/status.json").1).unwrap();
    let [of_status, of_page] = [status(setup), page].map(|report: Value| {
        let refused = report["problems"].as_array().unwrap().iter().filter(|problem| problem["kind"] == "refused");
        refused.map(|problem| problem["remedy"].as_str().unwrap()).collect::<String>()
    });
    assert_eq!(of_status, of_page);
    of_page
}

#[test]
fn rc2_is_advised_only_after_such_a_message_has_arrived() {
    let (setup, bridge) = start();
    let checked = output(&setup, &["check", "--verbose", "--config", "mqbridge.toml"]);
    assert!(!checked.contains("rc2"), "{checked}");
    send(&setup, &bridge, &["--encrypt", "rc2,bridge.pem"]);
    let reason = bridge.wait_for_event("message_refused")["reason"].as_str().unwrap().to_owned();
    assert!(reason.contains("encrypted with rc2") && reason.contains(RC2_LINE), "{reason}");
    let remedies = remedies(&setup, &bridge);
    assert!(remedies.contains(RC2_LINE) && !remedies.contains("current key"), "{remedies}");
}

#[test]
fn a_signed_sid_is_refused_with_the_advice_to_add_a_directory() {
    let (setup, bridge) = start();
    let checked = output(&setup, &["check", "--verbose", "--config", "mqbridge.toml"]);
    assert!(checked.contains("without a [directory], signed messages with a sender SID"), "{checked}");
    let keys = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/vectors/keys");
    let sign = format!("{0}/user-a-1024.pem,{0}/user-a-1024-internal.der", keys.display());
    send(&setup, &bridge, &["--sign", &sign, "--sender", "S-1-5-21-1-2-3-1104"]);
    let reason = bridge.wait_for_event("message_refused")["reason"].as_str().unwrap().to_owned();
    for text in [reason, remedies(&setup, &bridge)] {
        assert!(text.contains("add [directory] to the main file") && text.contains("AttachSenderId"), "{text}");
    }
}

#[test]
fn the_log_names_the_machines_that_miss_the_key_cache() {
    let (setup, bridge) = start();
    output(&setup, &["reload", "--log-level", "debug", "--config", "mqbridge.toml"]);
    send(&setup, &bridge, &["--encrypt", "aes256,bridge.pem", "--count", "3"]);
    let miss = bridge.wait_for_event("key_cache_miss");
    assert_eq!((&miss["address"], &miss["cipher"]), (&"127.0.0.1".into(), &"aes256".into()));
    let summary = bridge.wait_for(|line| line["event"] == "key_cache_summary" && line["key_cache_hits"] == 2);
    assert_eq!(summary["message"], "key cache since the start: 2 hits, 1 miss, hit rate 66.6 %");
    assert_eq!(summary["most_misses"], format!("{} (127.0.0.1): 1", miss["source_machine"].as_str().unwrap()));
    assert_eq!(bridge.count("key_cache_miss"), 1);
}
