//! A RabbitMQ queue with `x-max-length` and `reject-publish`, beside a healthy queue on the same exchange.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use lapin::options::{BasicGetOptions, QueueBindOptions};
use lapin::types::{AMQPValue, FieldTable};
use testkit::SharedBroker;

use crate::harness::broker::{Publisher, QueueConsumer, ReceivedDelivery, declare_durable, unique};
use crate::harness::process::{route, status, until};
use crate::harness::sender::runtime;
use crate::harness::setup::Setup;
use crate::simulated_sender::{SendMode, SenderThread, SimulatedSender};

const MESSAGES: u32 = 200;

/// Returns the first arrivals in the limited queue, and the number of copies in the healthy one.
fn forward_through_a_full_queue(manner: SendMode) -> (Vec<u32>, u32) {
    forward_on(&SharedBroker::uri().unwrap(), "", manner)
}

/// Like [`forward_through_a_full_queue`], on this broker, with `table` in the main file.
pub(crate) fn forward_on(uri: &str, table: &str, manner: SendMode) -> (Vec<u32>, u32) {
    let runtime = runtime();
    let (exchange, limited) = (unique("healthy"), unique("limited"));
    let client = runtime.block_on(async {
        QueueConsumer::declare(uri, &exchange).await;
        let client = Publisher::connect(uri).await;
        let overflow = AMQPValue::LongString("reject-publish".into());
        declare_durable(
            &client.channel,
            &limited,
            &[("x-max-length", AMQPValue::LongInt(5)), ("x-overflow", overflow)],
        )
        .await;
        let (queue, options) = (limited.as_str().into(), QueueBindOptions::default());
        client
            .channel
            .queue_bind(queue, exchange.as_str().into(), "#".into(), options, FieldTable::default())
            .await
            .unwrap();
        client
    });
    let from = format!("transactional = {}", manner != SendMode::Recoverable);
    let setup = Setup::with_broker(uri, table, &[("orders", &route("orders", &exchange, "x", &from, ""))]);
    let bridge = setup.spawn();
    bridge.wait_for_event("connector_up");
    let source =
        SimulatedSender::new(1, r"OS:bridge01\private$\orders", MESSAGES, Duration::ZERO).sending(manner, false);
    let sending = SenderThread::start(&[Arc::new(source)], bridge.address);
    until("the queue is full", || runtime.block_on(client.depth(&limited)) >= 5);
    let (mut seen, mut arrivals) = (HashSet::new(), Vec::new());
    until("all have arrived", || {
        // Free up space while the bridge publishes. The queue fills again between the rounds.
        for _ in 0..40 {
            let get = client.channel.basic_get(limited.as_str().into(), BasicGetOptions { no_ack: true });
            let ordinal = runtime.block_on(get).unwrap().map(|message| ReceivedDelivery(message.delivery).ordinal());
            arrivals.extend(ordinal.filter(|ordinal| seen.insert(*ordinal)));
        }
        arrivals.len() == MESSAGES as usize
    });
    until("the route is empty", || status(&setup)["routes"][0]["queue_messages"] == 0);
    sending.stop();
    let copies = runtime.block_on(client.depth(&exchange));
    eprintln!("{manner:?}: {copies} copies of {MESSAGES} messages in the healthy queue");
    (arrivals, copies)
}

#[test]
fn transactional_messages_keep_their_order() {
    let (arrivals, copies) = forward_through_a_full_queue(SendMode::NamesPrevious);
    assert_eq!(arrivals, (1..=MESSAGES).collect::<Vec<_>>());
    assert!(copies <= 2 * MESSAGES, "{copies}");
}

#[test]
fn the_healthy_queue_gets_few_copies() {
    let (_, copies) = forward_through_a_full_queue(SendMode::Recoverable);
    assert!(copies <= 4 * MESSAGES, "{copies}");
}
