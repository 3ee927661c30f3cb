//! Reads a RabbitMQ stream from its oldest entry, on a channel of its own.

use std::sync::Arc;

use bytes::Bytes;
use connector_api::{InletError, StreamReader};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt};
use lapin::options::{BasicAckOptions, BasicConsumeOptions, BasicQosOptions};
use lapin::types::{AMQPValue, FieldTable, ShortString};
use lapin::{Channel, Consumer};
use tokio::sync::watch;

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

type Opened = Result<Box<dyn StreamReader>, InletError>;

/// Starts reading. The inner error is the broker's refusal; after the outer one, the caller should retry.
pub(crate) async fn open(link: Arc<BrokerConnection>, route: &str, name: &str) -> Result<Opened, OpenError> {
    let Ok(name) = ShortString::try_new(name) else {
        return Ok(Err(InletError::new("the name is longer than the 255 bytes that AMQP allows")));
    };
    let tag = consumer_tag(route);
    // In a task, because lapin's `basic_consume` is not cancel safe.
    let opening = tokio::spawn(async move {
        let mut lost = link.lost.subscribe();
        tokio::select! {
            opened = subscribe(&link, name, tag) => opened,
            _ = loss(&mut lost) => Err(OpenError::Other(CONNECTION_LOST.to_owned())),
        }
    });
    opening.await.unwrap_or_else(|error| Err(OpenError::Other(error.to_string())))
}

async fn subscribe(link: &BrokerConnection, name: ShortString, tag: ShortString) -> Result<Opened, OpenError> {
    let (channel, permit) = link.channel().await?;
    channel.basic_qos(PREFETCH, BasicQosOptions::default()).await?;
    // Other kinds of queue refuse this argument.
    let mut arguments = FieldTable::default();
    arguments.insert("x-stream-offset".into(), AMQPValue::LongString("first".into()));
    match channel.basic_consume(name, tag, BasicConsumeOptions::default(), arguments).await {
        Ok(consumer) => Ok(Ok(Box::new(Reader { consumer, channel, lost: link.lost.subscribe(), _permit: permit }))),
        Err(error) if error.is_amqp_soft_error() => Ok(Err(InletError::new(describe(&error)))),
        Err(error) => Err(error.into()),
    }
}

struct Reader {
    consumer: Consumer,
    channel: Channel,
    lost: watch::Receiver<Option<String>>,
    _permit: ChannelPermit,
}

impl StreamReader for Reader {
    fn next(&mut self) -> BoxFuture<'_, Result<Bytes, InletError>> {
        async move {
            let delivery = tokio::select! {
                biased;
                reason = loss(&mut self.lost) => return Err(InletError::new(reason)),
                item = self.consumer.next() => match item {
                    Some(delivery) => delivery.map_err(|error| InletError::new(describe(&error)))?,
                    None => return Err(InletError::new("the broker cancelled the reader; the stream may have been deleted")),
                },
            };
            if delivery.delivery_tag % ACK_INTERVAL == 0 {
                // The first poll hands the frame to lapin. A failure also ends the consumer.
                drop(self.channel.basic_ack(delivery.delivery_tag, BasicAckOptions { multiple: true }).now_or_never());
            }
            Ok(incoming(delivery).body)
        }
        .boxed()
    }
}
