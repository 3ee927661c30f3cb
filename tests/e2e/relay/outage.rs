//! A destination outage, with a quorum queue that drops messages after too many redeliveries.

use lapin::BasicProperties;
use lapin::types::AMQPValue;
use testkit::SharedBroker;

use super::standby::declare;
use crate::harness::blocking_machine::BlockingMachine;
use crate::harness::broker::{Publisher, unique};
use crate::harness::process::{RETURNING, eventually, return_route};
use crate::harness::sender::runtime;
use crate::harness::setup::Setup;

#[test]
fn a_full_route_stops_consuming_so_that_no_delivery_can_time_out() {
    let (uri, queue) = (SharedBroker::uri().unwrap(), unique("outage"));
    let look = || runtime().block_on(declare(&uri, &queue, "x-delivery-limit", AMQPValue::LongInt(3)));
    look();
    let from = "prefetch = 4\nsettle_after = \"1s\"";
    let back = return_route(&queue, r"DIRECT=OS:win01\private$\in", from, "quota = \"1 MiB\"");
    let setup = Setup::with_broker(&uri, RETURNING, &[("back", &back)]);
    let mut machine = BlockingMachine::known_to(&setup, "win01");
    machine.switch_off();
    runtime().block_on(async {
        let publisher = Publisher::connect(&uri).await;
        for number in 0..12 {
            publisher.publish(&queue, BasicProperties::default().with_delivery_mode(2), &vec![number; 300 << 10]).await;
        }
    });
    let bridge = setup.spawn();
    // Four fill the quota, and one prefetch may follow.
    eventually("the others are left, and nobody consumes", || {
        Some(look()).filter(|queue| (4..=8).contains(&queue.message_count()) && queue.consumer_count() == 0)
    });
    machine.switch_on();
    machine.wait_for(12);
    assert!(machine.messages().iter().map(|message| message.properties.body[0]).eq(0..12));
    assert!(bridge.stop().success());
}
