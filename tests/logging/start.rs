//! What a start logs: that the bridge is ready, and a crash only if there was one.

use std::fs;

use test_support::event_docs::assert_documented;

use crate::harness::process::{BridgeProcess, NO_BROKER, mqbridge, route};
use crate::harness::setup::Setup;

fn setup(keys: &str) -> Setup {
    let orders = format!("{keys}\n{}", route("orders", "orders", "x", "", ""));
    Setup::with_broker(NO_BROKER, "", &[("orders", &orders)])
}

fn run(setup: &Setup, arguments: &[&str]) {
    let output = mqbridge(arguments).arg("--config").arg(setup.config()).current_dir(setup.path()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

/// Stops the bridge, so that its log is complete, and counts an event.
fn total(mut bridge: BridgeProcess, event: &str) -> usize {
    bridge.signal("TERM");
    assert!(bridge.wait().success());
    bridge.count(event)
}

#[test]
fn a_ready_bridge_says_so_once() {
    let setup = setup("required = false");
    let bridge = setup.spawn();
    let line = bridge.wait_for_event("ready");
    assert_documented(&line);
    assert_eq!(line["routes"], 1);
    assert_eq!(bridge.wait_for_event("heartbeat")["routes"], 1);
    assert_eq!(bridge.count("heartbeat"), 1);
    assert_eq!(line["address"], bridge.address.to_string());
    assert_eq!(total(bridge, "ready"), 1);
}

#[test]
fn a_bridge_without_the_broker_of_a_required_route_does_not_say_ready() {
    let setup = setup("");
    let bridge = setup.spawn();
    bridge.wait_for_event("problem_opened");
    assert_eq!(total(bridge, "ready"), 0);
}

#[test]
fn init_neither_feigns_nor_hides_a_crash() {
    let setup = setup("");
    run(&setup, &["init"]);
    assert_eq!(total(setup.spawn(), "crash_detected"), 0);
    run(&setup, &["init", "--id", "09090909-0909-4909-8909-090909090901"]);
    assert_eq!(total(setup.spawn(), "crash_detected"), 0);
    setup.spawn().kill();
    run(&setup, &["init", "--id", "09090909-0909-4909-8909-090909090902"]);
    assert_eq!(total(setup.spawn(), "crash_detected"), 1);
}

#[test]
fn a_restore_is_no_crash() {
    let setup = setup("");
    run(&setup, &["init", "--if-new"]);
    for backup in ["unused.tar", "used.tar"] {
        run(&setup, &["store", "backup", backup]);
        fs::remove_dir_all(setup.path().join("state")).unwrap();
        run(&setup, &["store", "restore", backup]);
        assert_eq!(total(setup.spawn(), "crash_detected"), 0, "{backup}");
    }
}
