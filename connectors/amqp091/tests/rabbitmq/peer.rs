//! Test brokers, and direct access to them without the connector.

use std::collections::BTreeMap;
use std::process;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use connector_amqp091::Amqp091Connector;
use connector_api::conformance::{ArrivedMessage, ArrivedValue, SourceQueue};
use connector_api::{
    Address, BrokerConfig, BrokerUri, Connector, DeliveryError, Message, Outlet, OutletOptions, Settlement, Status,
};
use futures_util::StreamExt;
use futures_util::future::join_all;
use lapin::message::BasicGetMessage;
use lapin::options::{
    BasicGetOptions, ExchangeDeclareOptions, QueueBindOptions, QueueDeclareOptions, QueueDeleteOptions,
};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, Channel, Connection, ConnectionProperties, ExchangeKind};
use testkit::{BrokerOptions, PrivateBroker, Release, SharedBroker, Tls};
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::timeout;

/// The timeout for expected events, long enough for a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);

/// A frozen broker is detected after two to two and a half heartbeats. A broker that is merely busy for that long also
/// counts as frozen.
pub(crate) const SHORT_HEARTBEAT: Duration = Duration::from_secs(4);

/// Test queues expire, in case the broker outlives this run.
const QUEUE_LIFETIME_MS: i32 = 600_000;

/// Exclusive access to a broker that a test may crash, freeze or block. It also accepts TLS with client certificates.
pub(crate) struct ExclusiveBroker {
    pub(crate) broker: &'static PrivateBroker,
    _turn: MutexGuard<'static, ()>,
}

impl ExclusiveBroker {
    pub(crate) async fn turn() -> Self {
        static BROKER: OnceLock<PrivateBroker> = OnceLock::new();
        static TURN: Mutex<()> = Mutex::const_new(());
        let turn = TURN.lock().await;
        let broker = tokio::task::spawn_blocking(|| {
            let options = BrokerOptions { tls: Tls::Mutual, ..BrokerOptions::default() };
            let broker = BROKER.get_or_init(|| PrivateBroker::new(options).unwrap());
            // Undo any kill or freeze by the previous test.
            broker.start().unwrap();
            broker.resume().unwrap();
            broker
        });
        Self { broker: broker.await.unwrap(), _turn: turn }
    }

    /// Runs a blocking action on the broker without stalling the test's runtime.
    pub(crate) async fn act(&self, action: impl FnOnce(&PrivateBroker) + Send + 'static) {
        let broker = self.broker;
        tokio::task::spawn_blocking(move || action(broker)).await.unwrap();
    }

    /// Waits until a user has reached the limit for `"channel"` or `"connection"`. RabbitMQ counts them only after
    /// opening them, and permits more meanwhile.
    pub(crate) async fn wait_for_limit(&self, kind: &str, user: &str) {
        let code = format!("rabbit_auth_backend_internal:is_over_{kind}_limit(<<\"{user}\">>).");
        self.act(move |broker| {
            let deadline = std::time::Instant::now() + TIMEOUT;
            while !broker.rabbitmqctl(&["eval", &code]).unwrap().contains("true") {
                assert!(std::time::Instant::now() < deadline, "{code}");
            }
        })
        .await;
    }
}

/// A direct connection to a broker, for declaring and reading.
#[derive(Clone, Debug)]
pub(crate) struct BrokerClient {
    uri: String,
}

impl BrokerClient {
    pub(crate) fn at(uri: impl Into<String>) -> Self {
        Self { uri: uri.into() }
    }

    pub(crate) async fn shared() -> Self {
        Self::at(tokio::task::spawn_blocking(|| SharedBroker::uri().unwrap()).await.unwrap())
    }

    pub(crate) fn uri(&self) -> &str {
        &self.uri
    }

    /// Returns the broker's loopback port.
    pub(crate) fn port(&self) -> u16 {
        self.uri.parse::<BrokerUri>().unwrap().port()
    }

    pub(crate) async fn channel(&self) -> (Connection, Channel) {
        let connecting = Connection::connect(&self.uri, ConnectionProperties::default());
        let connection = timeout(TIMEOUT, connecting).await.expect("the broker answers").unwrap();
        let channel = connection.create_channel().await.unwrap();
        (connection, channel)
    }

