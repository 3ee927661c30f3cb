//! The RabbitMQ queue that collects the messages of a run. It is read once, after the last fault.

use lapin::options::{ExchangeDeclareOptions, QueueBindOptions, QueueDeclareOptions};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, ExchangeKind};
use testkit::{PrivateBroker, Release};

use super::reader::{Delivery, RawAmqpConsumer};
use crate::harness::broker::{Publisher, unique};
use crate::harness::sender::runtime;

/// Body of the end marker message, which is needed because the broker's counts lag.
const END: &[u8] = b"end";

pub(super) struct SinkQueue {
    /// Name of both the queue and its exchange.
    pub(super) name: String,
    uri: String,
    port: u16,
}

impl SinkQueue {
    pub(super) fn declare(node: &PrivateBroker, release: Release) -> Self {
        let (name, uri) = (unique("chaos"), node.uri());
        runtime().block_on(async {
            let client = Publisher::connect(&uri).await;
            let (channel, name, none) = (&client.channel, name.as_str(), FieldTable::default);
            let durable = ExchangeDeclareOptions { durable: true, ..Default::default() };
            channel.exchange_declare(name.into(), ExchangeKind::Fanout, durable, none()).await.unwrap();
            let kind = if release == Release::Newest { "quorum" } else { "classic" };
            let mut arguments = none();
            arguments.insert("x-queue-type".into(), AMQPValue::LongString(kind.into()));
            let durable = QueueDeclareOptions { durable: true, ..Default::default() };
            channel.queue_declare(name.into(), durable, arguments).await.unwrap();
            channel.queue_bind(name.into(), name.into(), "".into(), QueueBindOptions::default(), none()).await.unwrap();
        });
        Self { name, uri, port: node.port() }
    }

    /// Consumes all messages in queue order.
    pub(super) fn drain(&self) -> impl Iterator<Item = Delivery> {
        runtime().block_on(async {
            Publisher::connect(&self.uri).await.publish(&self.name, BasicProperties::default(), END).await;
        });
        let mut reader = RawAmqpConsumer::of(self.port, &self.name);
        std::iter::repeat_with(move || reader.delivery()).take_while(|delivery| delivery.body != END)
    }
}
