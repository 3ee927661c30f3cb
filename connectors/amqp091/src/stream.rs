//! Reads a RabbitMQ stream on a channel of its own.
//!
//! A node that was cut off from its cluster forgets its readers, and tells them nothing. So a reader that gets no entry
//! subscribes again, at the last one that it has read.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use connector_api::{Fault, FaultKind, IncomingMessage, InletError, Reporter, StreamReader, Value};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt};
use lapin::Consumer;
use lapin::message::Delivery;
use lapin::options::BasicAckOptions;
use lapin::types::{AMQPValue, FieldTable, ShortString};
use tokio::time::{Sleep, sleep};

use crate::broker_channel::BrokerChannel;
use crate::connection::{BrokerConnection, loss};
use crate::decode::incoming;
use crate::error::{CONNECTION_LOST, OpenError, absence, closed_channel, describe, fault_of, lacks_replica};
use crate::subscribing::consumer_tag;

/// A stream removes nothing on an acknowledgment. It only sends more entries.
const PREFETCH: u16 = 256;
const ACK_INTERVAL: u64 = 64;
/// How long a reader trusts a subscription that delivers nothing.
const MAX_SILENCE: Duration = Duration::from_secs(5);
/// A node refuses readers for a moment while its replica restarts, as it does when the stream gets a new leader.
const RENEWAL_RETRIES: u32 = 5;
const RENEWAL_PAUSE: Duration = Duration::from_secs(1);
const OFFSET: &str = "x-stream-offset";

/// The inner error is the broker's refusal; after the outer one, the caller may retry.
pub(crate) type Opened<T> = Result<Result<T, InletError>, OpenError>;

/// Where a subscription begins.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Start {
    First,
    /// The last group of entries that the broker has written together.
    Last,
    /// This offset, or the oldest entry if that is later.
    At(i64),
}

pub(crate) async fn open(
    link: Arc<BrokerConnection>,
    reporter: &Arc<Reporter>,
    route: &str,
    name: &str,
    start: Start,
) -> Opened<Box<dyn StreamReader>> {
    let Ok(name) = ShortString::try_new(name) else {
        let fault =
            Fault::new(FaultKind::Other, "the name is longer than the 255 bytes that AMQP allows", "shorten it");
        return Ok(Err(InletError(fault)));
    };
    let stream = Stream { link, reporter: Arc::clone(reporter), name, tag: consumer_tag(route) };
    let subscribed = stream.subscribe(start, None).await?;
    let reader =
        |subscription| Reader { stream, subscription: Some(subscription), renewal: None, oldest: None, last: None };
    Ok(subscribed.map(|subscription| Box::new(reader(subscription)) as _))
}

fn offset_of(entry: &IncomingMessage) -> Option<i64> {
    if let Some(Value::Int(offset)) = entry.headers.get(OFFSET) { Some(*offset) } else { None }
}

#[derive(Clone)]
struct Stream {
    link: Arc<BrokerConnection>,
    reporter: Arc<Reporter>,
    name: ShortString,
    tag: ShortString,
}

struct Subscription {
    consumer: Consumer,
    channel: BrokerChannel,
    /// The offset of an entry that was read before, and that must come first.
    repeated: Option<i64>,
    unacknowledged: Option<u64>,
    /// Elapses [`MAX_SILENCE`] after the reader has begun to wait, however often its caller cancels that.
    silence: Option<Pin<Box<Sleep>>>,
}

struct Reader {
    stream: Stream,
    /// `None` during a renewal, and after one has failed.
    subscription: Option<Subscription>,
    renewal: Option<BoxFuture<'static, Opened<Subscription>>>,
    /// The offsets of the oldest entry that was read, and of the last one.
    oldest: Option<i64>,
    last: Option<i64>,
}

impl Stream {
    fn error(&self, fault: Fault) -> InletError {
        InletError(self.reporter.explain(fault))
    }

    /// Closes `former` first, because the broker may limit channels. It runs in a task, because lapin's `basic_consume`
    /// is not cancel safe.
    fn subscribe(&self, start: Start, former: Option<Subscription>) -> BoxFuture<'static, Opened<Subscription>> {
        let (stream, mut lost) = (self.clone(), self.link.lost.subscribe());
        let subscribing = async move {
            let Some(former) = former else { return stream.consume(start).await };
            // An error means that it is closed already.
            let _ = former.channel.close().await;
            drop(former);
            for _ in 0..RENEWAL_RETRIES {
                match stream.consume(start).await? {
                    Ok(subscription) => return Ok(Ok(subscription)),
                    Err(_) => sleep(RENEWAL_PAUSE).await,
                }
            }
            stream.consume(start).await
        };
        let task = tokio::spawn(async move {
            tokio::select! {
                biased;
                opened = subscribing => opened,
                _ = loss(&mut lost) => Err(OpenError::Other(CONNECTION_LOST.to_owned())),
            }
        });
        task.map(|ended| ended.unwrap_or_else(|error| Err(OpenError::Other(error.to_string())))).boxed()
    }

    async fn consume(&self, start: Start) -> Opened<Subscription> {
        let channel = self.link.channel().await?;
        channel.qos(PREFETCH).await?;
        // Other kinds of queue refuse this argument.
        let mut arguments = FieldTable::default();
        let (offset, repeated) = match start {
            Start::First => (AMQPValue::LongString("first".into()), None),
            Start::Last => (AMQPValue::LongString("last".into()), None),
            Start::At(offset) => (AMQPValue::LongLongInt(offset), Some(offset)),
        };
        arguments.insert(OFFSET.into(), offset);
        match channel.consume(&self.name, self.tag.clone(), arguments).await {
            Ok(consumer) => Ok(Ok(Subscription { consumer, channel, repeated, unacknowledged: None, silence: None })),
            Err(error) if error.is_amqp_soft_error() || lacks_replica(&describe(&error)) => {
                let reason = describe(&error);
                let fault = match absence(&error) {
                    Some(_) => Fault::new(
                        FaultKind::Other,
                        "it does not exist",
                        "create it as a stream, or set declare = true",
                    )
                    .because(reason),
                    None => Fault::plain(fault_of(&error).kind(), reason),
                };
                Ok(Err(self.error(fault)))
            }
            Err(error) => Err(error.into()),
        }
    }
}

