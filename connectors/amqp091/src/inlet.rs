//! The way in: a consumer on a channel of its own.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use connector_api::{Delivery, Inlet, InletError, InletOptions, reconnect};
use futures_util::future::BoxFuture;
use futures_util::stream::Peekable;
use futures_util::{FutureExt, StreamExt};
use lapin::options::{BasicConsumeOptions, BasicQosOptions};
use lapin::types::{FieldTable, ShortString};
use lapin::{Channel, Consumer};
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use tokio::time::{Sleep, sleep, timeout};

use crate::channels::Place;
use crate::decode::incoming;
use crate::deliveries::{Deliveries, Source};
use crate::departures::Departures;
use crate::error::describe;
use crate::lanes::NotOpened;
use crate::link::{Link, loss};
use crate::routes::Routes;
use crate::{CONNECTION_LOST, large, places};

/// The supervisor sees the end of a connection at the latest after its next look, and knows why.
const LOSS_LIMIT: Duration = Duration::from_secs(3);

/// Begins to consume. What is wrong with the queue is told by the inlet; an error is a reason to try again.
pub(crate) async fn inlet(
    link: Arc<Link>,
    options: InletOptions,
    routes: Arc<Routes>,
    departures: Arc<Departures>,
) -> Result<Box<dyn Inlet>, NotOpened> {
    let mut lost = link.lost.subscribe();
    let subscribed = tokio::select! {
        subscribed = subscribe(&link, &options) => subscribed,
        _ = lost.wait_for(Option::is_some) => return Err(NotOpened::Other(CONNECTION_LOST.to_owned())),
    };
    let InletOptions { route, address: queue, .. } = options;
    let mut inlet = AmqpInlet {
        route,
        queue,
        routes,
        steady: Box::pin(sleep(reconnect::STEADY)),
        took: false,
        state: State::Opening,
    };
    match subscribed {
        Ok((deliveries, consumer)) => {
            inlet.state = State::Open(Subscription {
                runtime: Handle::current(),
                deliveries,
                consumer: Some(Box::new(consumer)),
                lost,
                departures,
            });
        }
        Err(NoConsumer::Refused(reason)) => drop(inlet.fail(reason)),
        Err(NoConsumer::NotOpened(reason)) => return Err(reason),
    }
    Ok(Box::new(inlet))
}

/// Why there is no consumer.
enum NoConsumer {
    /// The broker does not want it.
    Refused(String),
    NotOpened(NotOpened),
}

impl From<lapin::Error> for NoConsumer {
    fn from(error: lapin::Error) -> Self {
        if error.is_amqp_soft_error() { Self::Refused(describe(&error)) } else { Self::NotOpened(error.into()) }
    }
}

impl From<NotOpened> for NoConsumer {
    fn from(reason: NotOpened) -> Self {
        Self::NotOpened(reason)
    }
}

type Subscribed = (Arc<Deliveries>, Peekable<Consumer>);

async fn subscribe(link: &Link, options: &InletOptions) -> Result<Subscribed, NoConsumer> {
    let InletOptions { route, address, prefetch } = options;
    let queue = ShortString::try_new(address.as_str()).map_err(|_| {
        NoConsumer::Refused(format!("the name of the queue has {} bytes, and AMQP allows 255", address.len()))
    })?;
    let _request = link.backlog().request();
    let (channel, place) = link.channel().await?;
    let may_inspect = match places::inspect(&channel, &queue).await {
        Ok(_) => true,
        // Some releases don't tell everybody, and have closed the channel.
        Err(error) if places::refuses_access(&error) => false,
        Err(error) => return Err(error.into()),
    };
    // A prefetch of 0 would mean without a bound.
    let source = Source { queue, prefetch: (*prefetch).max(1), may_inspect };
    if may_inspect {
        let (deliveries, mut consumer) = consume(link, (channel, place), &source, route).await?;
        if !may_be_stream(&deliveries, &mut consumer).await? {
            return Ok((deliveries, consumer));
        }
        drop(deliveries.channel.close(200, "OK".into()).await);
    } else {
        drop((channel, place));
    }
    if places::is_stream(link, &source.queue).await? {
        return Err(NoConsumer::Refused(places::stream(address)));
    }
    consume(link, link.channel().await?, &source, route).await
}

/// A stream counts no consumers; nor does a quorum queue that has just lost its leader. The count may be behind more
/// deliveries than the backlog holds, so a first delivery without a stream offset decides as well.
async fn may_be_stream(deliveries: &Deliveries, consumer: &mut Peekable<Consumer>) -> lapin::Result<bool> {
    let has_offset = async {
        let first = Pin::new(consumer).peek().await?.as_ref().ok()?;
        let (properties, _) = large::unpack(first.properties.clone(), first.data.clone().into());
        Some(properties.headers().as_ref().is_some_and(|headers| headers.contains_key("x-stream-offset")))
    };
    tokio::select! {
        biased;
        Some(false) = has_offset => Ok(false),
        queue = places::inspect(&deliveries.channel, &deliveries.source.queue) => Ok(queue?.consumer_count() == 0),
    }
}

async fn consume(
    link: &Link,
    channel: (Channel, Place),
    source: &Source,
    route: &str,
) -> Result<Subscribed, NoConsumer> {
    let deliveries = Deliveries::new(channel, source.clone(), link.backlog());
    link.register(&deliveries);
    let channel = &deliveries.channel;
    channel.basic_qos(source.prefetch, BasicQosOptions::default()).await?;
    let (options, arguments) = (BasicConsumeOptions::default(), FieldTable::default());
    let consumer = channel.basic_consume(source.queue.clone(), consumer_tag(route), options, arguments).await?;
    Ok((deliveries, consumer.peekable()))
}

