//! Streams, and round trips on an inlet.

use std::time::Duration;

use connector_api::conformance::numbered;
use connector_api::{Address, Body, Connector, InletOptions, Message, QueueDeclaration};
use testkit::Proxy;
use tokio::time::{Instant, sleep, timeout};

use crate::peer::{BrokerClient, TIMEOUT, connector, deliver, deliver_one, fresh_name, open};

fn entry(address: &Address, number: u32, size: usize) -> Message {
    let mut body = number.to_be_bytes().to_vec();
    body.resize(size, 0);
    Message { body: Body::Clear(body.into()), ..numbered(address, 0) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_declared_stream_is_read_in_order_and_keeps_only_its_latest_entries() {
    const COUNT: u32 = 2000;
    let peer = BrokerClient::shared().await;
    let (connector, address) = (connector(&[peer.uri()]), BrokerClient::nowhere());
    let name = address.routing_key.as_str();
    connector.declare("route", vec![QueueDeclaration::stream(name, 1_000_000)]);
    let (mut reader, mut outlet) = (connector.stream("route", name).await.unwrap(), open(&connector, "route").await);
    for first in (0..COUNT).step_by(20) {
        let burst = (first..first + 20).map(|number| entry(&address, number, 2000)).collect();
        assert!(deliver(outlet.as_mut(), burst).await.iter().all(Result::is_ok));
        for number in first..first + 20 {
            assert_eq!(timeout(TIMEOUT, reader.next()).await.unwrap().unwrap()[..4], number.to_be_bytes());
        }
    }
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let oldest = timeout(TIMEOUT, connector.stream("route", name).await.unwrap().next()).await.unwrap().unwrap();
        let kept = COUNT - u32::from_be_bytes(*oldest.first_chunk().unwrap());
        assert!(kept >= 400 && Instant::now() < deadline, "{kept} entries are kept");
        if kept <= 700 {
            break;
        }
        sleep(Duration::from_millis(100)).await;
    }
    peer.delete(name).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_that_subscribes_again_after_a_silence_misses_and_repeats_nothing() {
    let peer = BrokerClient::shared().await;
    let (connector, address, queue) = (connector(&[peer.uri()]), BrokerClient::nowhere(), peer.queue(&[]).await);
    let name = address.routing_key.as_str();
    connector.declare("route", vec![QueueDeclaration::stream(name, 1_000_000)]);
    let mut reader = connector.stream("route", name).await.unwrap();
    let inlet =
        connector.inlet(InletOptions { route: "route".to_owned(), address: queue.routing_key, prefetch: 1 }).await;
    for body in ["first", "second"] {
        // Many short waits, as a route with other events makes them.
        for _ in 0..60 {
            assert!(timeout(Duration::from_millis(100), reader.next()).await.is_err());
        }
        inlet.append(name, body.into());
        assert_eq!(timeout(TIMEOUT, reader.next()).await.unwrap().unwrap(), body);
    }
    peer.delete(name).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_stream_and_another_kind_of_queue_are_refused() {
    let peer = BrokerClient::shared().await;
    let (connector, queue) = (connector(&[peer.uri()]), peer.queue(&[]).await);
    deliver_one(open(&connector, "route").await.as_mut(), entry(&queue, 0, 4)).await.unwrap();
    for (name, expected) in [(&fresh_name(), "NOT_FOUND"), (&queue.routing_key, "x-stream-offset")] {
        let error = timeout(TIMEOUT, connector.stream("route", name)).await.unwrap().err().unwrap();
        assert!(error.to_string().contains(expected), "{error}");
    }
    assert_eq!(peer.drain(&queue).await.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_round_trip_ends_only_if_the_broker_answers() {
    let peer = BrokerClient::shared().await;
    let proxy = Proxy::to(peer.port()).unwrap();
    let (connector, queue) = (connector(&[&proxy.uri()]), peer.queue(&[]).await);
    let inlet =
        connector.inlet(InletOptions { route: "route".to_owned(), address: queue.routing_key, prefetch: 1 }).await;
    timeout(TIMEOUT, inlet.round_trip().unwrap()).await.unwrap();
    for fail in [Proxy::stall, Proxy::cut] {
        fail(&proxy);
        assert!(timeout(Duration::from_millis(500), inlet.round_trip().unwrap()).await.is_err());
    }
}