    /// Returns an unroutable address.
    pub(crate) fn nowhere() -> Address {
        Address { exchange: String::new(), routing_key: fresh_name() }
    }

    /// Declares a new durable queue and returns its address on the default exchange.
    pub(crate) async fn queue(&self, arguments: &[(&str, AMQPValue)]) -> Address {
        let mut table = FieldTable::default();
        table.insert("x-expires".into(), AMQPValue::LongInt(QUEUE_LIFETIME_MS));
        // Test the oldest release with its default classic queues, and the newest with the recommended quorum queues.
        if Release::of_this_run() == Release::Newest {
            table.insert("x-queue-type".into(), AMQPValue::LongString("quorum".into()));
        }
        for (name, value) in arguments {
            table.insert((*name).into(), value.clone());
        }
        let name = fresh_name();
        let options = QueueDeclareOptions { durable: true, ..QueueDeclareOptions::default() };
        let (_connection, channel) = self.channel().await;
        channel.queue_declare(name.as_str().into(), options, table).await.unwrap();
        Address { exchange: String::new(), routing_key: name }
    }

    /// Declares a new queue and its dead-letter queue.
    pub(crate) async fn source(&self) -> SourceQueue {
        let dead_letters = self.queue(&[]).await;
        let key = AMQPValue::LongString(dead_letters.routing_key.as_str().into());
        let exchange = AMQPValue::LongString("".into());
        let arguments = [("x-dead-letter-exchange", exchange), ("x-dead-letter-routing-key", key)];
        let entrance = self.queue(&arguments).await;
        SourceQueue { queue: entrance.routing_key.clone(), entrance, dead_letters }
    }

    pub(crate) async fn delete(&self, queue: &str) {
        let (_connection, channel) = self.channel().await;
        channel.queue_delete(queue.into(), QueueDeleteOptions::default()).await.unwrap();
    }

    /// Declares a durable exchange bound to `queue` with the routing key `key`. It is deleted with the queue.
    pub(crate) async fn exchange(&self, name: &str, queue: &Address) {
        let options = ExchangeDeclareOptions { durable: true, auto_delete: true, ..ExchangeDeclareOptions::default() };
        let (none, bind, to) = (FieldTable::default(), QueueBindOptions::default(), queue.routing_key.as_str());
        let (_connection, channel) = self.channel().await;
        channel.exchange_declare(name.into(), ExchangeKind::Topic, options, none.clone()).await.unwrap();
        channel.queue_bind(to.into(), name.into(), "key".into(), bind, none).await.unwrap();
    }

    /// Declares a full queue that nacks every publish. It is classic because a quorum queue accepts a few messages
    /// first.
    pub(crate) async fn full_queue(&self) -> Address {
        let [overflow, classic] = ["reject-publish", "classic"].map(|word| AMQPValue::LongString(word.into()));
        let none = AMQPValue::LongInt(0);
        self.queue(&[("x-queue-type", classic), ("x-max-length", none), ("x-overflow", overflow)]).await
    }

    /// Removes and returns all messages of the queue.
    pub(crate) async fn drain(&self, address: &Address) -> Vec<ArrivedMessage> {
        let (_connection, channel) = self.channel().await;
        let mut arrived = Vec::new();
        let take = BasicGetOptions { no_ack: true };
        while let Some(message) = channel.basic_get(address.routing_key.as_str().into(), take).await.unwrap() {
            arrived.push(read(message));
        }
        arrived
    }
}

pub(crate) fn fresh_name() -> String {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_micros();
    format!("test-{now}-{}-{}", process::id(), NEXT.fetch_add(1, Ordering::Relaxed))
}

/// Returns a connector with timeouts long enough for a busy broker.
pub(crate) fn connector(uris: &[&str]) -> Amqp091Connector {
    make(config(uris))
}

/// Returns a connector with short heartbeats.
pub(crate) fn connector_with_short_heartbeat(uri: &str) -> Amqp091Connector {
    make(BrokerConfig { heartbeat: SHORT_HEARTBEAT, ..config(&[uri]) })
}

/// Returns a connector with the given confirm timeout.
pub(crate) fn connector_with_confirm_timeout(confirm_timeout: Duration, uri: &str) -> Amqp091Connector {
    make(BrokerConfig { confirm_timeout, ..config(&[uri]) })
}

