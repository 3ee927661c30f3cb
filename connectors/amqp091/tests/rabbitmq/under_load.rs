//! Closing an inlet after a burst of settlements, and the byte limit.

use std::sync::mpsc;

use connector_api::{BrokerConfig, Connector};
use lapin::types::AMQPValue;
use test_support::inlet_load::{HEARTBEAT, check_byte_limit, check_handover, expect, publish, subscribe};
use testkit::{Proxy, Release, ScriptedBroker};
use tokio::time::timeout;

use crate::peer::{BrokerClient, TIMEOUT, config, connector, make};

async fn handover(kind: &str) {
    let peer = BrokerClient::shared().await;
    for is_single_active in [false, true] {
        let single = ("x-single-active-consumer", AMQPValue::Boolean(is_single_active));
        let queue = peer.queue(&[("x-queue-type", AMQPValue::LongString(kind.into())), single]).await.routing_key;
        check_handover(|| connector(&[peer.uri()]), &queue, is_single_active).await;
    }
}

#[tokio::test]
async fn closing_keeps_settlements_and_order_on_a_quorum_queue() {
    handover("quorum").await;
}

#[tokio::test]
async fn closing_keeps_settlements_and_order_on_a_classic_queue() {
    handover("classic").await;
}

#[tokio::test]
async fn buffered_bytes_are_limited() {
    let peer = BrokerClient::shared().await;
    let (queue, proxy) = (peer.queue(&[]).await.routing_key, Proxy::to(peer.port()).unwrap());
    let reader = make(BrokerConfig { heartbeat: HEARTBEAT, ..config(&[&proxy.uri()]) });
    check_byte_limit(&connector(&[peer.uri()]), &reader, &proxy, &queue).await;
    peer.delete(&queue).await;
}

#[tokio::test]
async fn inlets_open_and_close_while_another_has_filled_the_buffer() {
    let peer = BrokerClient::shared().await;
    let [full, other] = [peer.queue(&[]).await.routing_key, peer.queue(&[]).await.routing_key];
    let connector = connector(&[peer.uri()]);
    // RabbitMQ 4 rejects messages larger than the buffer's limit.
    let size = if Release::of_this_run() == Release::Newest { 9 << 20 } else { 17 << 20 };
    publish(&connector, &full, 0, 4, size).await;
    let mut stalled = subscribe(&connector, &full).await;
    expect(&mut *stalled, 0).await.accept();
    timeout(TIMEOUT, subscribe(&connector, &other).await.close()).await.unwrap();

    let open_one = expect(&mut *stalled, 1).await;
    drop(stalled);
    publish(&connector, &other, 0, 3, 1 << 20).await;
    let mut inlet = subscribe(&connector, &other).await;
    for number in 0..3 {
        expect(&mut *inlet, number).await.accept();
    }
    open_one.accept();
    connector.close().await;
    peer.delete(&full).await;
}

#[tokio::test]
async fn a_burst_of_accepts_is_one_ack_up_to_the_first_unsettled_delivery() {
    let (record, acks) = mpsc::channel();
    let broker = ScriptedBroker::start(move |call| {
        const TAG: &[u8] = b"\x0amqbridge q";
        if call.method == (60, 80) {
            record.send((call.arguments[7], call.arguments[8] == 1)).unwrap();
        }
        let delivery = |tag: u64| {
            let method = call.answer((60, 60), &[TAG, &tag.to_be_bytes(), &[0; 3]].concat());
            [method, call.frame(2, &[&[0, 60][..], &[0; 12]].concat())].concat()
        };
        (call.method == (60, 20)).then(|| [call.answer((60, 21), TAG), (1..=7).flat_map(delivery).collect()].concat())
    });
    let broker = broker.unwrap();
    let connector = connector(&[&broker.uri()]);
    let mut inlet = subscribe(&connector, "q").await;
    let mut deliveries = Vec::new();
    for tag in 1..=7 {
        deliveries.push((tag, timeout(TIMEOUT, inlet.receive()).await.unwrap().unwrap()));
    }
    for (tag, delivery) in deliveries {
        match tag {
            4 => delivery.refuse(),
            5 => delivery.requeue(),
            _ => delivery.accept(),
        }
    }
    timeout(TIMEOUT, inlet.close()).await.unwrap();
    assert_eq!(acks.try_iter().collect::<Vec<_>>(), [(3, true), (6, false), (7, false)]);
}
