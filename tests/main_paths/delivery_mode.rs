//! Only a message that is published as transient may be lost when Windows restarts.

use lapin::BasicProperties;

use crate::harness::blocking_machine::BlockingMachine;
use crate::harness::broker::{Publisher, unique};
use crate::harness::process::{RETURNING, return_route};
use crate::harness::sender::runtime;
use crate::harness::setup::Setup;

#[test]
fn a_message_without_a_delivery_mode_is_recoverable() {
    let broker = crate::broker();
    let (uri, queue) = (broker.uri(), unique("modes"));
    runtime().block_on(async {
        let publisher = Publisher::connect(&uri).await;
        publisher.declare(&queue, None).await;
        let none = BasicProperties::default;
        for properties in [none(), none().with_delivery_mode(1), none().with_delivery_mode(2)] {
            publisher.publish(&queue, properties, b"order").await;
        }
    });
    let route = return_route(&queue, r"DIRECT=OS:win01\private$\orders", "", "");
    let setup = Setup::with_broker(&uri, RETURNING, &[("back", &route)]);
    let machine = BlockingMachine::known_to(&setup, "win01");
    let bridge = setup.spawn();
    let on_disk: Vec<_> = machine.wait_for(3).iter().map(msmq::wire::UserMessage::is_recoverable).collect();
    assert_eq!(on_disk, [true, false, true]);
    assert!(bridge.stop().success());
}