pub(crate) fn make(config: BrokerConfig) -> Amqp091Connector {
    Amqp091Connector::new("rabbit", config).unwrap()
}

pub(crate) fn config(uris: &[&str]) -> BrokerConfig {
    let patient = |uri: &&str| {
        let separator = if uri.contains('?') { '&' } else { '?' };
        format!("{uri}{separator}connection_timeout={}", TIMEOUT.as_millis()).parse().unwrap()
    };
    let uris = uris.iter().map(patient).collect();
    BrokerConfig { heartbeat: TIMEOUT, confirm_timeout: TIMEOUT, ..BrokerConfig::new(uris) }
}

pub(crate) fn options(route: &str) -> OutletOptions {
    OutletOptions { route: route.to_owned(), max_in_flight: 4096 }
}

pub(crate) async fn open(connector: &dyn Connector, route: &str) -> Box<dyn Outlet> {
    timeout(TIMEOUT, connector.outlet(options(route))).await.expect("an outlet opens")
}

pub(crate) async fn settle(settlements: Vec<Settlement>) -> Vec<Result<(), DeliveryError>> {
    timeout(TIMEOUT, join_all(settlements)).await.expect("all settlements resolve")
}

/// Delivers as the bridge does. The conformance tests cover [`Outlet::deliver`].
pub(crate) async fn deliver(outlet: &mut dyn Outlet, burst: Vec<Message>) -> Vec<Result<(), DeliveryError>> {
    timeout(TIMEOUT, outlet.deliver_burst(burst).await.concat()).await.expect("the burst is settled")
}

pub(crate) async fn deliver_one(outlet: &mut dyn Outlet, message: Message) -> Result<(), DeliveryError> {
    deliver(outlet, vec![message]).await.remove(0)
}

pub(crate) async fn await_status(connector: &dyn Connector, wanted: impl Fn(&Status) -> bool) -> Status {
    let mut status = connector.status();
    let found = timeout(TIMEOUT, status.wait_for(wanted)).await.ok();
    found.unwrap_or_else(|| panic!("the status stays {:?}", *connector.status().borrow())).unwrap().clone()
}

fn read(message: BasicGetMessage) -> ArrivedMessage {
    let BasicGetMessage { delivery, .. } = message;
    let properties: &BasicProperties = &delivery.properties;
    let text = |value: &Option<lapin::types::ShortString>| value.as_ref().map(ToString::to_string);
    ArrivedMessage {
        message_id: text(properties.message_id()),
        correlation_id: text(properties.correlation_id()),
        reply_to: text(properties.reply_to()),
        timestamp: *properties.timestamp(),
        priority: *properties.priority(),
        durable: *properties.delivery_mode() == Some(2),
        expiration: text(properties.expiration()).map(|time| time.parse().unwrap()),
        content_type: text(properties.content_type()),
        headers: properties.headers().as_ref().map_or_default(table),
        body: Bytes::from(delivery.data),
    }
}

fn table(headers: &FieldTable) -> BTreeMap<String, ArrivedValue> {
    headers.into_iter().map(|(name, one)| (name.to_string(), value(one))).collect()
}

fn value(value: &AMQPValue) -> ArrivedValue {
    match value {
        AMQPValue::Boolean(value) => ArrivedValue::Bool(*value),
        AMQPValue::LongLongInt(value) => ArrivedValue::Int(*value),
        AMQPValue::LongString(value) => ArrivedValue::Text(value.to_string()),
        AMQPValue::ByteArray(value) => ArrivedValue::Bytes(Bytes::copy_from_slice(value.as_slice())),
        AMQPValue::FieldTable(value) => ArrivedValue::Table(table(value)),
        AMQPValue::Void => ArrivedValue::Null,
        AMQPValue::Double(value) => ArrivedValue::Float(*value),
        AMQPValue::DecimalValue(value) => ArrivedValue::Decimal { scale: value.scale, unscaled: value.value },
        AMQPValue::Timestamp(seconds) => ArrivedValue::Timestamp(*seconds),
        AMQPValue::FieldArray(values) => ArrivedValue::List(values.as_slice().iter().map(self::value).collect()),
        other => panic!("{other:?} was not sent"),
    }
}
