//! RabbitMQ 4 with quorum queues.

use std::sync::LazyLock;

use connector_api::conformance::{ArrivedMessage, numbered, numbers, reasons};
use connector_api::{
    BrokerConfig, BrokerEntity, BrokerUri, ClientCertificate, Connector, Message, Status, TlsFiles, conformance_tests,
};
use lapin::options::{QueueBindOptions, QueueDeclareOptions, QueueDeleteOptions};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{Channel, Connection, ConnectionProperties};
use test_support::inlet_load::{HEARTBEAT, check_byte_limit, check_handover};
use testkit::{BrokerOptions, PrivateBroker, Proxy, Release, SharedBroker, Tls};
use tokio::sync::{Mutex, MutexGuard};

use crate::client::{TIMEOUT, assert_says, at, config, connector, deliver, fresh_name, inlet, make, receive};
use crate::proxied_broker::{Broker, ProxiedBroker};

conformance_tests!(rig);

async fn rig(check: &str) -> ProxiedBroker<RabbitBroker> {
    ProxiedBroker::new(
        if check.contains("blocked") { RabbitBroker::own().await } else { RabbitBroker::shared().await },
        check,
    )
}

/// A broker for tests that disrupt it, used by one at a time.
static OWN: LazyLock<PrivateBroker> = LazyLock::new(|| {
    let options = BrokerOptions { tls: Tls::Mutual, release: Some(Release::Newest), ..BrokerOptions::default() };
    let broker = PrivateBroker::new(options).unwrap();
    broker.start().unwrap();
    broker
});

struct RabbitBroker {
    uri: String,
    channel: Channel,
    _connection: Connection,
    _turn: Option<MutexGuard<'static, ()>>,
}

impl RabbitBroker {
    async fn shared() -> Self {
        Self::at(SharedBroker::newest_uri().unwrap(), None).await
    }

    async fn own() -> Self {
        static TURN: Mutex<()> = Mutex::const_new(());
        Self::at(OWN.uri(), Some(TURN.lock().await)).await
    }

    async fn at(uri: String, turn: Option<MutexGuard<'static, ()>>) -> Self {
        let connection = Connection::connect(&uri, ConnectionProperties::default()).await.unwrap();
        Self { uri, channel: connection.create_channel().await.unwrap(), _connection: connection, _turn: turn }
    }

    async fn queue(&self, name: &str, kind: &str, arguments: &[(&str, &str)]) {
        let mut table = FieldTable::default();
        for &(key, text) in arguments.iter().chain(&[("x-queue-type", kind)]) {
            let typed = text.parse().map(AMQPValue::LongInt).or_else(|_| text.parse().map(AMQPValue::Boolean));
            table.insert(key.into(), typed.unwrap_or_else(|_| AMQPValue::LongString(text.into())));
        }
        let durable = QueueDeclareOptions { durable: true, ..QueueDeclareOptions::default() };
        self.channel.queue_declare(name.into(), durable, table).await.unwrap();
    }

    /// Declares a queue that is bound to `amq.topic` for the routing keys `NAME.…`.
    async fn bound_queue(&self) -> String {
        let (name, options) = (fresh_name(), QueueBindOptions::default());
        self.declare(&name, false).await;
        let (queue, key) = (name.as_str().into(), format!("{name}.#").as_str().into());
        self.channel.queue_bind(queue, "amq.topic".into(), key, options, FieldTable::default()).await.unwrap();
        name
    }
}

impl Broker for RabbitBroker {
    fn uri(&self) -> String {
        self.uri.clone()
    }

    async fn declare(&self, name: &str, is_full: bool) {
        if is_full {
            self.queue(name, "classic", &[("x-max-length", "0"), ("x-overflow", "reject-publish")]).await;
        } else {
            self.queue(name, "quorum", &[]).await;
        }
    }

    async fn declare_source(&self, name: &str) -> String {
        let dead = fresh_name();
        self.queue(&dead, "classic", &[]).await;
        self.queue(name, "quorum", &[("x-dead-letter-exchange", ""), ("x-dead-letter-routing-key", &dead)]).await;
        dead
    }

    async fn delete(&self, name: &str) {
        self.channel.queue_delete(name.into(), QueueDeleteOptions::default()).await.unwrap();
    }

    fn set_blocked(&self, is_blocked: bool) {
        OWN.rabbitmqctl(&["set_vm_memory_high_watermark", "absolute", if is_blocked { "1MB" } else { "4GB" }]).unwrap();
    }
}

#[tokio::test]
async fn more_routing_keys_than_a_session_has_links_arrive_in_order() {
    let rabbit = RabbitBroker::shared().await;
    let (connector, queue) = (connector(&rabbit.uri), rabbit.bound_queue().await);
    let burst = (0..300).map(|number| numbered(&at(format!("/exchanges/amq.topic/{queue}.ü {number}")), number));
    assert_eq!(deliver(&connector, burst.collect()).await, vec![Ok(()); 300]);
    let mut inlet = inlet(&connector, &queue).await;
    for number in 0..300 {
        let delivery = receive(&mut *inlet).await;
        assert_eq!(delivery.message.address.routing_key, format!("{queue}.ü {number}"));
        delivery.accept();
    }
}

#[tokio::test]
async fn deliveries_dropped_after_closing_keep_their_position() {
    let rabbit = RabbitBroker::shared().await;
    let (connector, queue) = (connector(&rabbit.uri), rabbit.bound_queue().await);
    deliver(&connector, (0..50).map(|number| numbered(&at(&queue), number)).collect()).await;
    let mut first = inlet(&connector, &queue).await;
    let open_one = receive(&mut *first).await;
    first.close().await;
    drop(open_one);
    let mut second = inlet(&connector, &queue).await;
    for number in 0..50 {
        let delivery = receive(&mut *second).await;
        assert_eq!(numbers(&[ArrivedMessage::from(&delivery.message)]), [number]);
        delivery.accept();
    }
}

