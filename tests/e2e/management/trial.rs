//! One experiment on a real broker: messages are led to a queue that nobody consumes, and then looked for everywhere.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use futures_util::{FutureExt, StreamExt};
use lapin::message::Delivery;
use lapin::options::{
    BasicAckOptions, BasicCancelOptions, BasicConsumeOptions, BasicGetOptions, BasicPublishOptions, BasicQosOptions,
    BasicRejectOptions, ConfirmSelectOptions,
};
use lapin::types::{AMQPValue, FieldArray, FieldTable};
use lapin::{BasicProperties, Channel, Connection, ConnectionProperties, Consumer};
use tokio::time::{sleep, timeout};

use super::site::Site;
use super::topology::{BODY_BYTES, ENTRY, Queue, TTL_MILLIS, Topology};
use crate::harness::process::TIMEOUT;

/// More than the default limit of RabbitMQ 4.
const RETURNS: usize = 23;

pub(super) type Name = &'static str;

/// What a trial is run on.
pub(super) struct Laboratory<'a> {
    pub(super) site: &'a Site,
    pub(super) topology: &'a Topology,
    pub(super) connection: Connection,
    /// How long the broker gets for a step whose end it does not report.
    pub(super) pause: Duration,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Trial<'a> {
    /// One message is published for each.
    pub(super) keys: &'a [Name],
    /// The queues whose consumers reject the messages, one after the other.
    pub(super) path: &'a [Name],
    /// The queues that have no consumer when the messages come from the path. All others keep what they get.
    pub(super) unattended: &'a [Name],
    /// Whether the messages in these queues are taken and returned many times.
    pub(super) returns: bool,
}

#[derive(Debug, Default)]
pub(super) struct Outcome {
    /// The indexes of the messages that were confirmed or, if there is a path, that have come to its end.
    pub(super) sent: BTreeSet<usize>,
    pub(super) copies: Vec<Sighting>,
    /// Whether a quorum queue holds dead letters that it can't pass on.
    pub(super) are_some_held: bool,
}

#[derive(Debug)]
pub(super) struct Sighting {
    pub(super) index: usize,
    pub(super) queue: Name,
    /// The queues that have dead-lettered it.
    pub(super) history: BTreeSet<String>,
}

impl Sighting {
    fn of(queue: Name, delivery: &Delivery) -> Self {
        let deaths = delivery.properties.headers().as_ref().and_then(|all| all.inner().get("x-death")?.as_array());
        let place =
            |death: &AMQPValue| death.as_field_table().unwrap().inner()["queue"].as_long_string().unwrap().to_string();
        let history = deaths.into_iter().flat_map(FieldArray::as_slice).map(place).collect();
        Self { index: delivery.data[0].into(), queue, history }
    }

    pub(super) fn has_passed(&self, path: &[Name]) -> bool {
        path.iter().all(|queue| self.history.contains(*queue))
    }

    pub(super) fn has_passed_only(&self, path: &[Name]) -> bool {
        self.has_passed(path) && self.history.len() == path.len()
    }
}

