//! The inlet: a consumer on its own channel.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use connector_api::{Delivery, Fault, FaultKind, Inlet, InletError, InletOptions, QueueCounts, Reporter, reconnect};
use futures_util::future::BoxFuture;
use futures_util::stream::Peekable;
use futures_util::{FutureExt, StreamExt};
use lapin::options::BasicPublishOptions;
use lapin::types::ShortString;
use lapin::{BasicProperties, Consumer};
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use tokio::time::{Sleep, sleep, timeout};

use crate::closing_inlets::ClosingInlets;
use crate::connection::{BrokerConnection, loss};
use crate::decode::incoming;
use crate::deliveries::{ChannelDeliveries, window};
use crate::error::{OpenError, closed_channel, fault_of};
use crate::route_failures::RouteFailures;
use crate::subscribing::{SubscribeError, Subscriber, consumer_tag};

/// How long to wait for the supervisor's periodic check to report why a connection was lost.
const LOSS_LIMIT: Duration = Duration::from_secs(3);
/// Without a consumer, lapin does not report that the broker has closed the channel.
const CHANNEL_CHECK: Duration = Duration::from_millis(250);

/// Starts consuming. Problems with the queue are reported through the returned inlet; an `Err` means that the caller
/// should retry. Not cancel safe: see [`opening`](crate::opening).
pub(crate) async fn inlet(
    link: Arc<BrokerConnection>,
    options: InletOptions,
    subscriber: Arc<Subscriber>,
    reporter: Arc<Reporter>,
    departures: Arc<ClosingInlets>,
) -> Result<Box<dyn Inlet>, OpenError> {
    let subscribed = subscriber.subscribe(&link, &options).await;
    let InletOptions { route, address: queue, .. } = options;
    let mut inlet = AmqpInlet {
        route,
        queue,
        routes: Arc::clone(&subscriber.routes),
        reporter,
        steady: Box::pin(sleep(reconnect::STEADY)),
        took: false,
        has_opened: subscribed.is_ok(),
        state: InletState::Opening,
    };
    match subscribed {
        Ok((deliveries, consumer)) => {
            inlet.state = InletState::Open(Subscription {
                runtime: Handle::current(),
                deliveries,
                consumer: Some(Box::new(consumer)),
                lost: link.lost.subscribe(),
                departures,
            });
        }
        Err(SubscribeError::Refused(fault)) => drop(inlet.fail(fault)),
        Err(SubscribeError::NotOpened(reason)) => return Err(reason),
    }
    Ok(Box::new(inlet))
}

struct AmqpInlet {
    route: String,
    queue: String,
    routes: Arc<RouteFailures>,
    reporter: Arc<Reporter>,
    /// Elapses once the inlet has been open long enough for a failure to reset the route's backoff.
    steady: Pin<Box<Sleep>>,
    /// Whether a delivery was received, which also resets the backoff.
    took: bool,
    has_opened: bool,
    state: InletState,
}

enum InletState {
    Opening,
    Open(Subscription),
    Failed(InletError),
}

impl Inlet for AmqpInlet {
    fn receive(&mut self) -> BoxFuture<'_, Result<Delivery, InletError>> {
        async move {
            let subscription = match &mut self.state {
                InletState::Open(subscription) => subscription,
                InletState::Failed(error) => return Err(error.clone()),
                InletState::Opening => {
                    let fault = Fault::plain(FaultKind::Connection, "the inlet was never opened");
                    return Err(InletError(self.reporter.explain(fault)));
                }
            };
            match subscription.next().await {
                Ok(delivery) => {
                    let receipt = subscription.deliveries.receipt(delivery.delivery_tag);
                    if !std::mem::replace(&mut self.took, true) {
                        self.routes.reset_backoff(&self.route);
                    }
                    Ok(Delivery { message: incoming(delivery), receipt })
                }
                Err(SubscriptionEnd::Channel(fault)) => Err(self.fail(fault)),
                Err(SubscriptionEnd::Cancelled) => {
                    // Since RabbitMQ 4.3 a consumer timeout also cancels the consumer. It can only occur with an
                    // unsettled delivery.
                    let or = if subscription.deliveries.are_settled() {
                        ""
                    } else {
                        ", or a delivery may have exceeded the broker's consumer_timeout"
                    };
                    let cause = format!("the broker cancelled the consumer of queue {:?}", self.queue);
                    let remedy = format!(
                        "the route tries again; check the broker's log, because the queue may have been deleted{or}"
                    );
                    Err(self.fail(Fault::new(FaultKind::Other, cause, remedy)))
                }
                Err(SubscriptionEnd::Connection(fault)) => Err(self.end(fault.unwrap_or_else(closed_channel))),
            }
        }
        .boxed()
    }

    fn has_opened(&self) -> bool {
        self.has_opened
    }

    fn pause(&self) -> Option<BoxFuture<'static, ()>> {
        Some(self.request(|deliveries| async move { window::wait(&deliveries).await }))
    }

    fn cancel(&self) -> BoxFuture<'static, ()> {
        let tag = consumer_tag(&self.route);
        self.request(|deliveries| async move { deliveries.cancel(tag).await })
    }

    fn round_trip(&self) -> Option<BoxFuture<'static, ()>> {
        Some(self.request(|deliveries| async move {
            deliveries.flush();
            deliveries.round_trip().await
        }))
    }

    fn append(&self, stream: &str, entry: Bytes) {
        let (InletState::Open(subscription), Ok(stream)) = (&self.state, ShortString::try_new(stream)) else { return };
        let (channel, options) = (subscription.deliveries.channel.raw.clone(), BasicPublishOptions::default());
        // A failure closes the channel, which `receive` reports.
        subscription.runtime.spawn(async move {
            drop(channel.basic_publish("".into(), stream, options, &entry, BasicProperties::default()).await);
        });
    }

    fn queue_counts(&self) -> BoxFuture<'static, Option<QueueCounts>> {
        let InletState::Open(subscription) = &self.state else { return std::future::ready(None).boxed() };
        let deliveries = Arc::clone(&subscription.deliveries);
        let answer = async move {
            deliveries.source.may_inspect.then_some(())?;
            // `receive` reports a failure.
            deliveries.counts().await.inspect_err(|error| deliveries.on_request_failed(error)).ok()
        };
        answer.boxed()
    }

    fn found_consumer(&self) -> bool {
        matches!(&self.state, InletState::Open(subscription) if subscription.deliveries.source.had_consumer)
    }

    fn close(mut self: Box<Self>) -> BoxFuture<'static, ()> {
        let state = std::mem::replace(&mut self.state, InletState::Opening);
        async move {
            let InletState::Open(mut subscription) = state else { return };
            if let Some(told) = subscription.depart() {
                // Completion is signaled by dropping the sender, so the error is expected.
                let _ = told.await;
            }
        }
        .boxed()
    }
}

