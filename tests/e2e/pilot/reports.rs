//! The rows that show whether the administration acknowledgments of Windows reach the bridge.

use std::fs;

use super::fault::{FAULTS, InjectedFault};
use super::{PilotFixture, PilotResult};

const ARRIVAL: &str = "arrival reported";
const REFUSAL: &str = "refusal reported";
/// An address for documentation (RFC 5737), which appears only in names.
const TRANSLATED: &str = "192.0.2.7";

fn run_only(pilot: &mut PilotFixture, rows: &[&str]) -> PilotResult {
    let others: Vec<_> = FAULTS.iter().map(|fault| fault.0).filter(|row| !rows.contains(row)).collect();
    pilot.run(&format!("-Bridge bridge01 -Skip \"{}\"", others.join(",")))
}

#[test]
fn behind_address_translation_the_rows_fail_until_their_advice_is_followed() {
    let Some(mut pilot) = PilotFixture::new() else { return };
    pilot.windows.bridge_address = TRANSLATED;
    let outcome = run_only(&mut pilot, &[ARRIVAL, REFUSAL]);
    assert_eq!((outcome.code, outcome.with("failed")), (1, vec![ARRIVAL, REFUSAL]));
    assert_eq!(outcome.said.matches("no acknowledgment has reached the bridge at DIRECT=TCP:127.0.0.1").count(), 2);
    assert!(outcome.said.contains("accept_as"));

    let main = pilot.shell.file("mqbridge.toml");
    let section = format!("[queue_manager]\naccept_as = ['{TRANSLATED}']");
    fs::write(&main, fs::read_to_string(&main).unwrap().replace("[queue_manager]", &section)).unwrap();
    pilot.shell_command("reload --config mqbridge.toml");
    let outcome = run_only(&mut pilot, &[ARRIVAL, REFUSAL]);
    assert_eq!((outcome.code, outcome.with("ok")), (0, vec!["connection", ARRIVAL, REFUSAL]));
    assert_eq!(outcome.said.matches(&format!("ms  DIRECT=TCP:{TRANSLATED}")).count(), 2);
    pilot.bridge.as_ref().unwrap().wait_for_event("message_not_delivered");
}

#[test]
fn a_request_that_only_follows_the_interval_proves_nothing() {
    let Some(mut pilot) = PilotFixture::new() else { return };
    pilot.windows.bridge_address = TRANSLATED;
    pilot.windows.faults = [(REFUSAL, InjectedFault::Slow)].into();
    let outcome = run_only(&mut pilot, &[REFUSAL]);
    assert_eq!((outcome.code, outcome.with("ok")), (0, vec!["connection"]));
    assert!(outcome.said.contains("too slowly to tell"));
}

#[test]
fn an_arrival_does_not_count_as_a_refusal() {
    let Some(mut pilot) = PilotFixture::new() else { return };
    pilot.windows.faults = [(REFUSAL, InjectedFault::QuotaIgnored)].into();
    let outcome = run_only(&mut pilot, &[REFUSAL]);
    assert_eq!((outcome.code, outcome.with("failed")), (1, vec![REFUSAL]));
    assert!(outcome.said.contains("delivered in spite of the quota"));
}
