//! The queue that the bridges consume. It is filled between faults, so each message is in it exactly once.

use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use lapin::options::{BasicPublishOptions, QueueDeclareOptions};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, Channel, Confirmation};
use test_support::process::TIMEOUT;
use test_support::sender::runtime;

use crate::broker::{Publisher, unique};

pub(super) struct SourceQueue {
    pub(super) name: String,
    /// Messages are numbered from 1.
    pub(super) published: u32,
    uri: String,
}

impl SourceQueue {
    pub(super) fn new(uri: String) -> Self {
        let queue = Self { name: unique("to-msmq"), published: 0, uri };
        queue.declare();
        queue
    }

    /// Declares the queue. The result has the current numbers of consumers and ready messages.
    pub(super) fn declare(&self) -> lapin::Queue {
        let mut arguments = FieldTable::default();
        arguments.insert("x-queue-type".into(), AMQPValue::LongString("quorum".into()));
        arguments.insert("x-single-active-consumer".into(), AMQPValue::Boolean(true));
        let durable = QueueDeclareOptions { durable: true, ..Default::default() };
        self.with_channel(async |channel| {
            channel.queue_declare(self.name.as_str().into(), durable, arguments).await.unwrap()
        })
    }

    pub(super) fn publish(&mut self, count: u32) {
        let numbers: Vec<_> = (self.published + 1..=self.published + count).collect();
        let Some((first, rest)) = numbers.split_first() else { return };
        self.with_channel(async |channel| {
            // After a fault the queue may have no leader yet, and then rejects new publishers.
            while !self.is_confirmed(channel, &[*first]).await {
                tokio::time::sleep(std::time::Duration::from_millis(100)).await;
            }
            for batch in rest.chunks(512) {
                assert!(self.is_confirmed(channel, batch).await, "RabbitMQ rejected one of {batch:?}");
            }
        });
        self.published += count;
    }

    async fn is_confirmed(&self, channel: &Channel, numbers: &[u32]) -> bool {
        let mandatory = BasicPublishOptions { mandatory: true, ..Default::default() };
        let mut confirms = FuturesOrdered::new();
        for &number in numbers {
            let (queue, body) = (self.name.as_str().into(), number.to_be_bytes());
            confirms.push_back(
                channel.basic_publish("".into(), queue, mandatory, &body, properties(number)).await.unwrap(),
            );
        }
        confirms.all(async |confirm| matches!(confirm.unwrap(), Confirmation::Ack(None))).await
    }

    /// Runs `work` on a new connection, because faults restart the broker.
    fn with_channel<T>(&self, work: impl AsyncFnOnce(&Channel) -> T) -> T {
        runtime().block_on(async {
            let client = Publisher::connect(&self.uri).await;
            tokio::time::timeout(TIMEOUT, work(&client.channel)).await.expect("RabbitMQ answers")
        })
    }
}

/// Cycles through four kinds of `message-id`: none, unique, reused, and reused in MSMQ format.
fn properties(number: u32) -> BasicProperties {
    let persistent = BasicProperties::default().with_delivery_mode(2);
    let id = match number % 4 {
        0 => return persistent,
        1 => format!("unique-{number}"),
        2 => format!("order-{}", number % 17),
        _ => format!(r"01010101-0101-4101-8101-010101010101\{}", 1 + number / 12),
    };
    persistent.with_message_id(id.into())
}
