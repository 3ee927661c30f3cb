//! The queue that the bridges consume. It is filled between faults, so each message is in it exactly once.

use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use lapin::options::{BasicPublishOptions, QueueDeclareOptions};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, Channel, Confirmation};

use crate::harness::broker::{Publisher, unique};
use crate::harness::process::TIMEOUT;
use crate::harness::sender::runtime;

pub(super) struct SourceQueue {
    pub(super) name: String,
    /// Messages are numbered from 1.
    pub(super) published: u32,
    pub(super) ids: Ids,
    uri: String,
}

/// What the publisher puts into `message-id`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ids {
    Unique,
    Missing,
}

impl Ids {
    pub(super) fn of(self, number: u32) -> Option<String> {
        (self == Self::Unique).then(|| format!("unique-{number}"))
    }
}

impl SourceQueue {
    pub(super) fn new(uri: String, ids: Ids) -> Self {
        let queue = Self { name: unique("to-msmq"), published: 0, ids, uri };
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
                channel
                    .basic_publish("".into(), queue, mandatory, &body, properties(self.ids.of(number)))
                    .await
                    .unwrap(),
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

fn properties(id: Option<String>) -> BasicProperties {
    id.into_iter()
        .fold(BasicProperties::default().with_delivery_mode(2), |properties, id| properties.with_message_id(id.into()))
}
