//! RabbitMQ test clients that declare queues, publish and consume.

use std::time::{Duration, Instant};

use futures_util::StreamExt;
use lapin::message::Delivery;
use lapin::options::{
    BasicAckOptions, BasicCancelOptions, BasicConsumeOptions, BasicPublishOptions, ConfirmSelectOptions,
    ExchangeDeclareOptions, QueueBindOptions, QueueDeclareOptions,
};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, Channel, Confirmation, Connection, ConnectionProperties, ExchangeKind};
use testkit::Release;

use crate::harness::process::TIMEOUT;

pub struct QueueConsumer {
    _connection: Connection,
    channel: Channel,
    queue: String,
}

/// Returns a name that no other test uses.
pub fn unique(what: &str) -> String {
    use std::sync::atomic::{AtomicU32, Ordering};
    static NEXT: AtomicU32 = AtomicU32::new(0);
    format!("{what}-{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed))
}

/// Awaits `comes`, and panics on timeout.
async fn in_time<T>(what: &str, comes: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, comes).await.unwrap_or_else(|_| panic!("not in {TIMEOUT:?}: {what}"))
}

async fn connect(uri: &str) -> Connection {
    in_time("a connection to the broker", Connection::connect(uri, ConnectionProperties::default())).await.unwrap()
}

/// Declares a durable queue of the recommended type: classic on the oldest supported RabbitMQ, quorum on the newest.
pub async fn declare_durable(channel: &Channel, queue: &str, arguments: &[(&str, AMQPValue)]) {
    let mut table = FieldTable::default();
    if Release::of_this_run() == Release::Newest {
        table.insert("x-queue-type".into(), AMQPValue::LongString("quorum".into()));
    }
    for (name, value) in arguments {
        table.insert((*name).into(), value.clone());
    }
    let durable = QueueDeclareOptions { durable: true, ..Default::default() };
    channel.queue_declare(queue.into(), durable, table).await.unwrap();
}

impl QueueConsumer {
    /// Declares a durable topic exchange `name` and binds a durable queue of the same name to it.
    pub async fn declare(uri: &str, name: &str) -> Self {
        let connection = connect(uri).await;
        let channel = connection.create_channel().await.unwrap();
        let durable = ExchangeDeclareOptions { durable: true, ..Default::default() };
        channel.exchange_declare(name.into(), ExchangeKind::Topic, durable, FieldTable::default()).await.unwrap();
        declare_durable(&channel, name, &[]).await;
        let (bind, arguments) = (QueueBindOptions::default(), FieldTable::default());
        channel.queue_bind(name.into(), name.into(), "#".into(), bind, arguments).await.unwrap();
        Self { _connection: connection, channel, queue: name.to_owned() }
    }

    /// Receives all queued messages, expecting at least `at_least`. The broker's counts lag by seconds, and keep rising
    /// while a restarted broker reads its log.
    pub async fn receive_all(&self, at_least: usize) -> Vec<ReceivedDelivery> {
        let deadline = Instant::now() + TIMEOUT;
        let (mut counted, mut since) = (0, Instant::now());
        while counted < at_least || since.elapsed() < Duration::from_secs(2) {
            assert!(Instant::now() < deadline, "{counted} of {at_least} messages are there");
            tokio::time::sleep(Duration::from_millis(200)).await;
            let passive = QueueDeclareOptions { passive: true, ..Default::default() };
            let declared = self.channel.queue_declare(self.queue.as_str().into(), passive, FieldTable::default()).await;
            let now = declared.unwrap().message_count() as usize;
            if now != counted {
                (counted, since) = (now, Instant::now());
            }
        }
        self.receive(counted).await
    }

    /// Unbinds the queue from the exchange.
    pub async fn unbind(&self) {
        let queue = self.queue.as_str();
        self.channel.queue_unbind(queue.into(), queue.into(), "#".into(), FieldTable::default()).await.unwrap();
    }

    /// Receives the next `count` messages in queue order.
    pub async fn receive(&self, count: usize) -> Vec<ReceivedDelivery> {
        let mut received = Vec::new();
        self.receive_until(|messages| messages.len() >= count, &mut received).await;
        received
    }

    /// Receives messages until `enough` returns true.
    pub async fn receive_until(
        &self,
        enough: impl Fn(&[ReceivedDelivery]) -> bool,
        received: &mut Vec<ReceivedDelivery>,
    ) {
        consume(&self.channel, &self.queue, enough, received).await;
    }
}

async fn consume(
    channel: &Channel,
    queue: &str,
    enough: impl Fn(&[ReceivedDelivery]) -> bool,
    received: &mut Vec<ReceivedDelivery>,
) {
    let options = BasicConsumeOptions::default();
    let mut consumer = channel
        .basic_consume(queue.into(), unique("consumer").as_str().into(), options, FieldTable::default())
        .await
        .unwrap();
    while !enough(received) {
        let next = in_time(&format!("another message; {} came", received.len()), consumer.next()).await;
        let delivery = next.unwrap().unwrap();
        delivery.ack(BasicAckOptions::default()).await.unwrap();
        received.push(ReceivedDelivery(delivery));
    }
    channel.basic_cancel(consumer.tag(), BasicCancelOptions::default()).await.unwrap();
}

