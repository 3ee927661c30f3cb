//! Adapts either broker to the connector conformance tests.

use std::time::Duration;

use connector_amqp10::Settings;
use connector_api::conformance::{ArrivedMessage, SourceQueue, TestBroker, numbered};
use connector_api::{Address, BrokerConfig, Connector, Message};
use testkit::Proxy;

use crate::client::{at, config, connector, deliver, fresh_name, inlet, make_with, receive};

pub(crate) trait Broker: Send + Sync {
    fn uri(&self) -> String;
    fn declare(&self, name: &str, is_full: bool) -> impl Future<Output = ()> + Send;
    /// Declares a source queue and returns the address of its dead-letter queue.
    fn declare_source(&self, name: &str) -> impl Future<Output = String> + Send;
    fn delete(&self, name: &str) -> impl Future<Output = ()> + Send;
    fn set_blocked(&self, is_blocked: bool);

    fn unroutable(&self) -> String {
        fresh_name()
    }

    fn marks_redeliveries(&self) -> bool {
        true
    }

    fn largest_body(&self) -> usize {
        700_000
    }

    fn configure(&self, _: &mut Settings) {}
}

pub(crate) struct ProxiedBroker<B> {
    broker: B,
    proxy: Proxy,
    freezes: bool,
}

impl<B: Broker> ProxiedBroker<B> {
    pub(crate) fn new(broker: B, check: &str) -> Self {
        let proxy = Proxy::to(config(&broker.uri()).uris[0].port()).unwrap();
        Self { broker, proxy, freezes: check.contains("freezes") }
    }

    async fn queue(&self, is_full: bool) -> Address {
        let name = fresh_name();
        self.broker.declare(&name, is_full).await;
        at(name)
    }
}

impl<B: Broker> TestBroker for ProxiedBroker<B> {
    fn connector(&self) -> Box<dyn Connector> {
        let (heartbeat, connect) = if self.freezes { (2, 5_000) } else { (60, 60_000) };
        let config = config(&format!("{}?connection_timeout={connect}", self.proxy.uri()));
        Box::new(make_with(BrokerConfig { heartbeat: Duration::from_secs(heartbeat), ..config }, |settings| {
            self.broker.configure(settings);
        }))
    }

    async fn destination(&self) -> Address {
        self.queue(false).await
    }

    async fn unroutable(&self) -> Address {
        at(self.broker.unroutable())
    }

    async fn refusing(&self) -> Address {
        self.queue(true).await
    }

    async fn source(&self) -> SourceQueue {
        let queue = fresh_name();
        SourceQueue { dead_letters: at(self.broker.declare_source(&queue).await), entrance: at(&queue), queue }
    }

    async fn delete(&self, queue: &str) {
        self.broker.delete(queue).await;
    }

    /// Reads with the connector up to a marker message. The end-to-end tests check the message format with other
    /// clients.
    async fn arrived(&self, address: &Address) -> Vec<ArrivedMessage> {
        let (reader, mark) = (connector(&self.broker.uri()), fresh_name());
        assert_eq!(
            deliver(&reader, vec![Message { message_id: mark.clone(), ..numbered(address, 0) }]).await,
            [Ok(())]
        );
        let (mut inlet, mut arrived) = (inlet(&reader, &address.routing_key).await, Vec::<ArrivedMessage>::new());
        while arrived.pop_if(|last| last.message_id.as_ref() == Some(&mark)).is_none() {
            let delivery = receive(&mut *inlet).await;
            arrived.push(ArrivedMessage::from(&delivery.message));
            delivery.accept();
        }
        inlet.close().await;
        arrived
    }

    async fn disconnect(&self) {
        self.proxy.cut();
    }

    async fn freeze(&self) {
        self.proxy.stall();
    }

    async fn reconnect(&self) {
        self.proxy.heal().unwrap();
    }

    async fn block(&self) {
        self.broker.set_blocked(true);
    }

    async fn unblock(&self) {
        self.broker.set_blocked(false);
    }

    fn secrets(&self) -> Vec<String> {
        vec!["guest".to_owned(), crate::on_proton::TOKEN.to_owned()]
    }

    fn marks_redeliveries(&self) -> bool {
        self.broker.marks_redeliveries()
    }

    fn largest_body(&self) -> usize {
        self.broker.largest_body()
    }
}