/// What operators see in the broker's list of consumers.
fn consumer_tag(route: &str) -> ShortString {
    let mut tag = format!("mqbridge {route}");
    tag.truncate(tag.floor_char_boundary(0xFF));
    ShortString::try_new(tag).unwrap_or_default()
}

struct AmqpInlet {
    route: String,
    queue: String,
    routes: Arc<Routes>,
    /// Ends when it has lasted so long that its end is not the same trouble again.
    steady: Pin<Box<Sleep>>,
    /// Something was received: the same holds.
    took: bool,
    state: State,
}

enum State {
    Opening,
    Open(Subscription),
    Failed(InletError),
}

impl Inlet for AmqpInlet {
    fn receive(&mut self) -> BoxFuture<'_, Result<Delivery, InletError>> {
        async move {
            let subscription = match &mut self.state {
                State::Open(subscription) => subscription,
                State::Failed(error) => return Err(error.clone()),
                State::Opening => return Err(InletError::new("it was never opened")),
            };
            match subscription.next().await {
                Ok(delivery) => {
                    let receipt = subscription.deliveries.receipt(delivery.delivery_tag);
                    if !std::mem::replace(&mut self.took, true) {
                        self.routes.forgive(&self.route);
                    }
                    Ok(Delivery { message: incoming(delivery), receipt })
                }
                Err(End::Channel(reason)) => Err(self.fail(reason)),
                Err(End::Cancelled) => {
                    // Since 4.3 a consumer timeout is told so, and that takes an open delivery.
                    let or = if subscription.deliveries.are_settled() {
                        ""
                    } else {
                        " Or did a delivery stay open for longer than its consumer_timeout?"
                    };
                    let queue = &self.queue;
                    let reason = format!("the broker cancelled the consumer of queue {queue:?}: was it deleted?{or}");
                    Err(self.fail(reason))
                }
                Err(End::Connection(reason)) => Err(self.end(reason)),
            }
        }
        .boxed()
    }

    fn close(mut self: Box<Self>) -> BoxFuture<'static, ()> {
        let state = std::mem::replace(&mut self.state, State::Opening);
        async move {
            let State::Open(mut subscription) = state else { return };
            if let Some(told) = subscription.depart() {
                // An error is what tells: there is nothing to say.
                let _ = told.await;
            }
        }
        .boxed()
    }
}

impl AmqpInlet {
    /// The queue or its consumer is in trouble, while the connection is there.
    fn fail(&mut self, reason: String) -> InletError {
        if self.steady.as_mut().now_or_never().is_some() {
            self.routes.forgive(&self.route);
        }
        self.routes.failed(&self.route);
        let (route, queue) = (self.route.as_str(), self.queue.as_str());
        tracing::warn!(event = "inlet_failed", route, queue, reason, "the broker delivers nothing from the queue");
        self.end(reason)
    }

    fn end(&mut self, reason: String) -> InletError {
        let error = InletError { reason };
        self.state = State::Failed(error.clone());
        error
    }
}

impl fmt::Debug for AmqpInlet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AmqpInlet").field("route", &self.route).field("queue", &self.queue).finish_non_exhaustive()
    }
}

/// Why no more deliveries come.
enum End {
    /// The broker closed the channel.
    Channel(String),
    /// The broker ended the consumer.
    Cancelled,
    Connection(String),
}

struct Subscription {
    /// The inlet may be dropped on any thread.
    runtime: Handle,
    /// Lives as long as one of them is open: with its channel, the broker puts back whatever is not settled.
    deliveries: Arc<Deliveries>,
    /// Until it ends.
    consumer: Option<Box<Peekable<Consumer>>>,
    lost: watch::Receiver<Option<String>>,
    departures: Arc<Departures>,
}

impl Subscription {
    /// Cancel safe: whatever ends it is found again.
    async fn next(&mut self) -> Result<lapin::message::Delivery, End> {
        loop {
            let Some(consumer) = &mut self.consumer else { return Err(End::Cancelled) };
            self.deliveries.give_back();
            let item = tokio::select! {
                biased;
                reason = loss(&mut self.lost) => return Err(End::Connection(reason)),
                item = consumer.next() => item,
                () = self.deliveries.moved() => continue,
            };
            let is_open = self.deliveries.channel.status().connected();
            match item {
                // On a channel that is gone it can't be settled, and comes again on another.
                Some(Ok(_)) if !is_open => self.deliveries.account.release_oldest(),
                Some(Ok(delivery)) => return Ok(delivery),
                Some(Err(error)) if error.is_amqp_soft_error() => return Err(End::Channel(describe(&error))),
                None if is_open => return Err(End::Cancelled),
                Some(Err(_)) | None => {
                    let reason = timeout(LOSS_LIMIT, loss(&mut self.lost)).await;
                    return Err(End::Connection(reason.unwrap_or_else(|_| "the channel is closed".to_owned())));
                }
            }
        }
    }

    /// Begins to give back what nobody has received, which goes on whether anybody waits for it or not. `None` when that was
    /// done before.
    fn depart(&mut self) -> Option<oneshot::Receiver<()>> {
        let consumer = self.consumer.take()?;
        Some(self.departures.begin(&self.runtime, Arc::clone(&self.deliveries), *consumer, self.lost.clone()))
    }
}

/// What nobody has received goes back; what is open stays so.
impl Drop for Subscription {
    fn drop(&mut self) {
        drop(self.depart());
    }
}