impl AmqpInlet {
    /// Returns a future that resolves only if the request succeeds. `receive` reports why it has failed.
    fn request<F>(&self, request: impl FnOnce(Arc<ChannelDeliveries>) -> F) -> BoxFuture<'static, ()>
    where
        F: Future<Output = lapin::Result<()>> + Send + 'static,
    {
        let InletState::Open(subscription) = &self.state else { return std::future::pending().boxed() };
        let deliveries = Arc::clone(&subscription.deliveries);
        let answer = request(Arc::clone(&deliveries));
        async move {
            if let Err(error) = answer.await {
                deliveries.on_request_failed(&error);
                drop(deliveries);
                std::future::pending::<()>().await;
            }
        }
        .boxed()
    }

    /// Records and logs a failure of the queue or its consumer while the connection is up.
    fn fail(&mut self, fault: Fault) -> InletError {
        if self.steady.as_mut().now_or_never().is_some() {
            self.routes.reset_backoff(&self.route);
        }
        self.routes.failed(&self.route);
        let error = self.end(fault);
        self.reporter.inlet_failed(&self.route, &self.queue, &error.0);
        error
    }

    fn end(&mut self, fault: Fault) -> InletError {
        let error = InletError(self.reporter.explain(fault));
        self.state = InletState::Failed(error.clone());
        error
    }
}

impl fmt::Debug for AmqpInlet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AmqpInlet").field("route", &self.route).field("queue", &self.queue).finish_non_exhaustive()
    }
}

/// The reason why a subscription ended.
enum SubscriptionEnd {
    /// The broker has closed the channel, or has not answered a request on it.
    Channel(Fault),
    /// The broker cancelled the consumer.
    Cancelled,
    Connection(Option<Fault>),
}

struct Subscription {
    /// Kept because the inlet may be dropped on any thread.
    runtime: Handle,
    /// Shared with the open receipts, which keep the channel alive: the broker requeues unsettled deliveries when it
    /// closes.
    deliveries: Arc<ChannelDeliveries>,
    /// `None` once the shutdown has begun.
    consumer: Option<Box<Peekable<Consumer>>>,
    lost: watch::Receiver<Option<Fault>>,
    departures: Arc<ClosingInlets>,
}

impl Subscription {
    /// Returns the next delivery. Cancel safe: a later call detects the same end condition.
    async fn next(&mut self) -> Result<lapin::message::Delivery, SubscriptionEnd> {
        loop {
            let Some(consumer) = &mut self.consumer else { return Err(SubscriptionEnd::Cancelled) };
            if let Some(fault) = self.deliveries.unanswered() {
                return Err(SubscriptionEnd::Channel(fault.clone()));
            }
            self.deliveries.requeue_pending();
            let is_connected = self.lost.borrow().is_none();
            let item = tokio::select! {
                biased;
                // Ahead of `loss`, which is expensive to poll for every delivery.
                item = consumer.next(), if is_connected => item,
                reason = loss(&mut self.lost) => return Err(SubscriptionEnd::Connection(Some(reason))),
                () = self.deliveries.moved() => continue,
            };
            let is_open = self.deliveries.channel.is_open();
            match item {
                // A delivery on a closed channel cannot be settled; the broker redelivers it.
                Some(Ok(_)) if !is_open => self.deliveries.account.release_oldest(),
                Some(Ok(delivery)) => return Ok(delivery),
                Some(Err(error)) if error.is_amqp_soft_error() => {
                    return Err(SubscriptionEnd::Channel(fault_of(&error)));
                }
                None if self.deliveries.is_cancelled() => {
                    if !is_open {
                        return Err(SubscriptionEnd::Connection(None));
                    }
                    self.deliveries.on_handed_out();
                    sleep(CHANNEL_CHECK).await;
                }
                None if is_open => return Err(SubscriptionEnd::Cancelled),
                Some(Err(_)) | None => {
                    let reason = timeout(LOSS_LIMIT, loss(&mut self.lost)).await;
                    return Err(SubscriptionEnd::Connection(reason.ok()));
                }
            }
        }
    }

    /// Starts requeueing the prefetched deliveries in a background task. Returns `None` if that has already started.
    fn depart(&mut self) -> Option<oneshot::Receiver<()>> {
        let consumer = self.consumer.take()?;
        Some(self.departures.begin(&self.runtime, Arc::clone(&self.deliveries), *consumer, self.lost.clone()))
    }
}

/// Requeues the prefetched deliveries. Those already handed out can still be settled.
impl Drop for Subscription {
    fn drop(&mut self) {
        drop(self.depart());
    }
}
