//! A message is unchanged after a round trip from MSMQ to RabbitMQ and back.

use futures_util::StreamExt;
use lapin::options::{BasicAckOptions, BasicConsumeOptions};
use lapin::types::FieldTable;

use crate::harness::blocking_machine::BlockingMachine;
use crate::harness::broker::{Publisher, unique};
use crate::harness::process::{RETURNING, TIMEOUT, return_route, route};
use crate::harness::round_trip::{assert_same, assorted};
use crate::harness::sender::{deliver, runtime};
use crate::harness::setup::Setup;

#[test]
fn a_round_trip_preserves_a_message_byte_for_byte() {
    let broker = crate::broker();
    let uri = broker.uri();
    let (there, back) = (unique("there"), unique("back"));
    runtime().block_on(async {
        let publisher = Publisher::connect(&uri).await;
        publisher.declare(&there, None).await;
        publisher.declare(&back, None).await;
    });
    let routes = [
        ("there", route("orders", "", &there, "", "")),
        ("back", return_route(&back, r"DIRECT=OS:win01\private$\orders", "", "")),
    ];
    let setup = Setup::with_broker(&uri, RETURNING, &routes.each_ref().map(|(name, route)| (*name, route.as_str())));
    let machine = BlockingMachine::known_to(&setup, "win01");
    let bridge = setup.spawn();
    let sent = assorted();

    deliver(bridge.address, &sent);
    runtime().block_on(relay(&uri, &there, &back, sent.len()));
    assert_same(&sent, machine.wait_for(sent.len()));
    assert!(bridge.stop().success());
}

/// Republishes `count` messages unchanged from one queue to another, like a shovel.
async fn relay(uri: &str, from: &str, to: &str, count: usize) {
    let publisher = Publisher::connect(uri).await;
    let (options, arguments) = (BasicConsumeOptions::default(), FieldTable::default());
    let mut consumer = publisher.channel.basic_consume(from.into(), "relay".into(), options, arguments).await.unwrap();
    for _ in 0..count {
        let next = tokio::time::timeout(TIMEOUT, consumer.next()).await;
        let delivery = next.expect("messages come").unwrap().unwrap();
        publisher.publish(to, delivery.properties.clone(), &delivery.data).await;
        delivery.ack(BasicAckOptions::default()).await.unwrap();
    }
}
