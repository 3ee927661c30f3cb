//! Load tests of inlets that both AMQP connectors run.

use std::time::Duration;

use bytes::Bytes;
use connector_api::conformance::{ArrivedMessage, numbered, numbers};
use connector_api::{Address, Body, Connector, Delivery, Inlet, InletOptions, Message, OutletOptions};
use futures_util::future::join_all;
use testkit::Proxy;
use tokio::sync::RwLock;
use tokio::time::{sleep, timeout};

use crate::wait::TIMEOUT;

pub const HEARTBEAT: Duration = Duration::from_secs(4);
const PREFETCH: usize = 2048;

/// Keeps large messages out of the broker's write-ahead log during a handover, which waits only 3 s for the queue.
static WRITE_AHEAD_LOG: RwLock<()> = RwLock::const_new(());

/// Publishes messages numbered from `first`.
pub async fn publish(connector: &dyn Connector, queue: &str, first: usize, count: usize, size: usize) {
    let _exclusive = if size >= 1 << 20 { Some(WRITE_AHEAD_LOG.write().await) } else { None };
    let address = Address { exchange: String::new(), routing_key: queue.to_owned() };
    let body = Bytes::from(vec![0; size]);
    let message = |number| Message { body: Body::Clear(body.clone()), ..numbered(&address, number) };
    let mut outlet = connector.outlet(OutletOptions { route: queue.to_owned(), max_in_flight: count }).await;
    let settlements = outlet.deliver((first..first + count).map(message).collect()).await;
    timeout(TIMEOUT, join_all(settlements)).await.unwrap().into_iter().for_each(Result::unwrap);
}

pub async fn subscribe(connector: &dyn Connector, queue: &str) -> Box<dyn Inlet> {
    let options = InletOptions { route: queue.to_owned(), address: queue.to_owned(), prefetch: PREFETCH as u16 };
    timeout(TIMEOUT, connector.inlet(options)).await.unwrap()
}

pub async fn expect(inlet: &mut dyn Inlet, number: usize) -> Delivery {
    let delivery = timeout(TIMEOUT, inlet.receive()).await.unwrap().unwrap();
    assert_eq!(numbers(&[ArrivedMessage::from(&delivery.message)]), [number]);
    delivery
}

/// After a close the next consumer gets exactly the unsettled messages, unchanged and in order.
pub async fn check_handover<C: Connector>(connect: impl Fn() -> C, queue: &str, is_single_active: bool) {
    let _shared = WRITE_AHEAD_LOG.read().await;
    // The first message stays unsettled, so that no acknowledgment can cover several.
    let is_settled = |number: usize| (1..300).contains(&number) && !number.is_multiple_of(50);
    for (count, closes_connector) in [(PREFETCH + 400, false), (400, false), (400, true)] {
        println!("{count} messages, closing the connector: {closes_connector}");
        let (first, second) = (connect(), connect());
        publish(&first, queue, 0, count, 10).await;
        let mut inlet = subscribe(&first, queue).await;
        let mut deliveries = Vec::new();
        for number in 0..350 {
            deliveries.push(expect(&mut *inlet, number).await);
        }
        let originals: Vec<_> = deliveries.iter().map(|delivery| delivery.message.clone()).collect();
        let mut standby = None;
        if is_single_active {
            let waiting = standby.insert(subscribe(&second, queue).await).receive();
            assert!(timeout(Duration::from_millis(100), waiting).await.is_err());
        }
        for (number, delivery) in deliveries.into_iter().enumerate().filter(|(number, _)| is_settled(*number)) {
            if number.is_multiple_of(3) { delivery.refuse() } else { delivery.accept() }
        }
        timeout(TIMEOUT, if closes_connector { first.close() } else { inlet.close() }).await.unwrap();

        let mut next = if let Some(standby) = standby { standby } else { subscribe(&second, queue).await };
        for number in (0..count).filter(|number| !is_settled(*number)) {
            let Delivery { message, receipt } = expect(&mut *next, number).await;
            if let Some(mut expected) = originals.get(number).cloned() {
                assert!(next.marks_redeliveries());
                let mut headers = ArrivedMessage::from(&message).headers;
                headers.remove("x-delivery-count");
                assert_eq!(headers, ArrivedMessage::from(&expected).headers);
                (expected.redelivered, expected.headers) = (true, message.headers.clone());
                assert_eq!(message, expected);
            }
            receipt.accept();
        }
        timeout(TIMEOUT, next.close()).await.unwrap();
    }
}

/// `reader` connects through `proxy` with [`HEARTBEAT`]. Its inlet must survive a pause without reading the whole queue.
pub async fn check_byte_limit(writer: &dyn Connector, reader: &dyn Connector, proxy: &Proxy, queue: &str) {
    publish(writer, queue, 0, 80, 1 << 20).await;
    let mut inlet = subscribe(reader, queue).await;
    expect(&mut *inlet, 0).await.accept();
    sleep(HEARTBEAT * 3).await;
    // Linux buffers up to 36 MiB in the sockets.
    let mebibytes = proxy.bytes_forwarded() >> 20;
    assert!(mebibytes < 60, "{mebibytes} MiB were read");
    for number in 1..40 {
        let delivery = expect(&mut *inlet, number).await;
        assert!(!delivery.message.redelivered);
        delivery.accept();
    }
    timeout(TIMEOUT, inlet.close()).await.unwrap();
    let mut inlet = subscribe(reader, queue).await;
    // Deliveries that the consumer has received do not count toward the limit.
    let mut open = Vec::new();
    for number in 40..80 {
        open.push(expect(&mut *inlet, number).await);
    }
}
