//! Queues of the broker, and its shovel between two of them.

use std::time::{Duration, Instant};

use lapin::options::{ConfirmSelectOptions, ExchangeDeclareOptions, QueueDeclareOptions, QueuePurgeOptions};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{Channel, ExchangeKind};
use testkit::PrivateBroker;

use super::{TIMEOUT, link};

/// The exchange for refused messages, which `"confirmed"` needs.
pub(super) const REFUSED: &str = "refused";

/// A channel with confirms on a connection of its own.
pub(super) async fn channel(broker: &PrivateBroker) -> Channel {
    let connection = link::connect(broker).await;
    let channel = connection.create_channel().await.unwrap();
    channel.confirm_select(ConfirmSelectOptions::default()).await.unwrap();
    channel
}

pub(super) struct Queue<'a> {
    pub(super) broker: &'a PrivateBroker,
    pub(super) channel: Channel,
    pub(super) name: String,
    kind: &'a str,
}

impl<'a> Queue<'a> {
    pub(super) async fn declare(broker: &'a PrivateBroker, name: String, kind: &'a str) -> Self {
        let channel = channel(broker).await;
        let mut arguments = FieldTable::default();
        let options = ExchangeDeclareOptions::default();
        channel.exchange_declare(REFUSED.into(), ExchangeKind::Fanout, options, arguments.clone()).await.unwrap();
        arguments.insert("x-queue-type".into(), AMQPValue::LongString(kind.into()));
        let durable = QueueDeclareOptions { durable: true, ..Default::default() };
        channel.queue_declare(name.as_str().into(), durable, arguments).await.unwrap();
        Self { broker, channel, name, kind }
    }

    /// A second queue of this type.
    pub(super) async fn other(&self) -> Self {
        Self::declare(self.broker, format!("{}-other", self.name), self.kind).await
    }

    /// Returns the broker's URI for a bridge.
    pub(super) fn uri(&self) -> String {
        link::uri(self.broker)
    }

    pub(super) async fn depth(&self) -> usize {
        depth(&self.channel, &self.name).await
    }

    /// Waits until the queue has exactly this many messages.
    pub(super) async fn wait_for(&self, messages: usize) {
        assert_eq!(self.reaches(messages).await, messages);
    }

    /// Waits until the queue has at least this many messages, and returns their number. Polls more often near the end.
    pub(super) fn reaches(&self, messages: usize) -> impl Future<Output = usize> + Send + use<> {
        let (channel, name) = (self.channel.clone(), self.name.clone());
        async move {
            let began = Instant::now();
            loop {
                let depth = depth(&channel, &name).await;
                if depth >= messages {
                    return depth;
                }
                assert!(began.elapsed() < TIMEOUT, "{name} has {depth} of {messages} messages");
                let left = began.elapsed().mul_f64((messages - depth) as f64 / depth.max(1) as f64);
                tokio::time::sleep((left / 3).clamp(Duration::from_millis(3), Duration::from_millis(100))).await;
            }
        }
    }

    pub(super) async fn purge(&self) {
        self.channel.queue_purge(self.name.as_str().into(), QueuePurgeOptions::default()).await.unwrap();
    }

    pub(super) fn start_shovel(&self, to: &Self) {
        let uri = self.broker.uri();
        let definition = serde_json::json!({
            "src-protocol": "amqp091", "src-uri": uri, "src-queue": self.name, "src-prefetch-count": 1000,
            "dest-protocol": "amqp091", "dest-uri": uri, "dest-queue": to.name, "ack-mode": "on-confirm",
        });
        self.broker.rabbitmqctl(&["set_parameter", "shovel", &self.name, &definition.to_string()]).unwrap();
    }

    pub(super) fn stop_shovel(&self) {
        self.broker.rabbitmqctl(&["clear_parameter", "shovel", &self.name]).unwrap();
    }
}

async fn depth(channel: &Channel, name: &str) -> usize {
    let passive = QueueDeclareOptions { passive: true, ..Default::default() };
    channel.queue_declare(name.into(), passive, FieldTable::default()).await.unwrap().message_count() as usize
}
