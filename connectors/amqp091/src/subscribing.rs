//! Subscribes to a queue without endangering the other consumers of the connection.
//!
//! RabbitMQ closes the whole connection if it cannot add a consumer, as to a quorum queue without a leader. AMQP cannot
//! tell such a queue from an empty one, and a trial can use up one return of its messages or delete an auto-delete queue.
//! So trials begin only after the first such failure: for the route that has caused it, and for all queues that look empty.

use std::pin::Pin;
use std::sync::Arc;

use connector_api::{Fault, FaultKind, InletOptions, QueueCounts};
use futures_util::StreamExt;
use futures_util::stream::Peekable;
use lapin::Consumer;
use lapin::types::{FieldTable, ShortString};

use crate::broker_channel::BrokerChannel;
use crate::connection::BrokerConnection;
use crate::deliveries::{ChannelDeliveries, ConsumedQueue};
use crate::entity_checks;
use crate::error::{OpenError, fault_of, is_failed_request, names_another_queue};
use crate::route_failures::RouteFailures;
use crate::side_connections::SideConnections;

/// The reason why `basic.consume` did not succeed.
pub(crate) enum SubscribeError {
    /// The broker refused the consumer, or the queue is unsuitable.
    Refused(Fault),
    NotOpened(OpenError),
}

impl From<lapin::Error> for SubscribeError {
    fn from(error: lapin::Error) -> Self {
        if error.is_amqp_soft_error() { Self::Refused(fault_of(&error)) } else { Self::NotOpened(error.into()) }
    }
}

impl From<OpenError> for SubscribeError {
    fn from(reason: OpenError) -> Self {
        Self::NotOpened(reason)
    }
}

type ActiveSubscription = (Arc<ChannelDeliveries>, Peekable<Consumer>);

pub(crate) struct Subscriber {
    pub(crate) routes: Arc<RouteFailures>,
    pub(crate) side: Arc<SideConnections>,
}

impl Subscriber {
    pub(crate) async fn subscribe(
        &self,
        link: &BrokerConnection,
        options: &InletOptions,
    ) -> Result<ActiveSubscription, SubscribeError> {
        let InletOptions { route, address, .. } = options;
        let queue = ShortString::try_new(address.as_str()).map_err(|_| {
            let cause = format!("the queue name has {} bytes, but AMQP allows at most 255", address.len());
            SubscribeError::Refused(Fault::new(FaultKind::Other, cause, "correct from.queue"))
        })?;
        if self.routes.is_isolated(route) || self.routes.has_trouble() {
            Box::pin(self.try_aside(link, options, &queue)).await.map_err(SubscribeError::Refused)?;
        }
        let subscribed = subscribe_on(link, queue, options).await;
        match subscribed {
            Err(SubscribeError::NotOpened(OpenError::Unanswered(fault))) => {
                self.routes.on_unanswered(route, link);
                return Err(SubscribeError::Refused(fault));
            }
            Err(SubscribeError::NotOpened(OpenError::Other(ref reason))) if is_failed_request(reason) => {
                self.routes.on_connection_closed();
                // All pending requests fail with the same reply.
                if !names_another_queue(reason, address) {
                    self.routes.isolate(route);
                }
            }
            _ => {}
        }
        subscribed
    }

    /// Counts a queue without consuming from it.
    pub(crate) async fn counts(
        &self,
        link: &BrokerConnection,
        route: &str,
        queue: &str,
    ) -> Result<Option<QueueCounts>, OpenError> {
        if self.routes.is_isolated(route)
            && let Ok(side) = Box::pin(self.side.open(&link.peer, true)).await
        {
            let counts = entity_checks::poll_counts(&side.link, queue).await;
            side.close().await;
            // A queue without a leader answers this too.
            if counts.is_ok() && !self.routes.has_trouble() {
                self.routes.end_isolation(route);
            }
            return counts;
        }
        entity_checks::poll_counts(link, queue).await
    }

    /// Fails if a subscription would harm the shared connection. Without a side connection, the route has to risk it.
    async fn try_aside(
        &self,
        link: &BrokerConnection,
        options: &InletOptions,
        queue: &ShortString,
    ) -> Result<(), Fault> {
        let route = &options.route;
        let Ok(side) = self.side.open(&link.peer, self.routes.pause(route).is_some()).await else { return Ok(()) };
        // It has the consumer, which lapin would cancel if it were dropped first.
        let tried = trial(&side.link, queue, options, self.routes.is_isolated(route)).await;
        side.close().await;
        let fault = match tried {
            Err(SubscribeError::NotOpened(OpenError::Unanswered(fault))) => fault,
            Err(SubscribeError::NotOpened(OpenError::Other(reason))) if is_failed_request(&reason) => {
                self.routes.on_connection_closed();
                let cause = format!("queue {:?} takes no consumer, probably because it has no leader", queue.as_str());
                let remedy = "start the broker nodes that are down; the route tries again by itself";
                Fault::new(FaultKind::Other, &cause, remedy).because(format!("{cause} ({reason})"))
            }
            // The subscription itself reports any other error.
            _ => {
                self.routes.end_isolation(route);
                return Ok(());
            }
        };
        self.routes.isolate(route);
        Err(fault)
    }
}

