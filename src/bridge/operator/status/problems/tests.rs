use std::time::Duration;

use connector_api::{Fault, FaultKind};
use serde_json::{Value, json};

use super::diagnosis::Diagnosis;
use super::lifecycle::{Ending, Flow, ProblemTracker, Step};
use super::observations::{ConnectorFault, DestinationFault, Observations, RouteFault, WaitingPlace, unreachable};
use super::*;
use crate::bridge::operator::status::report::{QueueStatus, ReturnRouteStatus};
use crate::bridge::operator::status::route_health::Obstacle;
use crate::bridge::services::peers::order_queue::is_order_queue;
use crate::bridge::tracking::queues::outgoing::stall::Stall;
use crate::bridge::tracking::queues::outgoing::status::OutgoingStatus;

/// Returns the observations of a bridge whose connectors, routes to MSMQ and queues have these statuses. A route that
/// is listed under `required` counts for readiness.
fn seen(fields: &Value) -> Observations {
    fn list<T: serde::de::DeserializeOwned>(fields: &Value, key: &str) -> Vec<T> {
        fields.get(key).map_or_default(|list| serde_json::from_value(list.clone()).unwrap())
    }
    let down = list::<Value>(fields, "connectors").into_iter().filter(|connector| connector["state"] != "up");
    let connectors: Vec<_> = down
        .map(|connector| ConnectorFault {
            name: connector["name"].as_str().unwrap().to_owned(),
            is_blocked: connector["state"] == "blocked",
            fault: connector["reason"].as_str().map(|reason| Fault::plain(FaultKind::Connection, reason)),
        })
        .collect();
    let routes = list::<ReturnRouteStatus>(fields, "return_routes").into_iter().map(|route| RouteFault {
        is_required: list::<String>(fields, "required").contains(&route.name),
        obstacle: if connectors.iter().any(|down| down.name == route.connector) {
            Obstacle::Connector
        } else {
            Obstacle::Forwarding
        },
        fault: Fault::plain(FaultKind::Other, route.reason.unwrap()),
        route: route.name,
        connector: route.connector,
        queue: None,
        destination: Some(route.destination),
        waiting: WaitingPlace::Broker,
    });
    let destinations = list::<OutgoingStatus>(fields, "outgoing").into_iter().map(|queue| DestinationFault {
        fault: queue.reason.as_ref().map(|reason| Fault::plain(FaultKind::Machine, reason)),
        is_order_queue: queue.destination.parse().is_ok_and(|name| is_order_queue(&name)),
        queue,
        stall: None,
        is_former: false,
        routes: Vec::new(),
    });
    let directory = fields.get("directory").map(|it| serde_json::from_value(it.clone()).unwrap());
    Observations {
        routes: routes.collect(),
        connectors,
        destinations: destinations.collect(),
        directory: directory.and_then(|directory| unreachable(&directory, None)),
        queues: list::<QueueStatus>(fields, "queues").into_iter().filter(|queue| queue.messages > 0).collect(),
        ..Observations::default()
    }
}

fn outgoing(name: &str, reason: &str) -> Value {
    json!({
        "queue": "", "destination": name, "state": "failing", "reason": reason, "attempt": 0, "sent_messages": 0,
        "expired_messages": 0, "queue_messages": 3, "queue_bytes": 0, "queue_oldest_seconds": 0
    })
}

fn failing(name: &str, connector: &str, reason: &str) -> Value {
    json!({
        "name": name, "queue": "", "connector": connector, "destination": "", "state": "failing", "reason": reason,
        "received_messages": 0, "duplicates": 0, "rejected_messages": 0
    })
}

/// Gives the routes and destinations the faults that have these reasons, as a running bridge has them.
fn with_faults(mut seen: Observations, faults: &[Fault]) -> Observations {
    let own = seen
        .routes
        .iter_mut()
        .map(|route| &mut route.fault)
        .chain(seen.destinations.iter_mut().flat_map(|it| &mut it.fault));
    for fault in own {
        if let Some(typed) = faults.iter().find(|typed| typed.reveal().reason == fault.reveal().reason) {
            *fault = typed.clone();
        }
    }
    seen
}

fn machine_off(reason: &str, address: &str) -> Fault {
    Fault::new(FaultKind::Machine, format!("cannot connect to {address}"), "start it").because(reason)
}

fn lines(seen: &Observations) -> Vec<String> {
    grouping::problems(seen).iter().map(|problem| format!("{}: {}", problem.kind, problem.text)).collect()
}

