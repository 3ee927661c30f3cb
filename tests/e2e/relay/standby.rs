//! Two bridges on one quorum queue with a single active consumer: RabbitMQ chooses which of them sends.

use std::collections::HashSet;

use lapin::options::QueueDeclareOptions;
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, Connection, ConnectionProperties};
use serde_json::json;
use testkit::SharedBroker;

use crate::harness::blocking_machine::BlockingMachine;
use crate::harness::broker::{Publisher, unique};
use crate::harness::process::{BridgeProcess, RETURNING, eventually, return_route, status};
use crate::harness::sender::runtime;
use crate::harness::setup::{Builder, Setup};

const MESSAGES: u32 = 300;

#[test]
fn the_standby_is_ready_and_takes_over_in_order_from_a_bridge_that_is_killed() {
    let arrived = take_over(|active, _| {
        active.kill();
        None
    });
    assert!(arrived.is_sorted(), "{arrived:?}");
}

#[test]
fn a_stopped_bridge_sends_its_stored_messages_after_a_restart() {
    let mut arrived = take_over(|active, setup| {
        assert!(active.stop().success());
        Some(setup.spawn())
    });
    arrived.sort_unstable();
    assert!(arrived.into_iter().eq(0..MESSAGES));
}

/// Runs a failover and returns the message numbers in order of first arrival. `end` stops the active bridge and may
/// restart it.
fn take_over(end: fn(BridgeProcess, &Setup) -> Option<BridgeProcess>) -> Vec<u32> {
    let (uri, queue) = (SharedBroker::uri().unwrap(), unique("standby"));
    runtime().block_on(declare(&uri, &queue, "x-single-active-consumer", AMQPValue::Boolean(true)));
    let back = return_route(&queue, r"DIRECT=OS:win01\private$\in", "prefetch = 50\nsettle_after = \"25m\"", "");
    let process = format!("shutdown_timeout = \"1s\"\n{RETURNING}");
    let sites = ["first", "second"]
        .map(|name| Builder::with_broker(&uri).name(name).settings(&process).route("back", &back).build());
    let mut machine = BlockingMachine::known_to(&sites[0], "win01");
    machine.introduce_to(&sites[1]);
    machine.take_no_more_than(100);
    let [active, standby] = sites.each_ref().map(|setup| {
        let bridge = setup.spawn();
        bridge.wait_for_event("route_forwarding");
        bridge
    });
    runtime().block_on(async {
        let publisher = Publisher::connect(&uri).await;
        for number in 0..MESSAGES {
            publisher.publish(&queue, BasicProperties::default().with_delivery_mode(2), &number.to_be_bytes()).await;
        }
    });
    machine.wait_for(100);
    assert_eq!(status(&sites[1])["not_ready"], json!([]));
    assert_eq!(standby.count("session_opened"), 0);
    let log = standby.log();
    let mut since = log.iter().skip_while(|line| line["event"] != "route_forwarding");
    // The route is not shared, which is the standby's only problem.
    assert!(since.all(|line| line["level"] == "info" || line["kind"] == "sharing"), "{log:#?}");

    let _back = end(active, &sites[0]);
    machine.switch_off();
    machine.switch_on();
    let firsts = eventually("all messages", || {
        let mut seen = HashSet::new();
        let messages = machine.messages();
        let numbers = messages.iter().map(|it| u32::from_be_bytes(it.properties.body[..].try_into().unwrap()));
        let firsts: Vec<_> = numbers.filter(|number| seen.insert(*number)).collect();
        (firsts.len() == MESSAGES as usize).then_some(firsts)
    });
    assert!(standby.stop().success());
    firsts
}

/// Declares a quorum queue with one additional argument.
pub(super) async fn declare(uri: &str, queue: &str, argument: &str, value: AMQPValue) -> lapin::Queue {
    let mut arguments = FieldTable::default();
    arguments.insert("x-queue-type".into(), AMQPValue::LongString("quorum".into()));
    arguments.insert(argument.into(), value);
    let connection = Connection::connect(uri, ConnectionProperties::default()).await.unwrap();
    let durable = QueueDeclareOptions { durable: true, ..Default::default() };
    connection.create_channel().await.unwrap().queue_declare(queue.into(), durable, arguments).await.unwrap()
}
