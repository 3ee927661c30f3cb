//! A backlog of large messages in RabbitMQ does not fill the bridge's memory.

use lapin::BasicProperties;
use testkit::SharedBroker;

use crate::broker::{Publisher, unique};
use crate::process::{RETURNING, Site, return_route, until};
use crate::receiver::{DESTINATION, OrderAcks, Receiver};
use crate::sender::runtime;

const MESSAGES: u32 = 256;
const BODY: usize = 1_500_000;
/// The bodies together have 366 MiB.
const LIMIT_MIB: u64 = 250;

#[test]
fn prefetch_is_bounded_in_bytes() {
    let (uri, queue) = (SharedBroker::uri().unwrap(), unique("large"));
    runtime().block_on(async {
        let publisher = Publisher::connect(&uri).await;
        publisher.declare(&queue, None).await;
        let mut body = vec![b'x'; BODY];
        for number in 1..=MESSAGES {
            body[..4].copy_from_slice(&number.to_be_bytes());
            publisher.publish(&queue, BasicProperties::default(), &body).await;
        }
    });
    let receiver = Receiver::start(OrderAcks::AtOnce);
    let route = return_route(&queue, DESTINATION, "", "delivery = 'recoverable'");
    let site = Site::new(&uri, RETURNING, &[("back", &route)]);
    std::fs::write(site.path().join("directory.toml"), receiver.directory()).unwrap();
    let bridge = site.start();
    for number in 1..=MESSAGES {
        until("the next message arrives", || receiver.state().highest >= number);
    }
    let accepted = receiver.state().accepted.clone();
    assert_eq!(accepted, (1..=MESSAGES).collect::<Vec<_>>());
    let peak = bridge.peak_memory() >> 20;
    eprintln!("peak resident memory: {peak} MiB");
    assert!(peak < LIMIT_MIB);
}
