//! Whether exchanges and queues are there, and of the right kind.

use std::sync::Arc;

use connector_api::Place;
use lapin::options::{BasicConsumeOptions, BasicQosOptions, ExchangeDeclareOptions, QueueDeclareOptions};
use lapin::protocol::{AMQPErrorKind, AMQPSoftError};
use lapin::types::{AMQPValue, FieldTable, ShortString};
use lapin::{Channel, ErrorKind, ExchangeKind, Queue};

use crate::error::describe;
use crate::lanes::NotOpened;
use crate::link::Link;

/// A sentence for each place that is missing; an error when the connection fails on the way.
pub(crate) async fn missing(link: Arc<Link>, wanted: &[Place]) -> Result<Vec<String>, String> {
    let mut missing = Vec::new();
    let mut channel: Option<Channel> = None;
    for place in wanted {
        let (Place::Exchange(name) | Place::Queue(name)) = place;
        let Ok(short) = ShortString::try_new(name.as_str()) else {
            missing.push(format!("{place}: AMQP allows names of 255 bytes, and this one has {}", name.len()));
            continue;
        };
        if matches!(place, Place::Exchange(name) if name.is_empty()) {
            continue;
        }
        let open = match channel.take() {
            Some(open) => open,
            None => link.connection.create_channel().await.map_err(|error| describe(&error))?,
        };
        match look(&open, place, short).await {
            Ok(()) => channel = Some(open),
            // The broker has closed the channel.
            Err(error) if error.is_amqp_soft_error() => {
                let hint = if refuses_access(&error) { NO_RIGHT } else { "" };
                missing.push(format!("{place}: {}{hint}", describe(&error)));
            }
            Err(error) => return Err(describe(&error)),
        }
    }
    Ok(missing)
}

/// What a refused look means.
const NO_RIGHT: &str =
    "; the user has no right to it, or RabbitMQ is 4.2.6 or 4.3.0, which let only those look who may configure";

pub(crate) fn refuses_access(error: &lapin::Error) -> bool {
    let ErrorKind::ProtocolError(refusal) = error.kind() else { return false };
    matches!(refusal.kind(), AMQPErrorKind::Soft(AMQPSoftError::ACCESSREFUSED))
}

/// A passive declaration changes nothing, and needs no right to configure with most releases.
pub(crate) async fn look(channel: &Channel, place: &Place, name: ShortString) -> lapin::Result<()> {
    match place {
        Place::Exchange(_) => {
            let passive = ExchangeDeclareOptions { passive: true, ..ExchangeDeclareOptions::default() };
            // The kind is not looked at.
            channel.exchange_declare(name, ExchangeKind::Direct, passive, FieldTable::default()).await
        }
        Place::Queue(_) => inspect(channel, &name).await.map(drop),
    }
}

/// Counts the ready messages and the consumers of a queue.
pub(crate) async fn inspect(channel: &Channel, queue: &ShortString) -> lapin::Result<Queue> {
    let passive = QueueDeclareOptions { passive: true, ..QueueDeclareOptions::default() };
    channel.queue_declare(queue.clone(), passive, FieldTable::default()).await
}

/// A sentence for each of these queues that is a stream; an error when the connection fails on the way.
pub(crate) async fn streams(link: Arc<Link>, queues: &[String]) -> Result<Vec<String>, String> {
    let mut streams = Vec::new();
    for name in queues {
        // A name that is too long is missing.
        let Ok(queue) = ShortString::try_new(name.as_str()) else { continue };
        if is_stream(&link, &queue).await.map_err(|error| error.to_string())? {
            streams.push(stream(name));
        }
    }
    Ok(streams)
}

/// Why nothing is taken from a stream.
pub(crate) fn stream(queue: &str) -> String {
    format!(
        "queue {queue:?} is a stream: it keeps what was taken from it, so that nobody would know what is new; let a shovel copy \
         its messages to a quorum queue, and take them from there"
    )
}

/// AMQP has no question for the kind of a queue. But only a stream lets a consumer say where it begins, and refuses one without
/// a prefetch: with both, no kind of queue begins to deliver, and what the broker says tells the kind. It writes that into its
/// log, so that only those are asked who may be streams.
pub(crate) async fn is_stream(link: &Link, queue: &ShortString) -> Result<bool, NotOpened> {
    let (channel, _place) = link.channel().await?;
    channel.basic_qos(0, BasicQosOptions::default()).await?;
    let mut arguments = FieldTable::default();
    arguments.insert("x-stream-offset".into(), AMQPValue::LongString("next".into()));
    match channel.basic_consume(queue.clone(), "".into(), BasicConsumeOptions::default(), arguments).await {
        Ok(_) => Ok(false),
        Err(error) if error.is_amqp_soft_error() => Ok(describe(&error).contains("prefetch count is not set")),
        Err(error) => Err(error.into()),
    }
}
