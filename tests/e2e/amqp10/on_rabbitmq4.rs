use lapin::BasicProperties;
use lapin::types::{AMQPValue, FieldTable};
use msmq::wire::{DeliveryMode, WideText};
use testkit::SharedBroker;

use super::{WINDOWS_QUEUE, assert_command, route_to, setup};
use crate::harness::blocking_machine::BlockingMachine;
use crate::harness::broker::{Publisher, QueueConsumer, ReceivedDelivery, unique};
use crate::harness::process::{return_route, route};
use crate::harness::round_trip::{as_recoverable, assert_same, assorted, full};
use crate::harness::sender::{deliver, message, runtime};
use crate::harness::setup::Setup;
use crate::replies::calls::{IDS, assert_replied, call, reply};

#[test]
fn a_reader_of_0_9_1_sees_the_same_message() {
    let (uri, name, runtime) = (SharedBroker::newest_uri().unwrap(), unique("same"), runtime());
    let application = runtime.block_on(QueueConsumer::declare(&uri, &name));
    let newer = setup(&uri, "", &[("orders", &route_to("orders", &format!("/exchanges/{name}/a.{{label}}"), "", ""))]);
    let older = Setup::with_broker(&uri, "", &[("orders", &route("orders", &name, "a.{label}", "", ""))]);
    assert_command(&newer, &["check", "--online"], true, &["connected and logged in"]);
    let mut sent = [full(4, 100, DeliveryMode::Recoverable), full(8, 0, DeliveryMode::Express)];
    // It gets a content encoding.
    sent[1].properties.set_body("<a>ü</a>".into(), 30);
    sent[0].properties.label = Some(WideText::from_text(&format!("50% a/b+c?{}", "ü".repeat(100))));
    let [newer, older] = [newer, older].map(|setup| {
        let bridge = setup.spawn();
        deliver(bridge.address, &sent);
        let mut received = runtime.block_on(application.receive(sent.len()));
        received.sort_by_key(ReceivedDelivery::ordinal);
        received.iter().map(seen).collect::<Vec<_>>()
    });
    assert_eq!(newer, older);
}

#[test]
fn a_route_sets_headers_and_type_and_omits_the_priority() {
    let (uri, name, runtime) = (SharedBroker::newest_uri().unwrap(), unique("fixed"), runtime());
    let application = runtime.block_on(QueueConsumer::declare(&uri, &name));
    let to = "headers.__TypeId__ = 'shop.Order'\ntype = 'Order'\npriority = 'omit'";
    let setup = setup(&uri, "", &[("orders", &route_to("orders", &name, "", to))]);
    let bridge = setup.spawn();
    deliver(bridge.address, &[message("orders", 1)]);
    crate::harness::broker::assert_fixed_properties(&runtime.block_on(application.receive(1))[0], None);
}

/// Normalizes a delivery for comparison: RabbitMQ converts AMQP 1.0 binary values to long strings.
fn seen(ReceivedDelivery(delivery): &ReceivedDelivery) -> (String, BasicProperties, Vec<u8>) {
    let mut headers = FieldTable::default();
    for (name, value) in delivery.properties.headers().as_ref().unwrap() {
        let value = match value {
            AMQPValue::ByteArray(bytes) => AMQPValue::LongString(bytes.as_slice().to_vec().into()),
            other => other.clone(),
        };
        headers.insert(name.clone(), value);
    }
    (delivery.routing_key.to_string(), delivery.properties.clone().with_headers(headers), delivery.data.clone())
}