#[test]
fn every_kind_is_listed_once_and_in_order() {
    let queue = |name, kind, messages| json!({ "name": name, "kind": kind, "messages": messages, "bytes": 0 });
    let seen = seen(&json!({
        "required": ["required"],
        "return_routes": [failing("required", "a", "no queue"), failing("optional", "a", "no room")],
        "connectors": [
            { "name": "a", "state": "up", "attempt": 0 },
            { "name": "b", "state": "blocked", "reason": "low on memory", "attempt": 0 }
        ],
        "outgoing": [outgoing("win01", "refused")],
        "directory": { "kind": "ldap", "state": "unreachable", "reason": "timed out" },
        "queues": [
            queue("old", "no-route", 1), queue("older", "no-route", 0), queue("a;failed", "sub-queue", 2),
            queue("b;failed", "sub-queue", 3), queue("dead", "dead-letter", 1), queue("sent:win02", "sent", 9)
        ]
    }));
    assert_eq!(
        lines(&seen),
        [
            "connector: connector b is blocked: low on memory",
            "not-ready: route required: no queue; messages wait in the broker",
            "route-failing: route optional: no room; messages wait in the broker",
            "destination-failing: destination win01 is failing, 3 messages waiting: refused",
            "directory: the directory is unreachable; senders keep messages that need a lookup",
            "no-route: 1 message in queue old, which has no route",
            "set-aside: 5 failed messages that the bridge could not forward",
            "dead-letters: 1 failed message that the bridge could not deliver",
        ]
    );
}

#[test]
fn symptoms_of_one_cause_are_one_problem() {
    let no_queue =
        |queue| Fault::new(FaultKind::Other, format!("the broker has no queue '{queue}'"), "create it").because(queue);
    let faults =
        [no_queue("q1"), no_queue("q2"), machine_off("off", "10.1.2.3:1801"), machine_off("other", "10.1.2.4:1801")];
    let seen = seen(&json!({
        "connectors": [{ "name": "down", "state": "connecting", "reason": "mq:5672 refuses connections", "attempt": 3 }],
        "return_routes": [
            failing("a", "down", "connection lost"), failing("b", "down", "the channel is closed"),
            failing("c", "up", "q1"), failing("d", "up", "q1"), failing("e", "up", "q2"),
            failing("f", "up", "off")
        ],
        "outgoing": [outgoing("one", "off"), outgoing("two", "off"), outgoing("three", "other")]
    }));
    let seen = with_faults(seen, &faults);
    assert_eq!(
        lines(&seen),
        [
            "connector: connector down is not connected: mq:5672 refuses connections; messages of routes a and b wait, none is lost",
            "route-failing: routes c and d: the broker has no queue 'q1'; messages wait in the broker",
            "route-failing: route e: the broker has no queue 'q2'; messages wait in the broker",
            "destination-failing: 2 destinations are failing, 6 messages waiting, more of route f in the broker: cannot connect to 10.1.2.3:1801",
            "destination-failing: destination three is failing, 3 messages waiting: cannot connect to 10.1.2.4:1801",
        ]
    );
    assert_eq!(grouping::problems(&seen)[3].routes, ["f"]);
}

#[test]
fn senders_whose_acknowledgments_wait_share_a_problem_unless_messages_wait_for_their_machine() {
    let order_queue = |number: u32| format!(r"PRIVATE=0000000{number}-0000-0000-0000-000000000000\00000004");
    let faults = ["1", "2", "3", "4", "5"].map(|it| machine_off(it, &format!("10.0.0.{it}:1801")));
    let of_senders = |count| (1..=count).map(|number| outgoing(&order_queue(number), &number.to_string()));
    let mut queues: Vec<_> = of_senders(5).chain([outgoing("win03", "3")]).collect();
    queues[4]["queue_messages"] = 0.into();
    let many = with_faults(seen(&json!({ "outgoing": queues, "return_routes": [failing("f", "up", "4")] })), &faults);
    let (first, fourth) = (order_queue(1), order_queue(4));
    assert_eq!(
        lines(&many),
        [
            "2 destinations are failing, 6 messages waiting: cannot connect to 10.0.0.3:1801".to_owned(),
            format!(
                "destination {fourth} is failing, 3 messages waiting, more of route f in the broker: cannot connect to \
                 10.0.0.4:1801"
            ),
            format!(
                "2 destinations are failing, 6 messages waiting: senders of transactional messages do not take their \
                 acknowledgments, such as {first}: cannot connect to 10.0.0.1:1801"
            ),
        ]
        .map(|text| format!("destination-failing: {text}"))
    );
    let one = with_faults(seen(&json!({ "outgoing": of_senders(1).collect::<Vec<_>>() })), &faults);
    let text = format!("destination {first} is failing, 3 messages waiting: cannot connect to 10.0.0.1:1801");
    assert_eq!(grouping::problems(&one)[0].text, text);
    assert!(grouping::problems(&many)[2].sentence().ends_with("if one is gone for good, purge its queue"));
    assert_eq!(grouping::problems(&one)[0].facts.key, grouping::problems(&many)[2].facts.key);
}

