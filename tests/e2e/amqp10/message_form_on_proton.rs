//! What the form of messages on each kind of broker means for the routes of a running bridge.

use msmq::wire::{DeliveryMode, UserMessage};
use serde_json::{Value, json};
use testkit::{BrokerProfile, ProtonBroker};

use super::{WINDOWS_QUEUE, route_to, setup};
use crate::harness::blocking_machine::BlockingMachine;
use crate::harness::process::{eventually, return_route};
use crate::harness::round_trip::{as_recoverable, assert_same, full};
use crate::harness::sender::deliver;
use crate::replies::calls::reply;

const JMS: &str = "jms_property_names = true\njms_text_messages = true";

fn broker_with(profile: BrokerProfile, queues: &[Value]) -> ProtonBroker {
    let broker = ProtonBroker::with_profile(profile).unwrap();
    for queue in queues {
        broker.order(queue).unwrap();
    }
    broker
}

fn accepted(broker: &ProtonBroker, count: usize) -> Vec<Value> {
    eventually("the broker has the messages", || Some(broker.accepted().unwrap()).filter(|all| all.len() >= count))
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

fn with_extension(ordinal: u32, size: usize) -> UserMessage {
    let mut message = full(ordinal, 10, DeliveryMode::Recoverable);
    message.properties.extension = vec![0xFF; size].into();
    message
}

#[test]
fn a_round_trip_is_unchanged_through_service_bus_and_in_the_form_for_jms() {
    for (profile, keys) in [(BrokerProfile::ServiceBus, "dialect = 'service-bus'"), (BrokerProfile::Generic, JMS)] {
        let broker = broker_with(profile, &[json!({ "queue": "q" })]);
        let (there, back) = (route_to("orders", "q", "", ""), return_route("q", WINDOWS_QUEUE, "", ""));
        let setup = setup(&broker.uri(), keys, &[("there", &there), ("back", &back)]);
        let machine = BlockingMachine::known_to(&setup, "win01");
        let bodies = [(utf16("Zoë 🐌\0"), 31), (b"Zo\xEB".to_vec(), 30), ("Zoë".into(), 30), ("<a>ë</a>".into(), 0)];
        let mut sent = vec![full(1, 100, DeliveryMode::Express), with_extension(2, 23 << 10)];
        sent.extend(bodies.into_iter().zip(3..).map(|((body, body_type), ordinal)| {
            let mut message = full(ordinal, 0, DeliveryMode::Recoverable);
            message.properties.set_body(body.into(), body_type);
            message
        }));
        let bridge = setup.spawn();
        deliver(bridge.address, &sent);
        let sent = as_recoverable(sent);
        assert_same(&sent, machine.wait_for(sent.len()));
    }
}

#[test]
fn a_message_over_a_limit_of_service_bus_is_set_aside_once() {
    let exchange = "[on_failure]\nrefused = 'exchange:refused'";
    // In the last case the queue for refused messages is too small for the packet.
    for (to, max_size, places, set_aside) in
        [("", 99_000, &["q"][..], 1), (exchange, 99_000, &["q", "refused"], 0), (exchange, 9000, &["q"], 1)]
    {
        let queues = [json!({ "queue": "q" }), json!({ "queue": "refused", "max_size": max_size })];
        let broker = broker_with(BrokerProfile::ServiceBus, &queues);
        let setup = setup(&broker.uri(), "dialect = 'service-bus'", &[("orders", &route_to("orders", "q", "", to))]);
        let bridge = setup.spawn();
        deliver(bridge.address, &[with_extension(8, 30 << 10)]);
        let event = if set_aside == 1 { "message_set_aside" } else { "message_dead_lettered" };
        bridge.wait_for_words(event, &["40960 bytes", "allows 32767", "to.extension_limit"]);
        deliver(bridge.address, &[with_extension(16, 10)]);
        let mut addresses: Vec<_> = accepted(&broker, places.len()).iter().map(|one| one["address"].clone()).collect();
        addresses.sort_by_key(ToString::to_string);
        assert_eq!(addresses, places);
        assert_eq!(["message_set_aside", "outlet_failed"].map(|event| bridge.count(event)), [set_aside, 0]);
        assert_eq!(bridge.count(event), 1);
    }
}

#[test]
fn a_text_message_gets_the_encoding_of_its_body_type() {
    // The string "Zoë" without a content type.
    let broker = broker_with(BrokerProfile::Generic, &[json!({ "queue": "q", "put": ["005377a1045a6fc3ab"] })]);
    let setup = setup(&broker.uri(), JMS, &[("back", &return_route("q", WINDOWS_QUEUE, "", "body_type = '8'"))]);
    let machine = BlockingMachine::known_to(&setup, "win01");
    let _bridge = setup.spawn();
    assert_eq!(machine.wait_for(1)[0].properties.body, utf16("Zoë"));
}

#[test]
fn a_reply_has_the_type_of_its_request_id_after_a_restart() {
    let ids = [format!("98{}", "11".repeat(16)), "5307".to_owned(), "a0020061".to_owned(), "a10137".to_owned()];
    // The id as the correlation id, the reply address "r", and an empty body.
    let put = ids.map(|id| format!("005373c0{:02x}0640404040a10172{id}005375a000", 8 + id.len() / 2));
    let broker = broker_with(BrokerProfile::Generic, &[json!({ "queue": "q", "put": put }), json!({ "queue": "r" })]);
    let (calls, replies) = (return_route("q", WINDOWS_QUEUE, "", ""), route_to("replies", "{reply_to}", "", ""));
    let setup = setup(&broker.uri(), "", &[("calls", &calls), ("replies", &replies)]);
    let machine = BlockingMachine::known_to(&setup, "win01");
    let bridge = setup.spawn();
    let requests = machine.wait_for(4);
    assert!(bridge.stop().success());
    let bridge = setup.spawn();
    let replies: Vec<_> = requests.iter().zip(1..).map(|(request, ordinal)| reply(request, ordinal, false)).collect();
    deliver(bridge.address, &replies);
    let ids: Vec<_> = accepted(&broker, 4).iter().map(|one| one["correlation_id"].clone()).collect();
    assert_eq!(json!(ids), json!(["UUID('11111111-1111-1111-1111-111111111111')", 7, r"b'\x00a'", "7"]));
}
