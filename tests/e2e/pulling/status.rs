//! Each state of a pulling route in `status`, `/readyz`, `/metrics` and the log.

use serde_json::{Value, json};
use test_support::remote_read::{CallKind, Fault};
use testkit::{ScapyServer, SharedBroker};

use super::fixture::{
    Application, ORDERS, ORIGIN, PullSetup, WRONG_PASSWORD, machine, proxy_to, pulling, push, stop, wait_until_empty,
    windows,
};
use crate::harness::process::{route, until};
use crate::harness::terminal::words;

#[track_caller]
fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "no {part:?} in\n{text}");
    }
}

/// Waits for a state of the route `orders`, and checks that every view shows it. Returns the JSON and the text of `status`.
fn observe(pull: &PullSetup, state: &str, is_ready: bool) -> (Value, String) {
    let status = pull.status_when(state, |status| status["pulls"][0]["state"] == state && status["ready"] == is_ready);
    assert_eq!(status["problems"] == json!([]), is_ready, "{status}");
    assert_eq!(pull.get("/readyz").0, if is_ready { 200 } else { 503 });
    assert_eq!(pull.get("/livez").0, 200);
    let page: Value = serde_json::from_str(&pull.get("/status.json").1).unwrap();
    assert_eq!(page["pulls"][0]["state"], state);

    let (_, metrics) = pull.get("/metrics");
    let states = metrics.lines().filter(|line| line.starts_with("mqbridge_pull_state{route=\"orders\""));
    let current: Vec<_> = states.filter(|line| !line.ends_with(" 0")).collect();
    assert_eq!(current, [format!("mqbridge_pull_state{{route=\"orders\",state=\"{state}\"}} 1")]);
    assert_contains(&metrics, &[&format!("mqbridge_route_ready{{route=\"orders\"}} {}\n", u8::from(is_ready))]);

    let text = words(&pull.command(&["status"]));
    assert_contains(&text, &[&format!("{ORIGIN} {state} ")]);
    (status, text)
}

#[test]
fn a_route_is_shown_as_standby_pulling_and_paused() {
    let (uri, windows) = (SharedBroker::uri().unwrap(), windows());
    let (application, proxy) = (Application::new(&uri), proxy_to(&uri));
    let pull = PullSetup::new(&proxy.uri(), windows.mapper_port(), &pulling(&application.exchange, "prefetch = 1", ""));
    let old_reader = windows.hold_exclusively(ORDERS).unwrap();
    push(&windows, 1..=3);
    let bridge = pull.start();
    let (status, text) = observe(&pull, "standby", true);
    let reason = "another program reads this queue";
    let expected = json!({
        "route": "orders", "queue": ORIGIN, "state": "standby", "reason": reason,
        "pulled_messages": 0, "given_back_messages": 0, "repeated_messages": 0, "last_age_s": 0,
    });
    assert_eq!(status["pulls"], json!([expected]));
    assert_contains(&text, &[reason, "oldest orders standby "]);

    // The first message is pulled twice, because its deletion is lost.
    windows.fail_next(CallKind::End, Fault::CutBefore);
    windows.release(old_reader);
    assert_eq!(application.ordinals(3), [1, 2, 3]);
    wait_until_empty(&windows);
    let (status, text) = observe(&pull, "pulling", true);
    assert_contains(&text, &[&format!("{ORIGIN} pulling {} - 1 ", status["pulls"][0]["pulled_messages"])]);
    let age = status["pulls"][0]["last_age_s"].as_u64().unwrap();
    assert!(age > 0, "the standby has waited for its next attempt");
    assert_contains(
        &pull.get("/metrics").1,
        &[
            "mqbridge_pulled_messages_total{route=\"orders\"} 4\n",
            "mqbridge_pull_given_back_total{route=\"orders\"} 0\n",
            "mqbridge_pull_repeated_total{route=\"orders\"} 1\n",
            &format!("mqbridge_pull_last_age_seconds{{route=\"orders\"}} {age}\n"),
        ],
    );

    proxy.cut();
    assert_contains(&observe(&pull, "paused", false).1, &["the route cannot publish"]);
    push(&windows, 4..=4);
    proxy.heal().unwrap();
    assert_eq!(application.ordinals(1), [4]);
    observe(&pull, "pulling", true);
    assert_eq!(stop(bridge).iter().filter(|line| line["event"] == "pull_standby").count(), 1);
}

#[test]
fn a_wrong_password_is_explained_and_tried_once() {
    let (uri, windows) = (SharedBroker::uri().unwrap(), windows());
    let application = Application::new(&uri);
    let pull = PullSetup::new(&uri, windows.mapper_port(), &pulling(&application.exchange, "", ""));
    pull.set_password(WRONG_PASSWORD);
    push(&windows, 1..=1);
    let bridge = pull.start();
    let (status, text) = observe(&pull, "failing", false);
    let reason = status["pulls"][0]["reason"].as_str().unwrap();
    assert_contains(reason, &[ScapyServer::USER, "[machines.win01]", "15 min"]);
    // A status reads its routes before its pulled queues, so the first that shows the failure can still lack this.
    pull.status_when("the route fails", |status| status["routes"][0]["state"] == "failing");
    assert_eq!(bridge.wait_for_event("pull_failed")["reason"], reason);
    assert_contains(&text, &[reason]);
    assert_contains(&pull.get("/readyz").1, &["route orders: ", reason]);

    pull.set_password(ScapyServer::PASSWORD);
    assert_eq!(application.ordinals(1), [1]);
    observe(&pull, "pulling", true);
    assert_eq!(windows.failed_logins(), 1);
    stop(bridge);
}

#[test]
fn an_unreachable_machine_fails_only_its_own_route() {
    let (uri, down, up) = (SharedBroker::uri().unwrap(), windows(), windows());
    let application = Application::new(&uri);
    let machines = machine("win01", down.mapper_port()) + &machine("win02", up.mapper_port());
    let other = route("orders", &application.exchange, "x", "machine = 'win02'", "");
    let routes = [("orders", &*pulling(&application.exchange, "", "")), ("other", &other)];
    let pull = PullSetup::with(&uri, &machines, &routes);
    down.stop();
    push(&down, 3..=3);
    push(&up, 1..=2);
    let bridge = pull.start();
    assert_eq!(application.ordinals(2), [1, 2]);
    let (status, _) = observe(&pull, "failing", false);
    assert_contains(status["pulls"][0]["reason"].as_str().unwrap(), &[&format!("127.0.0.1:{}", down.mapper_port())]);
    assert_eq!(status["not_ready"].as_array().unwrap().len(), 1, "{status}");
    assert_eq!([&status["pulls"][1]["state"], &status["routes"][1]["state"]], ["pulling", "forwarding"]);

    down.start();
    assert_eq!(application.ordinals(1), [3]);
    until("ready", || pull.get("/readyz").0 == 200);
    stop(bridge);
}
