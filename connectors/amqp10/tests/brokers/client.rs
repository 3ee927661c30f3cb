//! Helpers for using the connector in tests.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime};

use connector_amqp10::{Amqp10Connector, Settings};
use connector_api::{
    Address, BrokerConfig, Connector, Delivery, DeliveryError, Inlet, InletOptions, Message, OutletOptions,
};
use futures_util::future::join_all;
use tokio::time::timeout;

pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) fn now() -> i64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64
}

pub(crate) fn config(uri: &str) -> BrokerConfig {
    BrokerConfig::new(vec![uri.parse().unwrap()])
}

pub(crate) fn make(broker: BrokerConfig) -> Amqp10Connector {
    make_with(broker, |_| ())
}

pub(crate) fn make_with(broker: BrokerConfig, configure: impl FnOnce(&mut Settings)) -> Amqp10Connector {
    let mut settings = Settings::new("bus", broker, now);
    configure(&mut settings);
    Amqp10Connector::new(settings).unwrap()
}

pub(crate) fn connector(uri: &str) -> Amqp10Connector {
    make(config(uri))
}

pub(crate) fn at(node: impl Into<String>) -> Address {
    Address { exchange: String::new(), routing_key: node.into() }
}

pub(crate) fn fresh_name() -> String {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    format!("test-{}-{}-{}", now(), std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed))
}

pub(crate) fn options() -> OutletOptions {
    OutletOptions { route: fresh_name(), max_in_flight: 4096 }
}

pub(crate) async fn deliver(connector: &dyn Connector, burst: Vec<Message>) -> Vec<Result<(), DeliveryError>> {
    let delivering = async { join_all(connector.outlet(options()).await.deliver(burst).await).await };
    timeout(TIMEOUT, delivering).await.expect("all settlements resolve")
}

pub(crate) async fn inlet(connector: &dyn Connector, address: &str) -> Box<dyn Inlet> {
    let options = InletOptions { route: fresh_name(), address: address.to_owned(), prefetch: 500 };
    timeout(TIMEOUT, connector.inlet(options)).await.expect("an inlet opens")
}

pub(crate) async fn receive(inlet: &mut dyn Inlet) -> Delivery {
    timeout(TIMEOUT, inlet.receive()).await.expect("a delivery comes").unwrap()
}

#[track_caller]
pub(crate) fn assert_says(outcome: &impl std::fmt::Debug, words: &[&str]) {
    let said = format!("{outcome:?}");
    assert!(words.iter().all(|word| said.contains(word)), "{said} lacks one of {words:?}");
}