impl Laboratory<'_> {
    /// Leaves all queues empty. A stream exists only while it is unattended, and a classic queue stands in for it
    /// otherwise: RabbitMQ closes the connection of a consumer whose segment the retention deletes.
    pub(super) async fn run(&self, trial: Trial<'_>) -> Outcome {
        let stream = trial.unattended.iter().find(|queue| self.is_stream(queue));
        if let Some(stream) = stream {
            self.replace(stream);
            self.await_stream(stream).await;
            // RabbitMQ 3.10 applies a policy to a stream only when the policy changes.
            self.topology.set_policies_again(&self.site.admin, stream);
        }
        let outcome = timeout(TIMEOUT, self.perform(trial)).await.expect("the trial ends");
        if stream.is_some() {
            self.replace_streams();
        }
        outcome
    }

    pub(super) fn replace_streams(&self) {
        for name in self.names().filter(|name| self.is_stream(name)) {
            self.topology.replace(&self.site.admin, &Queue::classic(name));
        }
    }

    async fn perform(&self, trial: Trial<'_>) -> Outcome {
        let channel = self.connection.create_channel().await.unwrap();
        channel.confirm_select(ConfirmSelectOptions::default()).await.unwrap();
        channel.basic_qos(1000, BasicQosOptions::default()).await.unwrap();
        let (mut consumers, mut outcome) = (BTreeMap::new(), Outcome::default());
        for queue in self.names().filter(|queue| trial.path.contains(queue) || !trial.unattended.contains(queue)) {
            consumers.insert(queue, consume(&channel, queue, FieldTable::default()).await);
        }
        outcome.sent = self.publish(&channel, trial).await;
        for (step, queue) in trial.path.iter().enumerate() {
            sleep(self.pause).await;
            let arrived = arrived(consumers.get_mut(queue).unwrap());
            if trial.unattended.contains(queue) {
                channel.basic_cancel((*queue).into(), BasicCancelOptions::default()).await.unwrap();
                consumers.remove(queue);
            }
            outcome.sent.clear();
            for delivery in arrived {
                let copy = Sighting::of(queue, &delivery);
                if copy.has_passed_only(&trial.path[..step]) {
                    outcome.sent.insert(copy.index);
                    delivery.reject(BasicRejectOptions { requeue: false }).await.unwrap();
                } else {
                    delivery.ack(BasicAckOptions::default()).await.unwrap();
                }
            }
        }
        // A message may have to go through each of them, and back.
        for _ in 0..(2 * trial.unattended.len()).saturating_sub(1) {
            sleep(self.pause + Duration::from_millis(TTL_MILLIS)).await;
            for queue in trial.unattended.iter().filter(|queue| trial.returns && !self.is_stream(queue)) {
                take_and_return(&channel, queue).await;
            }
        }
        for queue in trial.unattended {
            if self.is_stream(queue) {
                let first = timeout(10 * self.pause, first_in_stream(&channel, queue)).await.unwrap_or(usize::MAX);
                let kept =
                    outcome.sent.range(first..).map(|index| Sighting { index: *index, queue, history: [].into() });
                outcome.copies.extend(kept);
            } else {
                consumers.insert(queue, consume(&channel, queue, FieldTable::default()).await);
            }
        }
        sleep(self.pause).await;
        for (queue, consumer) in &mut consumers {
            for delivery in arrived(consumer) {
                outcome.copies.push(Sighting::of(queue, &delivery));
                delivery.ack(BasicAckOptions::default()).await.unwrap();
            }
        }
        channel.close(200, "".into()).await.unwrap();
        outcome.are_some_held = self.topology.may_hold_dead_letters() && self.replace_holding_queues().await;
        outcome
    }

    pub(super) fn is_stream(&self, name: &str) -> bool {
        self.topology.queues.iter().any(|queue| queue.name == name && queue.kind == "stream")
    }

    /// A new stream refuses consumers for a moment, and can close their whole connection.
    async fn await_stream(&self, stream: Name) {
        let began = Instant::now();
        loop {
            let connection = Connection::connect(&self.site.uri, ConnectionProperties::default()).await.unwrap();
            let channel = connection.create_channel().await.unwrap();
            channel.basic_qos(1, BasicQosOptions::default()).await.unwrap();
            let options = BasicConsumeOptions::default();
            let consumer = channel.basic_consume(stream.into(), stream.into(), options, FieldTable::default()).await;
            if consumer.is_ok() {
                return connection.close(200, "".into()).await.unwrap();
            }
            assert!(began.elapsed() < TIMEOUT, "{consumer:?}");
            sleep(self.pause).await;
        }
    }

    /// Replaces a queue with an empty one.
    fn replace(&self, name: &str) {
        self.topology.replace(&self.site.admin, self.topology.queues.iter().find(|queue| queue.name == name).unwrap());
    }

    fn names(&self) -> impl Iterator<Item = Name> {
        self.topology.queues.iter().map(|queue| queue.name)
    }

    /// Returns the indexes of the messages that are confirmed.
    async fn publish(&self, channel: &Channel, trial: Trial<'_>) -> BTreeSet<usize> {
        let mut confirmed = BTreeSet::new();
        for (index, key) in trial.keys.iter().enumerate() {
            // A stream applies its retention when it begins a segment. RabbitMQ 3.10 fails if the next one begins meanwhile.
            if trial.unattended.iter().any(|queue| self.is_stream(queue)) {
                sleep(self.pause + Duration::from_millis(200)).await;
            }
            let (body, options) = ([index as u8; BODY_BYTES], BasicPublishOptions::default());
            let publish =
                channel.basic_publish(ENTRY.into(), (*key).into(), options, &body, BasicProperties::default());
            if publish.await.unwrap().await.unwrap().is_ack() {
                confirmed.insert(index);
            }
        }
        confirmed
    }

    /// Returns whether there was such a queue. Only its total shows what it holds, and only after its next tick.
    async fn replace_holding_queues(&self) -> bool {
        sleep(Duration::from_millis(400) + self.pause).await;
        let mut rows = self.site.queues("disable_stats=true&enable_queue_totals=true&columns=name,messages");
        rows.retain(|row| row["messages"].as_u64() > Some(0) && !self.is_stream(row["name"].as_str().unwrap()));
        for row in &rows {
            self.replace(row["name"].as_str().unwrap());
        }
        !rows.is_empty()
    }
}

/// RabbitMQ 4.2 fails to read on from one small segment to the next.
async fn first_in_stream(channel: &Channel, stream: Name) -> usize {
    let mut arguments = FieldTable::default();
    arguments.insert("x-stream-offset".into(), AMQPValue::LongString("first".into()));
    channel.basic_qos(1, BasicQosOptions::default()).await.unwrap();
    consume(channel, stream, arguments).await.next().await.unwrap().unwrap().data[0].into()
}

async fn consume(channel: &Channel, queue: Name, arguments: FieldTable) -> Consumer {
    channel.basic_consume(queue.into(), queue.into(), BasicConsumeOptions::default(), arguments).await.unwrap()
}

fn arrived(consumer: &mut Consumer) -> Vec<Delivery> {
    std::iter::from_fn(|| consumer.next().now_or_never().flatten()).map(Result::unwrap).collect()
}

async fn take_and_return(channel: &Channel, queue: Name) {
    for _ in 0..RETURNS {
        let mut taken = Vec::new();
        while let Some(message) = channel.basic_get(queue.into(), BasicGetOptions::default()).await.unwrap() {
            let is_last = message.message_count == 0;
            taken.push(message.delivery);
            if is_last {
                break;
            }
        }
        if taken.is_empty() {
            return;
        }
        for delivery in taken {
            delivery.reject(BasicRejectOptions { requeue: true }).await.unwrap();
        }
    }
}
