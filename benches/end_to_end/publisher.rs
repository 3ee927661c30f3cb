//! A bare lapin publisher: the bridge's AMQP messages from memory, with confirms.

use std::time::Instant;

use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use lapin::options::BasicPublishOptions;
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, Channel, Confirmation};

use super::BODY;
use super::flow::{Flow, Times};
use super::queues::{Queue, channel};
use super::stats::{Stats, measure, own_cpu};

pub(super) async fn run(queue: &Queue<'_>, messages: usize, flow: Flow, properties: BasicProperties) -> Stats {
    let (channel, name) = (channel(queue.broker).await, queue.name.clone());
    let publishing = async move { publish(&channel, &name, messages, flow, |_| properties.clone()).await };
    let stats = measure(queue.broker, messages, own_cpu, publishing).await;
    queue.wait_for(messages).await;
    queue.purge().await;
    stats
}

pub(super) async fn publish(
    channel: &Channel,
    queue: &str,
    messages: usize,
    flow: Flow,
    properties: impl Fn(usize) -> BasicProperties,
) -> Times {
    let mandatory = BasicPublishOptions { mandatory: true, ..Default::default() };
    let (began, mut times, mut confirms) = (Instant::now(), Times::default(), FuturesOrdered::new());
    while times.acknowledged.len() < messages {
        let (next, now) = (times.sent.len(), Instant::now());
        let has_room = next < messages && confirms.len() + flow.burst <= flow.window;
        if has_room && flow.due(began, next) <= now {
            let mut publishes: FuturesOrdered<_> = (next..messages.min(next + flow.burst))
                .map(|index| channel.basic_publish("".into(), queue.into(), mandatory, &BODY, properties(index)))
                .collect();
            while let Some(confirm) = publishes.next().await {
                times.sent.push(now);
                confirms.push_back(confirm.unwrap());
            }
            continue;
        }
        tokio::select! {
            Some(confirmation) = confirms.next() => {
                assert!(matches!(confirmation.unwrap(), Confirmation::Ack(None)));
                times.acknowledged.push(Instant::now());
            }
            () = tokio::time::sleep_until(flow.due(began, next).into()), if has_room => {}
        }
    }
    times
}

/// Returns the properties that the bridge sets on a benchmark message, with `msmq-transaction` for a transactional one.
pub(super) fn properties(transaction: Option<FieldTable>) -> BasicProperties {
    let mut headers = FieldTable::default();
    headers.insert("msmq-body-type".into(), AMQPValue::LongLongInt(0));
    headers.insert("msmq-label".into(), AMQPValue::LongString("bench".into()));
    headers.insert("msmq-destination".into(), AMQPValue::LongString(r"DIRECT=OS:bench\private$\bench".into()));
    headers.insert("msmq-source-machine".into(), AMQPValue::LongString("01010101-0101-4101-8101-010101010101".into()));
    headers.insert("msmq-authenticated".into(), AMQPValue::Boolean(false));
    headers.insert("msmq-redelivered".into(), AMQPValue::Boolean(false));
    if let Some(transaction) = transaction {
        headers.insert("msmq-transaction".into(), AMQPValue::FieldTable(transaction));
    }
    BasicProperties::default()
        .with_message_id(r"01010101-0101-4101-8101-010101010101\100000".into())
        .with_timestamp(1_700_000_000)
        .with_priority(3)
        .with_delivery_mode(2)
        .with_content_type("application/octet-stream".into())
        .with_headers(headers)
}