#[test]
fn a_failing_destination_that_stalls_is_the_same_problem() {
    let mut seen = seen(&json!({ "outgoing": [outgoing("win01", "refused")] }));
    let before = grouping::problems(&seen).remove(0);
    seen.destinations[0].stall =
        Some(Stall { duration: Duration::from_mins(5), since: 1_800_000_000, on_destination: Duration::ZERO });
    let stalled = "destination-stalled: destination win01 has made no progress for 5 min (since 2027-01-15T08:00:00Z), \
                   3 messages waiting: refused";
    assert_eq!(lines(&seen), [stalled]);
    assert_eq!(grouping::problems(&seen)[0].facts.key, before.facts.key);
}

#[test]
fn control_characters_are_escaped() {
    let seen = seen(&json!({ "outgoing": [outgoing("a\nb\u{202e}", "\u{1b}[2J; \n")] }));
    let problem = grouping::problems(&seen).remove(0);
    assert_eq!(problem.text, r"destination a\nb\u{202e} is failing, 3 messages waiting: \u{1b}[2J; \n");
    assert!(!format!("{}{:?}", problem.sentence(), problem.reason).contains(['\n', '\u{1b}']));
}

#[test]
fn a_text_of_unknown_origin_is_shown_whole_to_operators_and_not_at_all_to_others() {
    let fault = Fault::unclassified("no queue for Mr Smith; ask (him)");
    let [operator, anyone] = [Audience::Operator, Audience::Anyone].map(|audience| Diagnosis::of(&fault, audience));
    assert_eq!(
        (&*operator.cause, &*operator.remedy),
        (
            "no queue for Mr Smith; ask (him)",
            "run mqbridge check --online, and read the log of the broker or machine concerned"
        )
    );
    assert!(!format!("{anyone:?}").contains("Smith"));
}

fn problem(remedy: &str) -> Problem {
    Problem::new("kind", "cause", "effect", remedy)
}

/// Checks once a second, and returns the second, the step and the duration of each line.
fn follow(seconds: u64, problems_at: impl Fn(u64) -> Vec<Problem>) -> Vec<(u64, Step, u64)> {
    let mut tracker = ProblemTracker::default();
    let lines = (0..seconds).flat_map(|second| {
        let changes = tracker
            .observe(Moment::from_start(Duration::from_secs(second)), problems_at(second), 0, |_| Flow::default());
        changes.into_iter().map(move |change| (second, change.step, change.duration.as_secs()))
    });
    lines.collect()
}

fn when(is_present: bool) -> Vec<Problem> {
    is_present.then(|| problem("remedy")).into_iter().collect()
}

#[test]
fn a_problem_opens_once_is_repeated_at_growing_intervals_and_closes_with_its_duration() {
    let lines = follow(70_000, |second| when(second < 60_000));
    let reminders = [120, 900, 3600, 14_400, 57_600].map(|second| (second, Step::Continues, second));
    assert_eq!(lines[0], (1, Step::Opened, 1));
    assert_eq!(lines[1..6], reminders);
    assert_eq!(lines[6..], [(60_002, Step::Closed(Ending::Resolved), 60_000)]);
}

#[test]
fn a_moment_of_failure_is_no_problem() {
    assert_eq!(follow(100, |second| when(second % 2 == 0)), []);
}

#[test]
fn a_problem_that_comes_and_goes_stays_open() {
    let lines = follow(3600, |second| when(second % 30 < 10));
    assert_eq!(lines.iter().filter(|(_, step, _)| *step == Step::Opened).count(), 5, "{lines:?}");
}

#[test]
fn a_new_remedy_is_logged_at_once_and_only_once() {
    let lines = follow(100, |second| vec![problem(if second % 20 < 10 { "start it" } else { "log in" })]);
    assert_eq!(lines, [(1, Step::Opened, 1), (10, Step::Continues, 10)]);
}

#[test]
fn a_problem_that_another_hides_is_not_reported_as_resolved() {
    let of = |connectors: Value| {
        grouping::problems(&seen(
            &json!({ "connectors": connectors, "return_routes": [failing("a", "mq", "no queue")] }),
        ))
    };
    let down = json!([{ "name": "mq", "state": "connecting", "reason": "lost", "attempt": 1 }]);
    let lines = follow(40, |second| of(if (10..20).contains(&second) { down.clone() } else { json!([]) }));
    let steps: Vec<_> = lines.iter().map(|(second, step, _)| (*second, *step)).collect();
    let closed = Step::Closed;
    assert_eq!(
        steps,
        [
            (1, Step::Opened),
            (11, Step::Opened),
            (12, closed(Ending::Replaced)),
            (22, closed(Ending::Resolved)),
            (30, Step::Opened)
        ]
    );
}

