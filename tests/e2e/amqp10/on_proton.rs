mod profiles;

use std::collections::HashSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use msmq::wire::DeliveryMode;
use serde_json::{Value, json};
use testkit::{ProtonBroker, Proxy};

use super::{WINDOWS_QUEUE, assert_command, route_to, setup};
use crate::harness::blocking_machine::BlockingMachine;
use crate::harness::process::{eventually, return_route, until};
use crate::harness::round_trip::{as_recoverable, assert_same, assorted, full};
use crate::harness::sender::{deliver, message, source};

fn broker_with(queue: &Value) -> ProtonBroker {
    let broker = ProtonBroker::running().unwrap();
    broker.order(queue).unwrap();
    broker
}

fn accepted(broker: &ProtonBroker, count: usize) -> Vec<Value> {
    eventually("the broker has the messages", || Some(broker.accepted().unwrap()).filter(|all| all.len() >= count))
}

#[test]
fn a_round_trip_is_unchanged_after_a_malformed_message() {
    let broker = broker_with(&json!({ "queue": "q", "put": ["005375b0ffffffff"] }));
    let (there, back) = (route_to("orders", "q", "", ""), return_route("q", WINDOWS_QUEUE, "", ""));
    let setup = setup(&broker.uri(), "", &[("there", &there), ("back", &back)]);
    let machine = BlockingMachine::known_to(&setup, "win01");
    let (bridge, sent) = (setup.spawn(), assorted());
    deliver(bridge.address, &sent);
    let sent = as_recoverable(sent);
    assert_same(&sent, machine.wait_for(sent.len()));
    assert_eq!(bridge.wait_for_event("delivery_unreadable")["queue"], "q");
}

#[test]
fn service_bus_idle_disconnects_cause_no_loss_and_no_failure() {
    let broker = broker_with(&json!({ "queue": "q", "sessions": true, "max_size": 20_000 }));
    broker.order(&json!({ "queue": "refused" })).unwrap();
    let to = "group_id = '{sender_machine}'\n[on_failure]\nrefused = 'exchange:refused'";
    let route = route_to("orders", "q", "acknowledge = 'confirmed'", to);
    let uri = format!("amqp://127.0.0.1:{}", broker.port());
    let setup = setup(&uri, "user = 'guest'\npassword_file = 'key'", &[("orders", &route)]);
    fs::write(setup.path().join("key"), "\u{FEFF}guest\r\n").unwrap();
    fs::set_permissions(setup.path().join("key"), fs::Permissions::from_mode(0o600)).unwrap();
    assert_command(&setup, &["check", "--online"], true, &["connected and logged in"]);
    let bridge = setup.spawn();
    let mut sent = full(1, 10, DeliveryMode::Recoverable);
    sent.user.time_to_be_received = 3600;
    deliver(bridge.address, std::slice::from_ref(&sent));
    let first = accepted(&broker, 1).remove(0);
    assert_eq!(first["group_id"], source().to_string());
    assert_eq!(first["subject"], sent.properties.label.unwrap().to_string());
    assert_eq!((&first["durable"], &first["properties"]["msmq-app-specific"]), (&json!(true), &json!(u32::MAX - 1)));
    let seconds = |name: &str| first[name].as_f64().unwrap();
    for left in [seconds("ttl"), seconds("expiry_time") - seconds("creation_time")] {
        assert!((3400.0..3800.0).contains(&left), "{first}");
    }

    // Let the connection age; otherwise its closing would not count as an idle timeout.
    std::thread::sleep(Duration::from_secs(2));
    for (count, idle) in
        [(1, json!({ "detach": "amqp:link:detach-forced" })), (2, json!({ "close": "amqp:connection:forced" }))]
    {
        broker.order(&idle).unwrap();
        bridge.wait_for_events("link_closed", count);
        deliver(bridge.address, &[full(1 + count as u32, 10, DeliveryMode::Recoverable)]);
    }
    deliver(bridge.address, &[full(4, 30_000, DeliveryMode::Recoverable)]);
    let places: Vec<_> = accepted(&broker, 4).iter().map(|one| one["address"].clone()).collect();
    assert_eq!(places, ["q", "q", "q", "refused"]);
    assert_eq!(["outlet_failed", "connector_down"].map(|event| bridge.count(event)), [0, 0]);
}

#[test]
fn nothing_is_lost_when_the_broker_is_killed_and_frozen_under_load() {
    let queue = json!({ "queue": "q" });
    let broker = broker_with(&queue);
    let proxy = Proxy::to(broker.port()).unwrap();
    let setup = setup(&proxy.uri(), "heartbeat = '1s'", &[("orders", &route_to("orders", "q", "", ""))]);
    let bridge = setup.spawn();
    let (address, sent) = (bridge.address, (1..=3000).map(|ordinal| message("orders", ordinal)).collect::<Vec<_>>());
    let has_message = |index: usize| {
        let id = sent[index].id().to_string();
        until("the broker has the message", || broker.accepted().unwrap().iter().any(|one| one["id"] == id));
    };
    std::thread::scope(|scope| {
        scope.spawn(|| deliver(address, &sent[..1400]));
        has_message(0);
        broker.restart().unwrap();
        broker.order(&queue).unwrap();
    });
    std::thread::scope(|scope| {
        scope.spawn(|| deliver(address, &sent[1400..2900]));
        has_message(1400);
        proxy.stall();
    });
    deliver(address, &sent[2900..]);
    bridge.wait_for(|line| line["event"] == "connector_down" && line["reason"].to_string().contains("no heartbeat"));
    // Discard data buffered in the proxy, which would otherwise arrive alongside the resent messages.
    proxy.drop_connections();
    proxy.heal().unwrap();
    has_message(2999);
    let mut seen = HashSet::new();
    let (first, repeats): (Vec<_>, Vec<_>) =
        broker.accepted().unwrap().into_iter().partition(|one| seen.insert(one["id"].to_string()));
    assert!(first.iter().map(|one| one["id"].clone()).eq(sent.iter().map(|one| one.id().to_string())), "all, in order");
    assert!(repeats.iter().all(|one| one["properties"]["msmq-redelivered"] == true), "repeats are marked");
}