impl Subscription {
    /// Returns `None` after [`MAX_SILENCE`]. Cancel safe.
    async fn next(&mut self) -> Result<Option<Delivery>, Fault> {
        let ready = self.consumer.next().now_or_never();
        // The broker's `consumer_timeout` applies to a stream too, so no entry stays open while the reader waits.
        if let Some(tag) = self.unacknowledged.take_if(|tag| ready.is_none() || *tag % ACK_INTERVAL == 0) {
            // The first poll hands the frame to lapin. A failure also ends the consumer.
            drop(self.channel.raw.basic_ack(tag, BasicAckOptions { multiple: true }).now_or_never());
        }
        let item = if let Some(item) = ready {
            item
        } else {
            tokio::select! {
                biased;
                item = self.consumer.next() => item,
                () = self.silence.get_or_insert_with(|| Box::pin(sleep(MAX_SILENCE))) => return Ok(None),
            }
        };
        let delivery = delivered(item)?;
        (self.unacknowledged, self.silence) = (Some(delivery.delivery_tag), None);
        Ok(Some(delivery))
    }
}

impl StreamReader for Reader {
    fn next(&mut self) -> BoxFuture<'_, Result<Bytes, InletError>> {
        async move {
            let mut lost = self.stream.link.lost.subscribe();
            loop {
                if let Some(renewal) = &mut self.renewal {
                    let renewed = renewal.await;
                    self.renewal = None;
                    self.subscription = Some(renewed.map_err(|error| self.stream.error(error.into_fault()))??);
                }
                let subscription = self.subscription.as_mut().ok_or_else(|| self.stream.error(closed_channel()))?;
                let delivery = tokio::select! {
                    biased;
                    fault = loss(&mut lost) => return Err(InletError(fault)),
                    delivery = subscription.next() => delivery.map_err(|fault| self.stream.error(fault))?,
                };
                let Some(entry) = delivery.map(incoming) else {
                    // Without any entry so far, the stream was empty or the reader was forgotten. It must miss nothing.
                    let start = self.last.map_or(Start::First, Start::At);
                    self.renewal = Some(self.stream.subscribe(start, self.subscription.take()));
                    continue;
                };
                self.last = offset_of(&entry);
                self.oldest = self.oldest.or(self.last);
                match subscription.repeated.take() {
                    None => return Ok(entry.body),
                    repeated if repeated == self.last => {}
                    Some(_) => {
                        self.subscription = None;
                        let cause = "the stream has dropped entries that were not read yet";
                        let remedy = "raise its limits of size and age";
                        return Err(self.stream.error(Fault::new(FaultKind::Other, cause, remedy)));
                    }
                }
            }
        }
        .boxed()
    }

    /// Reads one prefetch of entries on another channel. It acknowledges none, so the broker sends no more than those.
    fn earlier(&mut self) -> BoxFuture<'_, Result<Vec<Bytes>, InletError>> {
        async move {
            let mut entries = Vec::new();
            let Some(end) = self.oldest.filter(|oldest| *oldest > 0) else { return Ok(entries) };
            let subscribed = self.stream.subscribe(Start::At((end - i64::from(PREFETCH)).max(0)), None).await;
            let mut subscription = subscribed.map_err(|error| self.stream.error(error.into_fault()))??;
            loop {
                let delivery = delivered(subscription.consumer.next().await);
                let entry = incoming(delivery.map_err(|fault| self.stream.error(fault))?);
                let Some(offset) = offset_of(&entry).filter(|offset| *offset < end) else { return Ok(entries) };
                self.oldest = self.oldest.min(Some(offset));
                entries.push(entry.body);
                if offset + 1 == end {
                    return Ok(entries);
                }
            }
        }
        .boxed()
    }
}

fn delivered(item: Option<lapin::Result<Delivery>>) -> Result<Delivery, Fault> {
    let item = item.ok_or_else(|| {
        Fault::new(FaultKind::Other, "the broker cancelled the reader", "check that the stream exists")
    })?;
    item.map_err(|error| fault_of(&error))
}