#[tokio::test]
async fn missing_exchanges_and_virtual_hosts_and_streams_are_named() {
    let (rabbit, stream) = (RabbitBroker::shared().await, fresh_name());
    assert_says(&connector(&rabbit.uri.replace("%2f", "elsewhere")).probe(TIMEOUT).await, &["Err", "elsewhere"]);
    let connector = connector(&rabbit.uri);
    assert_says(
        &deliver(&connector, vec![numbered(&at("/exchanges/none/key"), 0)]).await,
        &["Retry", "no exchange 'none'"],
    );
    let exchanges = ["amq.topic", "none"].map(|name| BrokerEntity::Exchange(name.to_owned()));
    assert_says(&connector.missing(&exchanges, TIMEOUT).await.unwrap()[0], &["no exchange 'none'"]);
    rabbit.queue(&stream, "stream", &[]).await;
    let unfit =
        reasons(&connector.unfit(&[rabbit.bound_queue().await, fresh_name(), stream.clone()], TIMEOUT).await.unwrap());
    assert_says(&unfit, &["is a stream"]);
    assert_eq!(unfit, [inlet(&connector, &stream).await.receive().await.unwrap_err().to_string()]);
}

#[tokio::test]
async fn a_forbidden_routing_key_costs_one_message() {
    let rabbit = RabbitBroker::own().await;
    let (connector, queue) = (connector(&rabbit.uri), rabbit.bound_queue().await);
    OWN.rabbitmqctl(&["set_topic_permissions", "guest", "amq.topic", "good$", ".*"]).unwrap();
    let [bad, good] = ["bad", "good"].map(|key| numbered(&at(format!("/exchanges/amq.topic/{queue}.{key}")), 0));
    let outcomes = deliver(&connector, vec![bad, good.clone()]).await;
    assert_says(&outcomes[0], &["Refused", "access to topic"]);
    assert_says(&outcomes[1], &["Retry"]);
    assert!(!format!("{outcomes:?}").contains("guest"), "{outcomes:?}");
    assert_eq!(deliver(&connector, vec![good]).await, [Ok(())]);
}

#[tokio::test]
async fn a_certificate_logs_in_and_the_broker_is_verified() {
    let certificates = OWN.certificates().unwrap();
    let client =
        Some(ClientCertificate { cert_file: certificates.client_file(), key_file: certificates.client_key_file() });
    let tls = TlsFiles { ca_file: Some(certificates.authority_file()), client };
    let uri = format!("amqps://localhost:{}", OWN.tls_port());
    let probe = async |tls| make(BrokerConfig { tls, ..config(&uri) }).probe(TIMEOUT).await;
    assert_eq!(probe(tls.clone()).await, Ok(()));
    assert_says(&probe(TlsFiles { ca_file: None, ..tls.clone() }).await, &["TLS failed", "tls.ca_file"]);
    assert_says(&probe(TlsFiles { client: None, ..tls }).await, &["tls.cert_file"]);
}

#[tokio::test]
async fn a_message_from_a_delay_queue_is_not_marked_as_redelivered() {
    let (rabbit, delay) = (RabbitBroker::shared().await, fresh_name());
    let (connector, queue) = (connector(&rabbit.uri), rabbit.declare_source(&delay).await);
    deliver(&connector, vec![Message { expiration: Some(1), ..numbered(&at(delay), 0) }]).await;
    for _ in 0..2 {
        let mut inlet = inlet(&connector, &queue).await;
        assert!(!receive(&mut *inlet).await.message.redelivered);
        assert!(!inlet.marks_redeliveries(), "its redelivery looks the same");
        inlet.close().await;
    }
}

#[tokio::test]
async fn closing_keeps_settlements_and_order() {
    let rabbit = RabbitBroker::shared().await;
    for (kind, limit) in [("quorum", Some("20")), ("quorum", Some("-1")), ("classic", None)] {
        for single in ["true", "false"] {
            let (queue, mut arguments) = (fresh_name(), vec![("x-single-active-consumer", single)]);
            arguments.extend(limit.map(|limit| ("x-delivery-limit", limit)));
            println!("{kind}, {arguments:?}");
            rabbit.queue(&queue, kind, &arguments).await;
            check_handover(|| connector(&rabbit.uri), &queue, single == "true").await;
        }
    }
}

#[tokio::test]
async fn buffered_bytes_are_limited() {
    let rabbit = RabbitBroker::shared().await;
    let (queue, proxy) = (rabbit.bound_queue().await, Proxy::to(config(&rabbit.uri).uris[0].port()).unwrap());
    let reader = make(BrokerConfig { heartbeat: HEARTBEAT, ..config(&proxy.uri()) });
    check_byte_limit(&connector(&rabbit.uri), &reader, &proxy, &queue).await;
    rabbit.delete(&queue).await;
}

#[tokio::test]
async fn a_long_token_is_named_with_its_length() {
    let broker: BrokerUri = SharedBroker::newest_uri().unwrap().parse().unwrap();
    let connector = connector(&format!("amqp://guest:eyJ9.e30.{}@{}", "x".repeat(8991), broker.endpoint()));
    let mut status = connector.status();
    let failed = status.wait_for(|it| matches!(it, Status::Connecting { fault: Some(_), .. }));
    let found = tokio::time::timeout(TIMEOUT, failed).await.unwrap().unwrap().clone();
    assert_says(&found, &["has 9000 bytes", "limit of 8192 bytes"]);
}
