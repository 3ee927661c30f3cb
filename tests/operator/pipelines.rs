//! What a pipeline that deploys the configuration relies on.

use serde_json::Value;
use test_support::event_docs::assert_documented;

use crate::harness::process::route;
use crate::harness::setup::Setup;
use crate::harness::streaming_command::{FinishedCommand, run};

fn setup(from: &str) -> Setup {
    Setup::with_broker("amqp://127.0.0.1:1", "", &[("orders", &route("orders", "", "orders", from, ""))])
}

fn command(setup: &Setup, words: &[&str]) -> FinishedCommand {
    run(&[words, &["--config", setup.config().to_str().unwrap()]].concat(), b"")
}

#[test]
fn a_warning_fails_the_check_only_on_request() {
    let warning = setup("authenticate = 'required'");
    assert_eq!(command(&warning, &["check"]).code, Some(0));
    let denied = command(&warning, &["check", "--deny-warnings"]);
    assert!(denied.code == Some(78) && denied.err.contains("it accepts nothing"), "{}", denied.err);
    assert_eq!(command(&warning, &["check", "--deny-warnings", "--json"]).code, Some(78));
    let clean = command(&setup(""), &["check", "--deny-warnings"]);
    assert_eq!(clean.code, Some(0), "{}", clean.err);
}

#[test]
fn a_start_that_fails_on_a_route_file_logs_json() {
    let ended = command(&setup("quotta = 1"), &["run"]);
    assert_eq!(ended.code, Some(78));
    let line: Value = serde_json::from_str(&ended.err).unwrap_or_else(|_| panic!("{}", ended.err));
    assert_documented(&line);
    assert!(line["event"] == "failed" && line["reason"].as_str().unwrap().contains("orders.toml:4"), "{line}");
}
