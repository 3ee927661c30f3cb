//! The broker of a run, as its applications and its operator use it.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::join_all;
use lapin::message::Delivery;
use lapin::options::{
    BasicAckOptions, BasicConsumeOptions, BasicGetOptions, BasicPublishOptions, BasicQosOptions, ConfirmSelectOptions,
    ExchangeBindOptions, ExchangeDeclareOptions, QueueBindOptions, QueueDeclareOptions, QueueDeleteOptions,
};
use lapin::types::{AMQPValue, FieldTable};
use lapin::{BasicProperties, Channel, Confirmation, Connection, ConnectionProperties, Consumer, ExchangeKind};
use testkit::{PrivateBroker, PrivateCluster};
use tokio::runtime::Runtime;

use super::case::{Direction, Ids, RouteCase, Target};
use super::config::Names;
use super::message::{Kind, Message, TIME_LIMIT_SECONDS, number_of};
use crate::harness::broker::unique;
use crate::harness::process::TIMEOUT;

/// In real time, like all of RabbitMQ's timers.
pub(super) const SHORT_CONSUMER_TIMEOUT: Duration = Duration::from_secs(6);
/// Only messages within this distance have the same MSMQ id.
pub(super) const MSMQ_ID_SPAN: u32 = 32;

#[derive(Clone, Copy)]
pub(super) enum Brokers<'a> {
    Private(&'a PrivateBroker),
    Cluster(&'a PrivateCluster),
}

impl<'a> Brokers<'a> {
    pub(super) fn nodes(self) -> &'a [PrivateBroker] {
        match self {
            Self::Private(broker) => std::slice::from_ref(broker),
            Self::Cluster(cluster) => cluster.nodes(),
        }
    }

    pub(super) const fn is_cluster(self) -> bool {
        matches!(self, Self::Cluster(_))
    }

    /// Lets the nodes accept any heartbeat, also after a restart: their clocks skip nothing.
    pub(super) fn prepare(self) {
        for node in self.nodes() {
            let file = node.directory().join("rabbitmq.conf");
            std::fs::write(&file, std::fs::read_to_string(&file).unwrap() + "heartbeat = 0\n").unwrap();
            node.rabbitmqctl(&["eval", "application:set_env(rabbit, heartbeat, 0)."]).unwrap();
        }
    }

    pub(super) fn set_consumer_timeout(self, timeout: Duration) {
        let settings = format!("[{{consumer_timeout, {}}}, {{channel_tick_interval, 1000}}]", timeout.as_millis());
        for node in self.nodes() {
            node.rabbitmqctl(&["eval", &format!("application:set_env([{{rabbit, {settings}}}]).")]).unwrap();
        }
    }
}

pub(super) struct Client {
    uri: String,
    channel: Option<(Channel, Connection)>,
    /// A quorum queue whose confirms show that the broker keeps up.
    pace: String,
    declared: Vec<String>,
    // Dropped last, because the connections run on it.
    runtime: Runtime,
}

/// Another program that consumes from a route's queue.
pub(super) struct OtherConsumer(Connection, Consumer);

impl Client {
    pub(super) fn connect(brokers: Brokers<'_>) -> Self {
        let uri = brokers.nodes()[0].uri();
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let mut client = Self { uri, channel: None, pace: unique("pace"), declared: Vec::new(), runtime };
        client.declare(&client.pace.clone(), &[("x-queue-type", text("quorum")), ("x-max-length", 1.into())]);
        client
    }

    pub(super) fn move_to(&mut self, node: &PrivateBroker) {
        self.uri = node.uri();
        self.channel = None;
    }

    /// Leaves it to a bridge to declare these queues. They are still deleted at the end.
    pub(super) fn leave_to_bridge(&mut self, queues: &[String]) {
        self.declared.extend_from_slice(queues);
    }

    /// Declares what the current settings of a route need.
    pub(super) fn declare_route(&mut self, route: &RouteCase, names: &Names) {
        let RouteCase { settings, queue, .. } = *route;
        self.declare(&names.dead(), &[]);
        let mut arguments = vec![("x-dead-letter-exchange", text(&names.dead()))];
        arguments.push(("x-queue-type", text(if queue.is_quorum { "quorum" } else { "classic" })));
        if settings.direction == Direction::ToMsmq {
            arguments.push(("x-single-active-consumer", queue.has_single_active_consumer.into()));
            arguments.extend((route.workload.has_priorities && !queue.is_quorum).then(|| ("x-max-priority", 7.into())));
            let limit = queue.delivery_limit.filter(|_| queue.is_quorum);
            arguments.extend(limit.map(|limit| ("x-delivery-limit", limit.cast_signed().into())));
        }
        self.declare(&names.queue(settings), &arguments);
        if settings.has_varying_key {
            self.declare_side_queue(&names.queue(settings));
        }
        if let Some(ledger) = names.ledger(settings) {
            self.declare(&ledger, &[("x-queue-type", text("stream"))]);
        }
    }

