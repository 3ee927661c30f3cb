//! Reads a RabbitMQ stream from its oldest entry, on a channel of its own.
//!
//! A node that was cut off from its cluster forgets its readers, and tells them nothing. So a reader that gets no entry
//! subscribes again, at the last one that it has read.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use connector_api::{InletError, StreamReader, Value};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt};
use lapin::message::Delivery;
use lapin::options::{BasicAckOptions, BasicConsumeOptions, BasicQosOptions};
use lapin::types::{AMQPValue, FieldTable, ShortString};
use lapin::{Channel, Consumer};
use tokio::time::{Sleep, sleep};

use crate::CONNECTION_LOST;
use crate::channels::ChannelPermit;
use crate::connection::{BrokerConnection, loss};
use crate::decode::incoming;
use crate::error::describe;
use crate::inlet::consumer_tag;
use crate::pool::OpenError;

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
type Opened<T> = Result<Result<T, InletError>, OpenError>;

pub(crate) async fn open(link: Arc<BrokerConnection>, route: &str, name: &str) -> Opened<Box<dyn StreamReader>> {
    let Ok(name) = ShortString::try_new(name) else {
        return Ok(Err(InletError::new("the name is longer than the 255 bytes that AMQP allows")));
    };
    let stream = Stream { link, name, tag: consumer_tag(route) };
    let subscribed = stream.subscribe(None, None).await?;
    Ok(subscribed.map(|it| Box::new(Reader { stream, subscription: Some(it), renewal: None, last: None }) as _))
}

#[derive(Clone)]
struct Stream {
    link: Arc<BrokerConnection>,
    name: ShortString,
    tag: ShortString,
}

struct Subscription {
    consumer: Consumer,
    channel: Channel,
    /// The offset of an entry that was read before, and that must come first.
    repeated: Option<i64>,
    unacknowledged: Option<u64>,
    /// Elapses [`MAX_SILENCE`] after the reader has begun to wait, however often its caller cancels that.
    silence: Option<Pin<Box<Sleep>>>,
    _permit: ChannelPermit,
}

struct Reader {
    stream: Stream,
    /// `None` during a renewal, and after one has failed.
    subscription: Option<Subscription>,
    renewal: Option<BoxFuture<'static, Opened<Subscription>>>,
    /// The offset of the last entry.
    last: Option<i64>,
}

impl Stream {
    /// Closes `former` first, because the broker may limit channels. It runs in a task, because lapin's `basic_consume`
    /// is not cancel safe.
    fn subscribe(&self, offset: Option<i64>, former: Option<Subscription>) -> BoxFuture<'static, Opened<Subscription>> {
        let (stream, mut lost) = (self.clone(), self.link.lost.subscribe());
        let subscribing = async move {
            let Some(former) = former else { return stream.consume(offset).await };
            // An error means that it is closed already.
            let _ = former.channel.close(200, "OK".into()).await;
            drop(former);
            for _ in 0..RENEWAL_RETRIES {
                match stream.consume(offset).await? {
                    Ok(subscription) => return Ok(Ok(subscription)),
                    Err(_) => sleep(RENEWAL_PAUSE).await,
                }
            }
            stream.consume(offset).await
        };
        let task = tokio::spawn(async move {
            tokio::select! {
                opened = subscribing => opened,
                _ = loss(&mut lost) => Err(OpenError::Other(CONNECTION_LOST.to_owned())),
            }
        });
        task.map(|ended| ended.unwrap_or_else(|error| Err(OpenError::Other(error.to_string())))).boxed()
    }

    async fn consume(&self, repeated: Option<i64>) -> Opened<Subscription> {
        let (channel, permit) = self.link.channel().await?;
        channel.basic_qos(PREFETCH, BasicQosOptions::default()).await?;
        // Other kinds of queue refuse this argument.
        let mut arguments = FieldTable::default();
        arguments.insert(OFFSET.into(), repeated.map_or(AMQPValue::LongString("first".into()), AMQPValue::LongLongInt));
        match channel
            .basic_consume(self.name.clone(), self.tag.clone(), BasicConsumeOptions::default(), arguments)
            .await
        {
            Ok(consumer) => Ok(Ok(Subscription {
                consumer,
                channel,
                repeated,
                unacknowledged: None,
                silence: None,
                _permit: permit,
            })),
            Err(error) if error.is_amqp_soft_error() => Ok(Err(InletError::new(describe(&error)))),
            Err(error) => Err(error.into()),
        }
    }
}

impl Subscription {
    /// Returns `None` after [`MAX_SILENCE`]. Cancel safe.
    async fn next(&mut self) -> Result<Option<Delivery>, InletError> {
        let ready = self.consumer.next().now_or_never();
        // The broker's `consumer_timeout` applies to a stream too, so no entry stays open while the reader waits.
        if let Some(tag) = self.unacknowledged.take_if(|tag| ready.is_none() || *tag % ACK_INTERVAL == 0) {
            // The first poll hands the frame to lapin. A failure also ends the consumer.
            drop(self.channel.basic_ack(tag, BasicAckOptions { multiple: true }).now_or_never());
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
        let item =
            item.ok_or_else(|| InletError::new("the broker cancelled the reader; the stream may have been deleted"))?;
        let delivery = item.map_err(|error| InletError::new(describe(&error)))?;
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
                    self.subscription = Some(renewed.map_err(|error| InletError::new(error.to_string()))??);
                }
                let subscription =
                    self.subscription.as_mut().ok_or_else(|| InletError::new("the reader has failed"))?;
                let delivery = tokio::select! {
                    biased;
                    reason = loss(&mut lost) => return Err(InletError::new(reason)),
                    delivery = subscription.next() => delivery?,
                };
                let Some(entry) = delivery.map(incoming) else {
                    self.renewal = Some(self.stream.subscribe(self.last, self.subscription.take()));
                    continue;
                };
                self.last = if let Some(Value::Int(offset)) = entry.headers.get(OFFSET) { Some(*offset) } else { None };
                match subscription.repeated.take() {
                    None => return Ok(entry.body),
                    repeated if repeated == self.last => {}
                    Some(_) => {
                        self.subscription = None;
                        return Err(InletError::new("the stream has dropped entries that were not read yet"));
                    }
                }
            }
        }
        .boxed()
    }
}
