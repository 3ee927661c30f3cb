//! Which warnings the log follows with an alert. `tests/system_tools/alerting` shows that the alerts are mailed.

use serde_json::Value;
use test_support::event_docs::assert_documented;

use super::thread_log::ThreadLog;
use crate::harness::setup::Setup;

fn alerts(keys: &str, warn: impl FnOnce()) -> Vec<String> {
    let setup = Setup::new(&format!("[log]\nformat = 'json'\n{keys}"), &[]);
    let log = ThreadLog::of(setup.path());
    warn();
    let event = |line: &String| {
        let line: Value = serde_json::from_str(line).unwrap();
        assert_documented(&line);
        line["event"].as_str().unwrap().to_owned()
    };
    log.with(r#""level":"error""#).iter().map(event).collect()
}

#[test]
fn a_loss_raises_its_alert_at_every_level() {
    for keys in ["", "level = 'error'"] {
        for (event, alert) in [
            ("delivery_unreadable", "message_lost"),
            ("message_not_delivered", "message_lost"),
            ("signature_at_risk", "message_at_risk"),
            ("store_restored", "message_at_risk"),
            ("requester_unchecked", "message_at_risk"),
            ("keepsakes_full", "copy_lost"),
            ("companion_not_stored", "copy_lost"),
            ("guid_differs", "identity_lost"),
        ] {
            assert_eq!(alerts(keys, || tracing::warn!(event, "text")), [alert], "{event} with {keys}");
        }
    }
}

#[test]
fn a_discard_needs_a_second_line_only_if_the_level_hides_the_first() {
    let discard = || tracing::warn!(event = "message_discarded", "text");
    assert_eq!(alerts("", discard), [""; 0]);
    assert_eq!(alerts("level = 'error'", discard), ["message_lost"]);
}

#[test]
fn what_is_kept_or_purged_raises_no_alert() {
    let found = alerts("", || {
        tracing::warn!(event = "message_not_delivered", replay = "mqbridge queue replay out", "text");
        tracing::warn!(event = "queue_purged", "text");
        tracing::warn!(event = "guid_differs", route = "orders", "text");
    });
    assert_eq!(found, [""; 0]);
}

#[test]
fn a_lasting_loss_of_copies_raises_one_alert_for_each_route_and_cause() {
    let found = alerts("", || {
        for (event, route) in [("journal_full", "a"), ("journal_full", "b"), ("companion_not_stored", "a")].repeat(5) {
            tracing::warn!(event, route, "text");
        }
    });
    assert_eq!(found, ["copy_lost"; 3]);
}

#[test]
fn a_journal_that_fills_again_after_a_purge_raises_another_alert() {
    let found = alerts("", || {
        for event in ["journal_full", "journal_full", "queue_purged", "journal_full"] {
            tracing::warn!(event, route = "orders", "text");
        }
    });
    assert_eq!(found, ["copy_lost"; 2]);
}