    /// Declares a quorum queue that gets only the message with the number 3 from `exchange`.
    fn declare_side_queue(&mut self, exchange: &str) {
        let name = format!("{exchange}.side");
        self.declare(&name, &[("x-queue-type", text("quorum"))]);
        self.retry(async |channel| {
            let (filter, none) = (format!("{name}.filter"), FieldTable::default);
            let durable = ExchangeDeclareOptions { durable: true, ..Default::default() };
            channel.exchange_declare(filter.as_str().into(), ExchangeKind::Topic, durable, none()).await?;
            let options = ExchangeBindOptions::default();
            channel.exchange_bind(filter.as_str().into(), exchange.into(), "".into(), options, none()).await?;
            channel
                .queue_bind(name.as_str().into(), filter.into(), "*.#3".into(), QueueBindOptions::default(), none())
                .await
        });
    }

    /// Declares a queue, and a fanout exchange of the same name that leads to it.
    fn declare(&mut self, name: &str, arguments: &[(&str, AMQPValue)]) {
        if self.declared.iter().any(|declared| declared == name) {
            return;
        }
        self.declared.push(name.to_owned());
        self.retry(async |channel| {
            let (mut table, none) = (FieldTable::default(), FieldTable::default);
            for (key, value) in arguments {
                table.insert((*key).into(), value.clone());
            }
            channel.queue_declare(name.into(), QueueDeclareOptions::durable(), table).await?;
            let durable = ExchangeDeclareOptions { durable: true, ..Default::default() };
            channel.exchange_declare(name.into(), ExchangeKind::Fanout, durable, none()).await?;
            channel.queue_bind(name.into(), name.into(), "".into(), QueueBindOptions::default(), none()).await
        });
    }

    /// Waits until the broker has written a message.
    pub(super) fn keep_pace(&mut self) {
        self.publish_until_accepted(&self.pace.clone(), &Default::default());
    }

    /// Publishes each message exactly once, so no fault of the broker may happen meanwhile.
    pub(super) fn publish(&mut self, queue: &str, messages: &[Message], route: &RouteCase) {
        let Some((first, rest)) = messages.split_first() else { return };
        let encode = |message: &Message| (properties(*message, route), message.body());
        self.publish_until_accepted(queue, &encode(first));
        for batch in rest.chunks(if rest.iter().any(|message| message.size > 100_000) { 4 } else { 256 }) {
            let publishing = publish(&self.channel.as_ref().unwrap().0, queue, batch.iter().map(encode));
            let published = self.runtime.block_on(async { tokio::time::timeout(TIMEOUT, publishing).await });
            assert!(published.expect("RabbitMQ answers").unwrap(), "RabbitMQ rejected a message");
        }
    }

