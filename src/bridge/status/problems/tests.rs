use serde_json::{Value, json};

use super::*;

/// A report without problems, with these fields replaced.
fn report(fields: &Value) -> StatusReport {
    let mut report = json!({
        "queue_manager": { "name": "", "guid": "", "version": "", "listen": [], "uptime_s": 0 },
        "rejected_without_route": 0, "routes": [], "queues": [], "sessions": [], "connectors": []
    });
    report.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    serde_json::from_value(report).unwrap()
}

fn outgoing(name: &str, reason: Option<&str>, unacknowledged: u64) -> Value {
    json!({
        "queue": "", "destination": name, "state": if reason.is_some() { "failing" } else { "connected" },
        "reason": reason, "attempt": 0, "sent_messages": 0, "expired_messages": 0, "queue_messages": 3,
        "queue_bytes": 0, "queue_oldest_seconds": 0, "unacknowledged_messages": unacknowledged
    })
}

fn lines(problems: &[Problem]) -> Vec<String> {
    problems.iter().map(|problem| format!("{}: {}", problem.kind, problem.text)).collect()
}

#[test]
fn every_kind_is_listed_once_and_in_order() {
    let route = |name, state| {
        json!({
            "name": name, "queue": "", "connector": "", "destination": "", "state": state, "reason": "no queue",
            "received_messages": 0, "duplicates": 0, "rejected_messages": 0
        })
    };
    let queue = |name, kind, messages| json!({ "name": name, "kind": kind, "messages": messages, "bytes": 0 });
    let report = report(&json!({
        "not_ready": ["route required: no queue"],
        "return_routes": [route("required", "failing"), route("optional", "failing"), route("fine", "forwarding")],
        "connectors": [
            { "name": "a", "state": "up", "attempt": 0 },
            { "name": "b", "state": "blocked", "reason": "low on memory", "attempt": 0 }
        ],
        "outgoing": [outgoing("win01", Some("refused"), 0), outgoing("win02", None, 3)],
        "directory": { "kind": "ldap", "state": "unreachable", "reason": "timed out" },
        "queues": [
            queue("old", "no-route", 1), queue("older", "no-route", 0), queue("a;failed", "sub-queue", 2),
            queue("b;failed", "sub-queue", 3), queue("dead", "dead-letter", 1), queue("sent:win02", "sent", 9)
        ]
    }));
    let refusals =
        [RecentRefusal { route: "in".to_owned(), outcome: "expired", messages: 2, ago_s: 130, advice: None }];
    assert_eq!(
        lines(&find(&report, &HashMap::new(), &refusals)),
        [
            "not-ready: route required: no queue",
            "route-failing: route optional: no queue",
            "connector: connector b is blocked: low on memory",
            "destination-failing: destination win01 is failing, 3 messages waiting: refused",
            "directory: the directory is unreachable: timed out",
            "no-route: 1 message in queue old, which has no route",
            "refused: 2 messages refused by route in, the last 2 min ago: expired before arrival",
            "set-aside: 5 messages set aside",
            "dead-letters: 1 dead letter",
        ]
    );
}

#[test]
fn a_stall_is_a_problem_from_five_minutes_on() {
    let problems = |queue: Value, seconds| {
        let stall = Stall { duration: Duration::from_secs(seconds), since: 1_800_000_000 };
        lines(&find(&report(&json!({ "outgoing": [queue] })), &HashMap::from([("win01".to_owned(), stall)]), &[]))
    };
    let stalled = "destination-stalled: destination win01 has made no progress for 5 min (since 2027-01-15T08:00:00Z), \
                   3 messages waiting";
    assert_eq!(problems(outgoing("win01", None, 0), 299), [""; 0]);
    assert_eq!(problems(outgoing("win01", None, 0), 300), [stalled]);
    assert_eq!(problems(outgoing("win01", Some("refused"), 3), 300), [format!("{stalled}: refused")]);
}

#[test]
fn control_characters_are_escaped() {
    let report = report(&json!({ "outgoing": [outgoing("a\nb\u{202e}", Some("\u{1b}[2J"), 0)] }));
    let problems = find(&report, &HashMap::new(), &[]);
    assert_eq!(problems[0].text, r"destination a\nb\u{202e} is failing, 3 messages waiting: \u{1b}[2J");
}