const OFF: &str = "cannot connect to 10.1.2.3:1801: Connection refused (os error 111)";

fn steps(lines: &[(u64, Step, u64)]) -> Vec<Step> {
    lines.iter().map(|(_, step, _)| *step).collect()
}

#[test]
fn a_destination_is_not_resolved_when_its_messages_return_to_a_stopped_broker() {
    let mut off = seen(&json!({ "outgoing": [outgoing("win01", OFF)] }));
    off.destinations[0].routes = vec!["a".to_owned()];
    let down = seen(&json!({
        "connectors": [{ "name": "mq", "state": "connecting", "reason": "lost", "attempt": 1 }],
        "return_routes": [failing("a", "mq", "connection lost")]
    }));
    let lines = follow(20, |second| grouping::problems(if second < 10 { &off } else { &down }));
    assert_eq!(steps(&lines), [Step::Opened, Step::Opened, Step::Closed(Ending::Replaced)]);
}

#[test]
fn a_failing_route_is_not_resolved_by_its_removal_while_its_messages_wait() {
    let mut before = seen(&json!({ "return_routes": [failing("a", "mq", "no exchange")] }));
    before.routes[0].queue = Some("orders".to_owned());
    let after = seen(&json!({ "queues": [{ "name": "orders", "kind": "no-route", "messages": 1, "bytes": 0 }] }));
    let lines = follow(20, |second| grouping::problems(if second < 10 { &before } else { &after }));
    assert_eq!(steps(&lines), [Step::Opened, Step::Opened, Step::Closed(Ending::Replaced)]);
}

#[test]
fn a_machine_that_is_off_is_one_problem_wherever_its_messages_wait() {
    let route = failing("a", "mq", OFF);
    let problems = |fields| grouping::problems(&with_faults(seen(&fields), &[machine_off(OFF, "10.1.2.3:1801")]));
    let in_broker = problems(json!({ "return_routes": [route] }));
    let in_both = problems(json!({ "return_routes": [route], "outgoing": [outgoing("q", OFF)] }));
    assert_eq!(in_both.iter().map(|problem| &problem.facts.key).collect::<Vec<_>>(), [&in_broker[0].facts.key]);
    assert_eq!(in_both[0].effect, "3 messages waiting, more of route a in the broker");
}

#[test]
fn a_purged_destination_is_no_problem() {
    let mut seen = seen(&json!({ "outgoing": [outgoing("win01", OFF)] }));
    seen.destinations[0].queue.queue_messages = 0;
    assert_eq!(grouping::problems(&seen), []);
}

#[test]
fn the_lines_of_a_problem_follow_a_renamed_route() {
    let mut tracker = ProblemTracker::default();
    let mut routes = Vec::new();
    for (second, name) in [(0, "old"), (1, "old"), (120, "new")] {
        let problems = grouping::problems(&seen(&json!({ "return_routes": [failing(name, "mq", "no queue")] })));
        let changes =
            tracker.observe(Moment::from_start(Duration::from_secs(second)), problems, 0, |_| Flow::default());
        routes.extend(changes.into_iter().map(|change| (change.identity.number, change.identity.route.unwrap())));
    }
    assert_eq!(routes, [(1, "old".to_owned()), (1, "new".to_owned())]);
}

#[test]
fn a_problem_is_resolved_only_if_its_messages_were_delivered_or_still_wait() {
    let ending = |flows: [(u64, u64); 2]| {
        let mut tracker = ProblemTracker::default();
        let changes = (0..20).flat_map(|second| {
            // The messages leave while the problem is seen for the last time.
            let (waiting, delivered) = if second < 9 { (5, 100) } else { flows[usize::from(second > 9)] };
            let problems = if second < 10 { vec![problem("a")] } else { Vec::new() };
            tracker
                .observe(Moment::from_start(Duration::from_secs(second)), problems, 0, |_| Flow { waiting, delivered })
        });
        changes.last().map(|change| change.step)
    };
    assert_eq!(ending([(5, 100), (0, 100)]), Some(Step::Closed(Ending::Emptied)));
    assert_eq!(ending([(0, 100), (0, 100)]), Some(Step::Closed(Ending::Emptied)));
    assert_eq!(ending([(0, 105), (0, 105)]), Some(Step::Closed(Ending::Resolved)));
    assert_eq!(ending([(5, 100), (5, 100)]), Some(Step::Closed(Ending::Resolved)));
}