    /// A quorum queue without a leader rejects the first message of a channel.
    fn publish_until_accepted(&mut self, queue: &str, message: &(BasicProperties, Bytes)) {
        let began = Instant::now();
        while !self.retry(async |channel| publish(channel, queue, [message.clone()]).await) {
            assert!(began.elapsed() < TIMEOUT, "RabbitMQ rejects messages");
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// Waits until each node has its queues and streams again, because the broker's recovery is part of its fault.
    pub(super) fn wait_until_recovered(&mut self, brokers: Brokers<'_>) {
        for node in brokers.nodes().iter().rev() {
            self.move_to(node);
            self.keep_pace();
            for name in self.declared.clone() {
                self.ready(&name);
                if name.contains(".ledger") {
                    self.retry(async |channel| {
                        channel.basic_qos(1, BasicQosOptions::default()).await?;
                        let (options, none) = (BasicConsumeOptions::default(), FieldTable::default());
                        channel.basic_consume(name.as_str().into(), "".into(), options, none).await.map(drop)
                    });
                }
            }
        }
        self.channel = None;
        // Nothing shows when a cluster has noticed which consumers are gone.
        std::thread::sleep(Duration::from_secs(if brokers.nodes().len() > 1 { 8 } else { 0 }));
    }

    pub(super) fn first_entry(&mut self, stream: &str) -> Vec<u8> {
        let entry = self.retry(async |channel| {
            let (options, mut arguments) = (BasicConsumeOptions::default(), FieldTable::default());
            arguments.insert("x-stream-offset".into(), text("first"));
            channel.basic_qos(1, BasicQosOptions::default()).await?;
            channel.basic_consume(stream.into(), "".into(), options, arguments).await?.next().await.unwrap()
        });
        self.channel = None;
        entry.data
    }

    pub(super) fn append(&mut self, stream: &str, entry: &[u8], count: usize) {
        let entries = vec![(BasicProperties::default(), entry); count];
        assert!(self.retry(async |channel| publish(channel, stream, entries.clone()).await));
    }

    /// Returns the number of messages that no consumer holds.
    pub(super) fn ready(&mut self, queue: &str) -> u32 {
        self.inspect(queue).message_count()
    }

    pub(super) fn consumers(&mut self, queue: &str) -> usize {
        self.inspect(queue).consumer_count() as usize
    }

    fn inspect(&mut self, queue: &str) -> lapin::Queue {
        let passive = QueueDeclareOptions { passive: true, ..Default::default() };
        self.retry(async |channel| channel.queue_declare(queue.into(), passive, FieldTable::default()).await)
    }

    /// Removes and returns all messages of a queue. A queue with a single active consumer refuses `basic.get`.
    pub(super) fn drain(&mut self, queue: &str, is_single: bool) -> Vec<Delivery> {
        if !is_single {
            let get = async |channel: &Channel| channel.basic_get(queue.into(), BasicGetOptions { no_ack: true }).await;
            return std::iter::from_fn(|| self.retry(get)).map(|message| message.delivery).collect();
        }
        let count = self.ready(queue) as usize;
        self.retry(async |channel| {
            let options = BasicConsumeOptions { no_ack: true, ..Default::default() };
            let consumer = channel.basic_consume(queue.into(), "".into(), options, FieldTable::default()).await?;
            // A message may expire meanwhile.
            let pause = tokio::time::sleep(Duration::from_secs(2 + count as u64 / 100));
            consumer.take(count).take_until(pause).collect::<Vec<_>>().await.into_iter().collect()
        })
    }

    /// Starts a consumer that holds one message.
    pub(super) fn consume_without_settling(&self, queue: &str) -> OtherConsumer {
        self.runtime.block_on(async {
            let (channel, connection) = open(&self.uri).await.unwrap();
            channel.basic_qos(1, BasicQosOptions::default()).await.unwrap();
            let (options, none) = (BasicConsumeOptions::default(), FieldTable::default());
            OtherConsumer(connection, channel.basic_consume(queue.into(), "other".into(), options, none).await.unwrap())
        })
    }

    /// Starts a consumer that acknowledges each message, and adds its number to `taken`.
    pub(super) fn consume_into(&self, queue: &str, taken: Arc<Mutex<BTreeSet<u32>>>) -> OtherConsumer {
        let consumer = self.consume_without_settling(queue);
        let mut deliveries = consumer.1.clone();
        self.runtime.spawn(async move {
            while let Some(Ok(delivery)) = deliveries.next().await {
                taken.lock().unwrap().insert(number_in(&delivery));
                let _ = delivery.ack(BasicAckOptions::default()).await;
            }
        });
        consumer
    }

    /// Publishes drained messages again, marked as a bridge marks its repeats.
    pub(super) fn put_back(&mut self, queue: &str, deliveries: &[&Delivery]) {
        for delivery in deliveries {
            let mut headers = delivery.properties.headers().clone().unwrap_or_default();
            headers.insert("msmq-redelivered".into(), true.into());
            let properties = delivery.properties.clone().with_headers(headers);
            self.publish_until_accepted(queue, &(properties, delivery.data.clone().into()));
        }
    }

    pub(super) fn disconnect(&self, consumer: &OtherConsumer) {
        // It fails if the broker was killed meanwhile.
        let _ = self.runtime.block_on(consumer.0.close(200, "OK".into()));
    }

    pub(super) fn delete_queues(&mut self) {
        for name in std::mem::take(&mut self.declared) {
            self.retry(async |channel| channel.queue_delete(name.as_str().into(), QueueDeleteOptions::default()).await);
        }
    }

    /// Repeats a request on a new connection until it succeeds, because faults end connections and move leaders.
    fn retry<T>(&mut self, mut request: impl AsyncFnMut(&Channel) -> lapin::Result<T>) -> T {
        let (deadline, Self { uri, channel, runtime, .. }) = (Instant::now() + TIMEOUT, self);
        loop {
            let attempt = async {
                let open = if let Some(open) = channel.take() { open } else { open(uri).await? };
                let answer = request(&open.0).await?;
                *channel = Some(open);
                lapin::Result::Ok(answer)
            };
            match runtime.block_on(async { tokio::time::timeout(TIMEOUT / 4, attempt).await }) {
                Ok(Ok(answer)) => return answer,
                failure => assert!(Instant::now() < deadline, "RabbitMQ: {:?}", failure.map(Result::err)),
            }
            std::thread::sleep(Duration::from_millis(100));
        }
    }
}

async fn open(uri: &str) -> lapin::Result<(Channel, Connection)> {
    let connection = Connection::connect(uri, ConnectionProperties::default()).await?;
    let channel = connection.create_channel().await?;
    channel.confirm_select(ConfirmSelectOptions::default()).await?;
    Ok((channel, connection))
}

/// Returns whether all messages were confirmed.
async fn publish(
    channel: &Channel,
    queue: &str,
    messages: impl IntoIterator<Item = (BasicProperties, impl AsRef<[u8]>)>,
) -> lapin::Result<bool> {
    let (mandatory, mut confirms) = (BasicPublishOptions { mandatory: true, ..Default::default() }, Vec::new());
    for (properties, body) in messages {
        confirms.push(channel.basic_publish("".into(), queue.into(), mandatory, body.as_ref(), properties).await?);
    }
    let confirms: lapin::Result<Vec<_>> = join_all(confirms).await.into_iter().collect();
    Ok(confirms?.iter().all(|confirm| matches!(confirm, Confirmation::Ack(None))))
}

/// Whether [`Ids::Mixed`] gives a message an MSMQ id, which three others have too.
pub(super) const fn has_msmq_id(number: u32) -> bool {
    matches!(number % 16, 7 | 8)
}

fn properties(message: Message, route: &RouteCase) -> BasicProperties {
    let (mut headers, width) = (FieldTable::default(), if message.kind == Kind::Misaddressed { 300 } else { 0 });
    headers.insert("msmq-label".into(), text(&format!("{:width$}", message.label())));
    let mut properties = BasicProperties::default().with_delivery_mode(2).with_headers(headers);
    let id = match (route.workload.ids, message.number % 16) {
        (Ids::Unique, _) => Some(format!("order-{}", message.number)),
        (Ids::Mixed, 5 | 6) => Some("order".to_owned()),
        (Ids::Mixed, _) if has_msmq_id(message.number) => {
            Some(format!(r"01010101-0101-4101-8101-010101010101\{}", 1 + message.number / MSMQ_ID_SPAN))
        }
        (Ids::Mixed, _) => None,
    };
    if let Some(id) = id {
        properties = properties.with_message_id(id.into());
    }
    if let Some(priority) = message.lane.priority {
        properties = properties.with_priority(priority);
    }
    if route.settings.target == Target::ReplyTo {
        properties = properties.with_reply_to(message.lane.machine.queue(route.settings.destination).into());
    }
    if message.kind == Kind::TimeLimited {
        properties = properties.with_expiration((TIME_LIMIT_SECONDS * 1000).to_string().into());
    }
    properties
}

fn text(text: &str) -> AMQPValue {
    AMQPValue::LongString(text.into())
}

/// Returns a header of a delivery as text.
pub(super) fn header(delivery: &Delivery, name: &str) -> Option<String> {
    match delivery.properties.headers().as_ref()?.inner().get(name)? {
        AMQPValue::LongString(text) => Some(text.to_string()),
        AMQPValue::Boolean(flag) => Some(flag.to_string()),
        _ => None,
    }
}

/// A refused message has no label in its exchange, but its id ends in its number.
pub(super) fn number_in(delivery: &Delivery) -> u32 {
    let by_id = || delivery.properties.message_id().as_ref()?.as_str().rsplit_once('\\')?.1.parse().ok();
    header(delivery, "msmq-label").and_then(|label| number_of(&label)).or_else(by_id).expect("a message of this test")
}
