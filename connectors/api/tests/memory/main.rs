//! The in-memory broker follows the connector contract, so tests that use it are realistic.
#![cfg(test)]

mod contract_violations;

use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use connector_api::conformance::{ArrivedMessage, SourceQueue, TestBroker};
use connector_api::memory::{MemoryBroker, PublishResponse};
use connector_api::{Address, Connector, IncomingMessage, InletOptions, conformance_tests};

/// The placeholder address of a queue's dead letters.
const DEAD_LETTERS: &str = "dead-letters";

conformance_tests!(memory);

async fn memory(_check: &str) -> MemoryTestBroker {
    MemoryTestBroker::default()
}

#[derive(Default)]
struct MemoryTestBroker {
    system: MemoryBroker,
    addresses: AtomicUsize,
}

impl MemoryTestBroker {
    fn address(&self, treatment: PublishResponse) -> Address {
        let routing_key = format!("queue-{}", self.addresses.fetch_add(1, Ordering::Relaxed));
        let address = Address { exchange: String::new(), routing_key };
        self.system.treat(address.clone(), treatment);
        address
    }
}

impl TestBroker for MemoryTestBroker {
    fn connector(&self) -> Box<dyn Connector> {
        Box::new(self.system.connector("memory"))
    }

    async fn destination(&self) -> Address {
        self.address(PublishResponse::Accept)
    }

    async fn unroutable(&self) -> Address {
        self.address(PublishResponse::Unroutable)
    }

    async fn refusing(&self) -> Address {
        self.address(PublishResponse::Nack)
    }

    async fn source(&self) -> SourceQueue {
        let entrance = self.address(PublishResponse::Accept);
        let queue = entrance.routing_key.clone();
        self.system.declare(queue.clone());
        let dead_letters = Address { exchange: DEAD_LETTERS.to_owned(), routing_key: queue.clone() };
        SourceQueue { queue, entrance, dead_letters }
    }

    async fn delete(&self, queue: &str) {
        self.system.delete(queue);
    }

    async fn arrived(&self, address: &Address) -> Vec<ArrivedMessage> {
        if address.exchange == DEAD_LETTERS {
            return self.system.refused(&address.routing_key).iter().map(ArrivedMessage::from).collect();
        }
        let waiting = self.system.drain(&address.routing_key);
        let arrived = self.system.take(address);
        waiting.iter().map(ArrivedMessage::from).chain(arrived.iter().map(ArrivedMessage::from)).collect()
    }

    async fn disconnect(&self) {
        self.system.disconnect("switched off");
    }

    async fn freeze(&self) {
        self.disconnect().await;
    }

    async fn reconnect(&self) {
        self.system.reconnect();
    }

    async fn block(&self) {
        self.system.block("low on memory");
    }

    async fn unblock(&self) {
        self.system.unblock();
    }
}

fn message(number: u8) -> IncomingMessage {
    let address = Address { exchange: "shop".to_owned(), routing_key: "order".to_owned() };
    IncomingMessage::new(address, Bytes::copy_from_slice(&[number]))
}

#[tokio::test(start_paused = true)]
async fn queue_faults_can_be_injected() {
    let system = MemoryBroker::new();
    let connector = system.connector("memory");
    let open = || connector.inlet(InletOptions { route: "inward".to_owned(), address: "in".to_owned(), prefetch: 2 });
    for number in 0..3 {
        system.put("in", message(number));
    }
    let mut inlet = open().await;
    let first = inlet.receive().await.unwrap();
    let second = inlet.receive().await.unwrap();
    assert_eq!((system.waiting("in"), system.unsettled("in")), (1, 2));

    system.cancel_inlets("in", "moved to another node");
    assert_eq!(inlet.receive().await.unwrap_err().to_string(), "moved to another node");
    first.accept();
    second.refuse();
    assert_eq!((system.waiting("in"), system.unsettled("in")), (1, 0), "on a living connection they still count");
    assert_eq!(system.refused("in"), [message(1)]);

    system.forbid("in", Some("403 ACCESS_REFUSED"));
    assert_eq!(open().await.receive().await.unwrap_err().to_string(), "403 ACCESS_REFUSED");
    system.forbid("in", None);
    assert_eq!(open().await.receive().await.unwrap().message, message(2));
    assert_eq!(system.drain("in"), [IncomingMessage { redelivered: true, ..message(2) }], "a dropped delivery is back");
}

#[tokio::test(start_paused = true)]
async fn a_standby_gets_a_lost_accept_again_without_a_flag() {
    let system = MemoryBroker::new();
    let connector = system.connector("memory");
    let open = || connector.inlet(InletOptions { route: "inward".to_owned(), address: "in".to_owned(), prefetch: 2 });
    system.single_active_consumer("in");
    system.put("in", message(0));
    system.put("in", message(1));
    let (mut active, mut standby) = (open().await, open().await);
    assert!(standby.marks_redeliveries());
    system.hide_redeliveries(true);
    system.lose_settlements(true);
    assert!(!standby.marks_redeliveries());

    active.receive().await.unwrap().accept();
    let (repeat, ()) = tokio::join!(biased; standby.receive(), async { active.close().await });
    assert_eq!(repeat.unwrap().message, message(0));
}

/// Without a backoff, a route that reopens its inlet immediately would spin.
#[tokio::test(start_paused = true)]
#[expect(clippy::disallowed_methods, reason = "the time is virtual")]
async fn inlets_that_keep_failing_open_later_each_time() {
    let system = MemoryBroker::new();
    let connector = system.connector("memory");
    let started = tokio::time::Instant::now();
    let mut pauses = Vec::new();
    for _ in 0..10 {
        let options = InletOptions { route: "inward".to_owned(), address: "nowhere".to_owned(), prefetch: 2 };
        let before = started.elapsed();
        connector.inlet(options).await.receive().await.unwrap_err();
        pauses.push((started.elapsed() - before).as_millis());
    }
    assert_eq!(pauses, [0, 100, 200, 400, 800, 1600, 3200, 6400, 10_000, 10_000]);
}
