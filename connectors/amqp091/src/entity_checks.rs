//! Checks that exchanges and queues exist, and that queues are not streams.

use std::time::Duration;

use connector_api::{BrokerEntity, Fault, FaultKind, QueueCounts};
use lapin::ErrorKind;
use lapin::protocol::{AMQPErrorKind, AMQPSoftError};
use lapin::types::{AMQPValue, FieldTable, ShortString};

use crate::broker_channel::BrokerChannel;
use crate::connection::BrokerConnection;
use crate::error::{OpenError, absence, describe};

/// A consumer that is counted this often is not one whose channel has just closed.
const CONSUMER_POLLS: u32 = 20;
const CONSUMER_POLL_INTERVAL: Duration = Duration::from_millis(25);

/// Returns why an exchange or queue is missing or unusable, or an error if the connection fails.
pub(crate) async fn missing(link: &BrokerConnection, entity: &BrokerEntity) -> Result<Option<Fault>, OpenError> {
    let (BrokerEntity::Exchange(name) | BrokerEntity::Queue(name)) = entity;
    let Ok(short) = ShortString::try_new(name.as_str()) else {
        let reason = format!("{entity}: AMQP allows names of at most 255 bytes, but this one has {}", name.len());
        return Ok(Some(Fault::plain(FaultKind::Other, reason)));
    };
    if matches!(entity, BrokerEntity::Exchange(name) if name.is_empty()) {
        return Ok(None);
    }
    let channel = link.spare_channel().await?;
    match channel.look(entity, short).await {
        Ok(()) => {
            link.keep(channel);
            Ok(None)
        }
        // The broker has closed the channel.
        Err(error) if error.is_amqp_soft_error() => {
            let hint = if refuses_access(&error) { NO_PERMISSION_HINT } else { "" };
            let reason = format!("{entity}: {}{hint}", describe(&error));
            let Some(cause) = absence(&error) else { return Ok(Some(Fault::plain(FaultKind::Other, reason))) };
            let fault = Fault::plain(FaultKind::Other, format!("{entity}: {cause}")).because(reason);
            Ok(Some(fault.edit(|it| it.subject = entity.to_string())))
        }
        Err(error) => Err(error.into()),
    }
}

/// The hint appended when the broker refuses a passive declaration.
const NO_PERMISSION_HINT: &str = "; the user has no permission for it, or RabbitMQ is 4.2.6 or 4.3.0, which require the \
     configure permission for this check";

pub(crate) fn refuses_access(error: &lapin::Error) -> bool {
    let ErrorKind::ProtocolError(refusal) = error.kind() else { return false };
    matches!(refusal.kind(), AMQPErrorKind::Soft(AMQPSoftError::ACCESSREFUSED))
}

/// Counts a queue on a channel that stays open for the next call. Returns `None` if the broker refuses.
pub(crate) async fn poll_counts(link: &BrokerConnection, queue: &str) -> Result<Option<QueueCounts>, OpenError> {
    let Ok(queue) = ShortString::try_new(queue) else { return Ok(None) };
    let _request = link.backlog().request();
    let channel = link.spare_channel().await?;
    match channel.counts(&queue).await {
        Ok(counts) => {
            link.keep(channel);
            Ok(Some(counts))
        }
        Err(error) if error.is_amqp_soft_error() => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Waits until the queue counts no consumer whose channel has just closed, and returns whether one remains. RabbitMQ
/// confirms a close before a quorum queue has taken back that channel's messages, so a new consumer would get later ones
/// first.
pub(crate) async fn wait_for_closed_consumers(channel: &BrokerChannel, queue: &ShortString) -> lapin::Result<bool> {
    for _ in 0..CONSUMER_POLLS {
        if channel.counts(queue).await?.consumers == 0 {
            return Ok(false);
        }
        tokio::time::sleep(CONSUMER_POLL_INTERVAL).await;
    }
    Ok(true)
}

/// Returns why a queue cannot be consumed if it is a stream, or an error if the connection fails.
pub(crate) async fn unfit(link: &BrokerConnection, entity: &BrokerEntity) -> Result<Option<Fault>, OpenError> {
    let (BrokerEntity::Exchange(name) | BrokerEntity::Queue(name)) = entity;
    // A name that is too long is reported as missing instead.
    let Ok(queue) = ShortString::try_new(name.as_str()) else { return Ok(None) };
    Ok(is_stream(link, &queue).await?.then(|| stream(name)))
}

/// Returns the fault of a source queue that is a stream.
pub(crate) fn stream(queue: &str) -> Fault {
    let cause =
        format!("queue {queue:?} is a stream, which keeps consumed messages, so new ones cannot be told from old ones");
    Fault::new(FaultKind::Other, cause, "use a shovel to copy its messages to a quorum queue, and consume from that")
}

/// Returns whether the queue is a stream.
///
/// AMQP cannot query a queue's type. But only a stream accepts `x-stream-offset`, and a stream refuses a consumer
/// without a prefetch. So a consumer with an offset and no prefetch is refused by every queue type, and the reply text
/// reveals the type. The broker logs the refusal, so call this only for suspected streams.
///
/// Other brokers are not asked. LavinMQ, for one, would accept that consumer and deliver the whole queue to it.
pub(crate) async fn is_stream(link: &BrokerConnection, queue: &ShortString) -> Result<bool, OpenError> {
    if !link.is_rabbitmq() {
        return Ok(false);
    }
    let channel = link.channel().await?;
    channel.qos(0).await?;
    let mut arguments = FieldTable::default();
    arguments.insert("x-stream-offset".into(), AMQPValue::LongString("next".into()));
    match channel.consume(queue, "".into(), arguments).await {
        Ok(_) => Ok(false),
        Err(error) if error.is_amqp_soft_error() => Ok(describe(&error).contains("prefetch count is not set")),
        Err(error) => Err(error.into()),
    }
}
