//! A backlog in RabbitMQ does not fill the bridge's memory, and a route never holds more of it than its prefetch.

use lapin::BasicProperties;
use lapin::types::AMQPValue;
use test_support::receiver::{DESTINATION, OrderAckMode, ReferenceReceiver};
use testkit::SharedBroker;

use crate::harness::broker::{Publisher, declare_durable, unique};
use crate::harness::process::{RETURNING, return_route, until};
use crate::harness::sender::runtime;
use crate::harness::setup::Setup;

const MESSAGES: u32 = 256;
const BODY: usize = 1_500_000;
/// Memory limit for the bridge. The bodies total 366 MiB.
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
    let receiver = ReferenceReceiver::start(OrderAckMode::AtOnce);
    let route = return_route(&queue, DESTINATION, "", "delivery = 'recoverable'");
    let setup = Setup::with_broker(&uri, RETURNING, &[("back", &route)]);
    std::fs::write(setup.path().join("directory.toml"), receiver.directory()).unwrap();
    let bridge = setup.spawn();
    for number in 1..=MESSAGES {
        until("the next message arrives", || receiver.state().highest >= number);
    }
    let accepted = receiver.state().accepted.clone();
    assert_eq!(accepted, (1..=MESSAGES).collect::<Vec<_>>());
    let peak = bridge.peak_memory() >> 20;
    eprintln!("peak resident memory: {peak} MiB");
    assert!(peak < LIMIT_MIB);
}

/// With a larger prefetch, a link that slows down would not carry the deliveries within the broker's consumer timeout.
#[test]
fn a_safe_route_neither_waits_for_order_acknowledgments_nor_raises_its_prefetch() {
    const COUNT: u32 = 9000;
    const PREFETCH: u32 = 2048;
    const READ: u32 = 2 * PREFETCH;
    let (uri, queue, runtime) = (SharedBroker::uri().unwrap(), unique("window"), runtime());
    let publisher = runtime.block_on(Publisher::connect(&uri));
    let depth = || runtime.block_on(publisher.depth(&queue));
    runtime.block_on(async {
        declare_durable(&publisher.channel, &queue, &[("x-queue-type", AMQPValue::LongString("quorum".into()))]).await;
        let properties = |number: u32| BasicProperties::default().with_message_id(number.to_string().into());
        publisher.publish_all(&queue, (1..=COUNT).map(|number| (properties(number), number.to_be_bytes()))).await;
    });
    until("RabbitMQ has them all", || depth() == COUNT);
    let receiver = ReferenceReceiver::start(OrderAckMode::Withheld);
    receiver.state().allowance = Some(READ);
    let route = return_route(&queue, DESTINATION, "settle_after = '20m'", "delivery = 'transactional'");
    let setup = Setup::with_broker(&uri, RETURNING, &[("back", &route)]);
    setup.write("directory.toml", receiver.directory());
    let bridge = setup.spawn();
    until("it holds one prefetch beyond what Windows has", || depth() == COUNT - READ - PREFETCH);
    bridge.kill();
    until("only that goes back", || depth() == COUNT - READ);
    receiver.state().allowance = None;
    receiver.state().order_acks = OrderAckMode::AtOnce;
    let _bridge = setup.spawn();
    until("all have arrived", || receiver.state().highest == COUNT);
    assert_eq!(receiver.state().accepted, (1..=COUNT).collect::<Vec<_>>());
}
