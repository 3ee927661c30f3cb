//! What an operator sees on the profiles of Service Bus, Artemis, ActiveMQ and IBM MQ.

use msmq::wire::WideText;
use serde_json::{Value, json};
use testkit::{BrokerProfile, ProtonBroker};

use super::super::{WINDOWS_QUEUE, assert_command, route_to, setup};
use crate::harness::blocking_machine::BlockingMachine;
use crate::harness::process::{eventually, return_route, until};
use crate::harness::sender::{deliver, message};
use crate::harness::setup::Setup;

/// A message with only a body.
const BARE: &str = "005375a00161";

fn start(profile: BrokerProfile, order: &Value) -> ProtonBroker {
    let broker = ProtonBroker::with_profile(profile).unwrap();
    broker.order(order).unwrap();
    broker
}

fn messages_in(broker: &ProtonBroker, queue: &str) -> Value {
    broker.state().unwrap()["queues"][queue]["messages"].clone()
}

/// Returns a setup that refuses every message of the queue `q`, because none names a destination.
fn refusing(broker: &ProtonBroker, connector: &str) -> Setup {
    setup(&broker.uri(), connector, &[("back", &return_route("q", "{reply_to}", "", ""))])
}

#[test]
fn artemis_keeps_messages_for_a_new_address_and_an_unnamed_topic_is_reported() {
    let broker = start(BrokerProfile::Artemis, &json!({ "topic": "news", "subscriptions": ["s"] }));
    let routes = [route_to("orders", "orders", "", ""), route_to("news", "news", "", "")];
    let setup = setup(&broker.uri(), "", &[("orders", &routes[0]), ("news", &routes[1])]);
    assert_command(&setup, &["check", "--online"], false, &["can't send to \"orders\": there is no such queue"]);
    let bridge = setup.spawn();
    deliver(bridge.address, &[message("orders", 1), message("news", 2)]);
    until("both messages are stored", || messages_in(&broker, "orders") == 1 && broker.accepted().unwrap().len() == 2);
    assert_eq!(broker.state().unwrap()["discarded"], 0);
    assert_eq!(bridge.wait_for_event("address_is_topic")["address"], "news");
    assert_eq!(bridge.wait_for_event("connector_up")["dialect"], "artemis");
}

#[test]
fn a_check_of_activemq_says_what_it_left_out() {
    let broker = start(BrokerProfile::ActiveMq, &json!({}));
    let setup = setup(&broker.uri(), "", &[("orders", &route_to("orders", "orders", "", ""))]);
    assert_command(&setup, &["check", "--online"], true, &["the addresses were not checked"]);
}

#[test]
fn service_bus_locks_are_renewed_while_windows_is_off() {
    for (sessions, counter) in [(false, "lock_renewals"), (true, "session_lock_renewals")] {
        let broker = start(BrokerProfile::ServiceBus, &json!({ "queue": "q", "lock": 2, "sessions": sessions }));
        broker.order(&json!({ "management_status": 503 })).unwrap();
        let there = route_to("orders", "q", "", "group_id = 'g'");
        let back = return_route("q", WINDOWS_QUEUE, "settle_after = '10m'", "");
        let setup = setup(&broker.uri(), "", &[("there", &there), ("back", &back)]);
        let mut machine = BlockingMachine::known_to(&setup, "win01");
        machine.switch_off();
        let bridge = setup.spawn();
        deliver(bridge.address, &[message("orders", 1)]);
        bridge.wait_for_words("lock_renewal_failed", &["503"]);
        broker.order(&json!({ "management_status": null })).unwrap();
        for _ in 0..2 {
            broker.order(&json!({ "advance": 1.5 })).unwrap();
            let before = broker.state().unwrap()[counter].clone();
            until("the lock is renewed", || broker.state().unwrap()[counter] != before);
        }
        machine.switch_on();
        until("the message is settled", || messages_in(&broker, "q") == 0);
        assert_eq!((machine.wait_for(1).len(), &broker.state().unwrap()["expired_locks"]), (1, &json!(0)));
    }
}

#[test]
fn a_dead_letter_of_service_bus_has_the_reason_of_the_log() {
    let broker = start(BrokerProfile::ServiceBus, &json!({ "queue": "q", "put": [BARE] }));
    let setup = refusing(&broker, "");
    let bridge = setup.spawn();
    let logged = bridge.wait_for_event("delivery_refused")["reason"].clone();
    let stored = eventually("it is a dead letter", || broker.state().unwrap()["dead_letter_reasons"].get(0).cloned());
    assert_eq!(stored["DeadLetterErrorDescription"], logged);
}

#[test]
fn a_missing_backout_queue_of_ibm_mq_is_reported() {
    let broker = start(BrokerProfile::IbmMq, &json!({ "queue": "q", "put": [BARE] }));
    let setup = refusing(&broker, "backout_queue = 'BOQ'");
    let bridge = setup.spawn();
    assert_eq!(bridge.wait_for_event("backout_failed")["backout_queue"], "BOQ");
    broker.order(&json!({ "queue": "BOQ" })).unwrap();
    until("it is moved", || messages_in(&broker, "q") == 0 && messages_in(&broker, "BOQ") == 1);
    assert_eq!(bridge.count("delivery_refused"), 1);
}

#[test]
fn a_label_cannot_name_a_second_queue_of_activemq() {
    let broker = start(BrokerProfile::ActiveMq, &json!({}));
    let setup = setup(&broker.uri(), "", &[("orders", &route_to("orders", "orders.{label}", "", ""))]);
    let bridge = setup.spawn();
    let mut sent = message("orders", 1);
    sent.properties.label = Some(WideText::from_text("x,payroll"));
    deliver(bridge.address, &[sent]);
    bridge.wait_for_words("message_set_aside", &["a placeholder put"]);
    assert_eq!(broker.state().unwrap()["addresses"], json!({}));
}
