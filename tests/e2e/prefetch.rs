//! A backlog in RabbitMQ does not fill the bridge's memory, and keeps its order, also while the prefetch changes.

use std::time::{Duration, Instant};

use lapin::BasicProperties;
use lapin::options::BasicPublishOptions;
use lapin::types::AMQPValue;
use test_support::process::{RETURNING, return_route, status, until};
use test_support::receiver::{DESTINATION, OrderAckMode, ReferenceReceiver};
use test_support::sender::runtime;
use test_support::setup::Setup;
use testkit::SharedBroker;

use crate::broker::{Publisher, declare_durable, unique};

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

/// A consumer with the former prefetch would take only a part of the returned messages, and a second crash would put that
/// part behind the rest.
#[test]
fn a_transactional_route_raises_its_prefetch_and_keeps_it_through_crashes() {
    const COUNT: u32 = 9000;
    const DEFAULT: u32 = 2048;
    let (uri, queue, runtime) = (SharedBroker::uri().unwrap(), unique("window"), runtime());
    let publisher = runtime.block_on(Publisher::connect(&uri));
    let depth = || runtime.block_on(publisher.depth(&queue));
    runtime.block_on(async {
        declare_durable(&publisher.channel, &queue, &[("x-queue-type", AMQPValue::LongString("quorum".into()))]).await;
        let mut body = [0; 1000];
        for number in 1..=COUNT {
            body[..4].copy_from_slice(&number.to_be_bytes());
            let (options, properties) = (BasicPublishOptions::default(), BasicProperties::default());
            publisher
                .channel
                .basic_publish("".into(), queue.as_str().into(), options, &body, properties)
                .await
                .unwrap();
        }
    });
    until("RabbitMQ has them all", || depth() == COUNT);
    let receiver = ReferenceReceiver::start(OrderAckMode::Withheld);
    // A window may fill a sixteenth of the quota, which is 4,194 of these messages.
    let to = "delivery = 'transactional'\nquota = '64 MiB'";
    let route = return_route(&queue, DESTINATION, "settle_after = '20m'", to);
    let setup = Setup::with_broker(&uri, RETURNING, &[("back", &route)]);
    std::fs::write(setup.path().join("directory.toml"), receiver.directory()).unwrap();
    let mut bridge = setup.spawn();
    let began = Instant::now();
    until("the first window has arrived", || receiver.state().highest == DEFAULT);
    std::thread::sleep((began.elapsed() / 2).clamp(Duration::from_millis(500), Duration::from_secs(10)));
    receiver.state().pause_at = Some(DEFAULT);
    receiver.state().order_acks = OrderAckMode::Timer;
    until("it is acknowledged", || receiver.state().order_acknowledged == DEFAULT);
    {
        let mut state = receiver.state();
        (state.order_acks, state.pause_at) = (OrderAckMode::Withheld, None);
    }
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