/// Subscribes until the connection is closed, which returns the messages that the consumer may get.
async fn trial(
    link: &BrokerConnection,
    queue: &ShortString,
    InletOptions { route, prefetch, .. }: &InletOptions,
    has_failed: bool,
) -> Result<Option<Consumer>, SubscribeError> {
    let counts = entity_checks::poll_counts(link, queue.as_str()).await?;
    if !has_failed && counts != Some(QueueCounts { ready: 0, consumers: 0 }) {
        return Ok(None);
    }
    let channel = link.spare_channel().await?;
    // With a smaller prefetch, it would take only some returned messages, and a quorum queue would put those last.
    let prefetch = (*prefetch).max(1);
    channel.qos(prefetch).await?;
    let mut consumer = channel.consume(queue, consumer_tag(route), FieldTable::default()).await?;
    // `consume-ok` is sent before the queue has answered.
    tokio::select! {
        answer = channel.qos(prefetch) => answer?,
        Some(Ok(_)) = consumer.next() => {}
    }
    Ok(Some(consumer))
}

async fn subscribe_on(
    link: &BrokerConnection,
    queue: ShortString,
    InletOptions { route, address, prefetch }: &InletOptions,
) -> Result<ActiveSubscription, SubscribeError> {
    let _request = link.backlog().request();
    let channel = link.channel().await?;
    let (may_inspect, had_consumer) = match entity_checks::wait_for_closed_consumers(&channel, &queue).await {
        Ok(had_consumer) => (true, had_consumer),
        // Some RabbitMQ releases require the configure permission for this. The refusal has closed the channel.
        Err(error) if entity_checks::refuses_access(&error) => (false, false),
        Err(error) => return Err(error.into()),
    };
    // A prefetch of 0 would mean unlimited.
    let source = ConsumedQueue { queue, prefetch: (*prefetch).max(1), may_inspect, had_consumer };
    if may_inspect {
        let (deliveries, mut consumer) = consume(link, channel, &source, route).await?;
        let may_be_stream = may_be_stream(&deliveries, &mut consumer).await;
        if may_be_stream == Ok(false) {
            return Ok((deliveries, consumer));
        }
        // Before the consumer is dropped, which would cancel it and return its deliveries one by one.
        drop(deliveries.channel.close().await);
        may_be_stream?;
    } else {
        drop(channel);
    }
    if entity_checks::is_stream(link, &source.queue).await? {
        return Err(SubscribeError::Refused(entity_checks::stream(address)));
    }
    consume(link, link.channel().await?, &source, route).await
}

/// Returns whether the queue may be a stream. A stream reports zero consumers, but so does a quorum queue that has just
/// lost its leader. The reply may be queued behind more deliveries than the backlog holds, so a first delivery without
/// a stream offset also rules out a stream.
async fn may_be_stream(deliveries: &ChannelDeliveries, consumer: &mut Peekable<Consumer>) -> lapin::Result<bool> {
    let has_offset = async {
        let first = Pin::new(consumer).peek().await?.as_ref().ok()?;
        Some(first.properties.headers().as_ref().is_some_and(|headers| headers.contains_key("x-stream-offset")))
    };
    tokio::select! {
        biased;
        Some(false) = has_offset => Ok(false),
        counts = deliveries.counts() => Ok(counts?.consumers == 0),
    }
}

async fn consume(
    link: &BrokerConnection,
    channel: BrokerChannel,
    source: &ConsumedQueue,
    route: &str,
) -> Result<ActiveSubscription, SubscribeError> {
    let deliveries = ChannelDeliveries::new(channel, source.clone(), link.backlog());
    link.register(&deliveries);
    deliveries.channel.qos(source.prefetch).await?;
    let consumer = deliveries.channel.consume(&source.queue, consumer_tag(route), FieldTable::default()).await?;
    Ok((deliveries, consumer.peekable()))
}

/// Returns the tag that operators see in the broker's list of consumers.
pub(crate) fn consumer_tag(route: &str) -> ShortString {
    let mut tag = format!("mqbridge {route}");
    tag.truncate(tag.floor_char_boundary(0xFF));
    ShortString::try_new(tag).unwrap_or_default()
}