/// A client that declares queues and publishes directly to them, with confirms.
pub struct Publisher {
    _connection: Connection,
    pub channel: Channel,
}

impl Publisher {
    pub async fn connect(uri: &str) -> Self {
        let connection = connect(uri).await;
        let channel = connection.create_channel().await.unwrap();
        channel.confirm_select(ConfirmSelectOptions::default()).await.unwrap();
        Self { _connection: connection, channel }
    }

    /// Declares a durable queue with a single active consumer. Otherwise a killed bridge and its successor briefly
    /// overlap, and requeued messages arrive out of order.
    pub async fn declare_for_one_consumer(&self, queue: &str) {
        let arguments = [("x-single-active-consumer", AMQPValue::Boolean(true))];
        declare_durable(&self.channel, queue, &arguments).await;
    }

    /// Declares a durable queue that sends rejected messages to the queue `dead_letters`, if given.
    pub async fn declare(&self, queue: &str, dead_letters: Option<&str>) {
        let text = |text: &str| AMQPValue::LongString(text.into());
        let arguments = dead_letters.map(|dead_letters| {
            [("x-dead-letter-exchange", text("")), ("x-dead-letter-routing-key", text(dead_letters))]
        });
        declare_durable(&self.channel, queue, arguments.as_ref().map_or(&[], |arguments| arguments)).await;
    }

    pub async fn declare_stream(&self, queue: &str) {
        declare_durable(&self.channel, queue, &[("x-queue-type", AMQPValue::LongString("stream".into()))]).await;
    }

    /// Returns the number of ready messages, excluding unacknowledged deliveries.
    pub async fn depth(&self, queue: &str) -> u32 {
        let passive = QueueDeclareOptions { passive: true, ..Default::default() };
        self.channel.queue_declare(queue.into(), passive, FieldTable::default()).await.unwrap().message_count()
    }

    pub async fn publish(&self, queue: &str, properties: BasicProperties, body: &[u8]) {
        self.publish_all(queue, [(properties, body)]).await;
    }

    /// Waits for the confirms only at the end, so that the broker need not write each message to its disk alone.
    pub async fn publish_all(
        &self,
        queue: &str,
        messages: impl IntoIterator<Item = (BasicProperties, impl AsRef<[u8]>)>,
    ) {
        let options = BasicPublishOptions { mandatory: true, ..Default::default() };
        let mut confirms = Vec::new();
        for (properties, body) in messages {
            let published = self.channel.basic_publish("".into(), queue.into(), options, body.as_ref(), properties);
            confirms.push(published.await.unwrap());
        }
        for confirm in confirms {
            let confirmed = in_time("a confirm", confirm).await.unwrap();
            assert!(matches!(confirmed, Confirmation::Ack(None)), "nobody has {queue}");
        }
    }

    /// Consumes `count` messages from the queue.
    pub async fn take(&self, queue: &str, count: usize) -> Vec<ReceivedDelivery> {
        let mut received = Vec::new();
        consume(&self.channel, queue, |messages| messages.len() >= count, &mut received).await;
        received
    }
}

pub struct ReceivedDelivery(pub Delivery);

impl ReceivedDelivery {
    pub fn id(&self) -> String {
        self.0.properties.message_id().as_ref().expect("a message id").to_string()
    }

    /// Returns the ordinal of the MSMQ message ID.
    pub fn ordinal(&self) -> u32 {
        self.id().rsplit_once('\\').unwrap().1.parse().unwrap()
    }

    pub fn body(&self) -> &[u8] {
        &self.0.data
    }

    pub fn header(&self, name: &str) -> Option<&AMQPValue> {
        self.0.properties.headers().as_ref()?.inner().get(name)
    }

    pub fn text(&self, name: &str) -> Option<String> {
        match self.header(name)? {
            AMQPValue::LongString(text) => Some(String::from_utf8(text.as_bytes().to_vec()).unwrap()),
            other => panic!("{name} is {other:?}"),
        }
    }

    pub fn number(&self, name: &str) -> Option<i64> {
        match self.header(name)? {
            AMQPValue::LongLongInt(value) => Some(*value),
            AMQPValue::LongInt(value) => Some(i64::from(*value)),
            AMQPValue::LongUInt(value) => Some(i64::from(*value)),
            other => panic!("{name} is {other:?}"),
        }
    }

    pub fn flag(&self, name: &str) -> Option<bool> {
        match self.header(name)? {
            AMQPValue::Boolean(value) => Some(*value),
            other => panic!("{name} is {other:?}"),
        }
    }

    pub fn redelivered(&self) -> bool {
        self.flag("msmq-redelivered").unwrap_or(false)
    }
}

/// Asserts the effect of `to.headers`, `to.type` and `to.priority` on a message with the default priority.
pub fn assert_fixed_properties(received: &ReceivedDelivery, priority: Option<u8>) {
    let properties = &received.0.properties;
    assert_eq!(
        (properties.kind().as_ref().map(lapin::types::ShortString::as_str), *properties.priority()),
        (Some("Order"), priority)
    );
    assert_eq!(
        (received.text("__TypeId__").as_deref(), received.number("msmq-priority")),
        (Some("shop.Order"), Some(3))
    );
    assert!(received.header("msmq-message-type").is_none() && received.header("msmq-no-priority").is_none());
}