#[test]
fn a_round_trip_is_unchanged_with_either_protocol() {
    let uri = SharedBroker::newest_uri().unwrap();
    let older = format!("[connectors.older]\ntype = 'amqp091'\nuris = ['{uri}']");
    for (there, back) in [("rabbit", "rabbit"), ("older", "rabbit"), ("rabbit", "older")] {
        // RabbitMQ does not annotate the mode of a message from AMQP 0-9-1, as the bridge does.
        let keeps_express = there == "rabbit";
        let queue = unique("round");
        runtime().block_on(async { Publisher::connect(&uri).await.declare(&queue, None).await });
        let there = match there {
            "older" => route("orders", "", &queue, "", "").replace("rabbit", there),
            _ => route_to("orders", &format!("/queues/{queue}"), "", ""),
        };
        let back = return_route(&queue, WINDOWS_QUEUE, "", "").replace("rabbit", back);
        let setup = setup(&uri, &older, &[("there", &there), ("back", &back)]);
        let machine = BlockingMachine::known_to(&setup, "win01");
        let (bridge, sent) = (setup.spawn(), assorted());
        deliver(bridge.address, &sent);
        let sent = if keeps_express { sent } else { as_recoverable(sent) };
        assert_same(&sent, machine.wait_for(sent.len()));
    }
}

#[test]
fn an_unroutable_message_of_a_confirmed_route_goes_to_the_exchange() {
    let (uri, name, runtime) = (SharedBroker::newest_uri().unwrap(), unique("refused"), runtime());
    let application = runtime.block_on(QueueConsumer::declare(&uri, &name));
    let aside = format!("[on_failure]\nrefused = 'exchange:{name}'");
    let setup = setup(&uri, "", &[("orders", &route_to("orders", "nowhere", "acknowledge = 'confirmed'", &aside))]);
    assert_command(&setup, &["check", "--online"], false, &["can't send to \"/queues/nowhere\"", "amqp:not-found"]);
    let bridge = setup.spawn();
    deliver(bridge.address, &[message("orders", 1)]);
    let refused = runtime.block_on(application.receive(1)).remove(0);
    assert_eq!(refused.0.routing_key.as_str(), "orders");
    assert!(refused.text("msmq-refused-reason").unwrap().contains("has no queue at \"/queues/nowhere\""));
}

#[test]
fn reply_to_of_a_0_9_1_publisher_finds_the_route_to_that_queue() {
    let (uri, queue) = (SharedBroker::newest_uri().unwrap(), unique("requests"));
    runtime().block_on(async {
        let publisher = Publisher::connect(&uri).await;
        publisher.declare(&queue, None).await;
        publisher.publish(&queue, BasicProperties::default().with_reply_to("a/b".into()), b"?").await;
    });
    let (answers, back) = (route_to("answers", "/queues/a%2Fb", "", ""), return_route(&queue, WINDOWS_QUEUE, "", ""));
    let setup = setup(&uri, "", &[("answers", &answers), ("back", &back)]);
    let machine = BlockingMachine::known_to(&setup, "win01");
    let _bridge = setup.spawn();
    assert_eq!(machine.wait_for(1)[0].response_queue().unwrap().to_string(), r"DIRECT=OS:bridge01\private$\answers");
}

#[test]
fn rpc_clients_get_their_replies() {
    let (uri, queue) = (SharedBroker::newest_uri().unwrap(), unique("service"));
    runtime().block_on(async { Publisher::connect(&uri).await.declare(&queue, None).await });
    let (calls, replies) = (return_route(&queue, WINDOWS_QUEUE, "", ""), route_to("replies", "{reply_to}", "", ""));
    let setup = setup(&uri, "", &[("calls", &calls), ("replies", &replies)]);
    let machine = BlockingMachine::known_to(&setup, "win01");
    let bridge = setup.spawn();
    let clients = ["exclusive", "direct"].map(|kind| (call(&uri, &queue, kind, &IDS), kind));
    let requests = machine.wait_for(2 * IDS.len());
    let replies: Vec<_> =
        requests.iter().zip(1..).map(|(request, number)| reply(request, number, number % 2 == 0)).collect();
    deliver(bridge.address, &replies);
    for (client, kind) in clients {
        assert_replied(client, kind, &IDS);
    }
}
