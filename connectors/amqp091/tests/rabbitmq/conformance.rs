//! Runs the connector conformance tests against RabbitMQ.

use connector_api::conformance::{ArrivedMessage, SourceQueue, TestBroker};
use connector_api::{Address, Connector, conformance_tests};
use testkit::Proxy;

use crate::peer::{BrokerClient, ExclusiveBroker, connector, connector_with_short_heartbeat};

conformance_tests!(rabbit);

/// A RabbitMQ test broker behind a proxy, so that its connections can be cut without affecting other tests.
struct RabbitTestBroker {
    peer: BrokerClient,
    proxy: Proxy,
    /// Whether the check freezes the broker, which the connector must detect.
    freezes: bool,
    /// Exclusive access to a broker, for checks that block it entirely.
    own: Option<ExclusiveBroker>,
}

async fn rabbit(check: &str) -> RabbitTestBroker {
    let own = if check.contains("blocked") { Some(ExclusiveBroker::turn().await) } else { None };
    let peer = match &own {
        Some(own) => BrokerClient::at(own.broker.uri()),
        None => BrokerClient::shared().await,
    };
    let proxy = Proxy::to(peer.port()).unwrap();
    RabbitTestBroker { peer, proxy, freezes: check.contains("freezes") || check.contains("frozen"), own }
}

impl RabbitTestBroker {
    async fn watermark(&self, limit: &'static str) {
        let own = self.own.as_ref().expect("only on a broker of one's own");
        own.act(|broker| {
            broker.rabbitmqctl(&["set_vm_memory_high_watermark", "absolute", limit]).unwrap();
        })
        .await;
    }
}

impl TestBroker for RabbitTestBroker {
    fn connector(&self) -> Box<dyn Connector> {
        let uri = self.proxy.uri();
        Box::new(if self.freezes { connector_with_short_heartbeat(&uri) } else { connector(&[&uri]) })
    }

    async fn destination(&self) -> Address {
        self.peer.queue(&[]).await
    }

    async fn unroutable(&self) -> Address {
        BrokerClient::nowhere()
    }

    async fn refusing(&self) -> Address {
        self.peer.full_queue().await
    }

    async fn source(&self) -> SourceQueue {
        self.peer.source().await
    }

    async fn delete(&self, queue: &str) {
        self.peer.delete(queue).await;
    }

    async fn arrived(&self, address: &Address) -> Vec<ArrivedMessage> {
        self.peer.drain(address).await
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
        self.watermark("1MB").await;
    }

    async fn unblock(&self) {
        self.watermark("4GB").await;
    }

    fn secrets(&self) -> Vec<String> {
        vec!["guest".to_owned()]
    }
}
