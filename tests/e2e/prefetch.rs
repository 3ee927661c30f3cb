//! A backlog in RabbitMQ does not fill the bridge's memory, and keeps its order, also while the prefetch changes.

use std::time::{Duration, Instant};

use lapin::BasicProperties;
use lapin::options::BasicPublishOptions;
use lapin::types::AMQPValue;
use test_support::receiver::{DESTINATION, OrderAckMode, ReferenceReceiver};
use testkit::SharedBroker;

use crate::harness::broker::{Publisher, declare_durable, unique};
use crate::harness::process::{RETURNING, return_route, status, until};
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

/// A quorum queue reorders messages if a consumer returns them, takes fewer, and returns those again.
#[test]
fn large_messages_keep_their_order_when_a_blocked_route_returns_them() {
    const COUNT: u32 = 60;
    let (uri, queue, runtime) = (SharedBroker::uri().unwrap(), unique("blocked"), runtime());
    let publisher = runtime.block_on(Publisher::connect(&uri));
    runtime.block_on(async {
        declare_durable(&publisher.channel, &queue, &[("x-queue-type", AMQPValue::LongString("quorum".into()))]).await;
        let mut body = vec![b'x'; 1_000_000];
        for number in 1..=COUNT {
            body[..4].copy_from_slice(&number.to_be_bytes());
            publisher.publish(&queue, BasicProperties::default(), &body).await;
        }
    });
    let mut receiver = ReferenceReceiver::start(OrderAckMode::AtOnce);
    receiver.switch_off();
    let route =
        return_route(&queue, DESTINATION, "settle_after = '3s'", "delivery = 'transactional'\nquota = '16 MiB'");
    let setup = Setup::with_broker(&uri, RETURNING, &[("back", &route)]);
    std::fs::write(setup.path().join("directory.toml"), receiver.directory()).unwrap();
    let bridge = setup.spawn();
    bridge.wait_for_event("route_failing");
    until("the rest is back in RabbitMQ", || {
        let stored = status(&setup)["outgoing"][0]["queue_messages"].as_u64().unwrap_or(0);
        stored > 0 && stored + u64::from(runtime.block_on(publisher.depth(&queue))) == u64::from(COUNT)
    });
    receiver.switch_on();
    until("all have arrived", || receiver.state().accepted.len() >= COUNT as usize);
    let accepted = receiver.state().accepted.clone();
    assert_eq!(accepted, (1..=COUNT).collect::<Vec<_>>());
}

const COUNT: u32 = 9000;
const DEFAULT: u32 = 2048;

async fn publish_backlog(publisher: &Publisher, queue: &str) {
    let mut body = [0; 1000];
    for number in 1..=COUNT {
        body[..4].copy_from_slice(&number.to_be_bytes());
        let (options, properties) = (BasicPublishOptions::default(), BasicProperties::default());
        publisher.channel.basic_publish("".into(), queue.into(), options, &body, properties).await.unwrap();
    }
}

fn adaptive_route(uri: &str, queue: &str, receiver: &ReferenceReceiver) -> Setup {
    // A window may fill a sixteenth of the quota, which is 4,194 messages of the backlog.
    let route =
        return_route(queue, DESTINATION, "settle_after = '20m'", "delivery = 'transactional'\nquota = '64 MiB'");
    let setup = Setup::with_broker(uri, RETURNING, &[("back", &route)]);
    std::fs::write(setup.path().join("directory.toml"), receiver.directory()).unwrap();
    setup
}

/// Acknowledges the window that ends with message `last` so late that a larger one is worthwhile, and nothing after it.
fn acknowledge_late(receiver: &ReferenceReceiver, last: u32) {
    let began = Instant::now();
    until("the window has arrived", || receiver.state().highest == last);
    std::thread::sleep((began.elapsed() / 2).clamp(Duration::from_millis(500), Duration::from_secs(10)));
    receiver.state().pause_at = Some(last);
    receiver.state().order_acks = OrderAckMode::Timer;
    until("it is acknowledged", || receiver.state().order_acknowledged == last);
    let mut state = receiver.state();
    (state.order_acks, state.pause_at) = (OrderAckMode::Withheld, None);
}

/// The other bridge would take only a part of the returned messages, and put that part behind the rest when it stops.
#[test]
fn two_bridges_on_one_queue_keep_the_same_prefetch() {
    let (uri, queue, runtime) = (SharedBroker::uri().unwrap(), unique("standby"), runtime());
    let publisher = runtime.block_on(Publisher::connect(&uri));
    let depth = || runtime.block_on(publisher.depth(&queue));
    let arguments = [
        ("x-queue-type", AMQPValue::LongString("quorum".into())),
        ("x-single-active-consumer", AMQPValue::Boolean(true)),
    ];
    runtime.block_on(declare_durable(&publisher.channel, &queue, &arguments));
    let receiver = ReferenceReceiver::start(OrderAckMode::Withheld);
    let setups = [(); 2].map(|()| adaptive_route(&uri, &queue, &receiver));
    // The first one is alone when it starts, and the second is not.
    let _bridges = setups.each_ref().map(|setup| {
        let bridge = setup.spawn();
        bridge.wait_for_event("route_forwarding");
        bridge
    });
    runtime.block_on(publish_backlog(&publisher, &queue));
    for windows in 1..=3 {
        acknowledge_late(&receiver, windows * DEFAULT);
    }
    until("the fourth window has arrived", || receiver.state().highest == 4 * DEFAULT);
    assert_eq!(depth(), COUNT - 4 * DEFAULT);
    receiver.state().order_acks = OrderAckMode::AtOnce;
    until("all have arrived", || receiver.state().highest == COUNT);
    assert_eq!(receiver.state().accepted, (1..=COUNT).collect::<Vec<_>>());
}

/// A consumer with the former prefetch would take only a part of the returned messages, and a second crash would put that
/// part behind the rest.
#[test]
fn a_transactional_route_raises_its_prefetch_and_keeps_it_through_crashes() {
    let (uri, queue, runtime) = (SharedBroker::uri().unwrap(), unique("window"), runtime());
    let publisher = runtime.block_on(Publisher::connect(&uri));
    let depth = || runtime.block_on(publisher.depth(&queue));
    runtime.block_on(async {
        declare_durable(&publisher.channel, &queue, &[("x-queue-type", AMQPValue::LongString("quorum".into()))]).await;
        publish_backlog(&publisher, &queue).await;
    });
    until("RabbitMQ has them all", || depth() == COUNT);
    let receiver = ReferenceReceiver::start(OrderAckMode::Withheld);
    let setup = adaptive_route(&uri, &queue, &receiver);
    let mut bridge = setup.spawn();
    acknowledge_late(&receiver, DEFAULT);
    let changed = bridge.wait_for_event("prefetch_changed");
    assert_eq!((&changed["from"], &changed["to"]), (&DEFAULT.into(), &4194.into()));
    until("a larger window has arrived", || receiver.state().highest == DEFAULT + 4194);
    for _ in 0..2 {
        bridge.kill();
        until("RabbitMQ has them back", || depth() == COUNT - DEFAULT);
        bridge = setup.spawn();
        until("the bridge has taken them all again", || depth() == COUNT - DEFAULT - 4194);
    }
    receiver.state().order_acks = OrderAckMode::AtOnce;
    until("all have arrived", || receiver.state().highest == COUNT);
    assert_eq!(receiver.state().accepted, (1..=COUNT).collect::<Vec<_>>());
}
