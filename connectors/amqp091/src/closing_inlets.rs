//! Shuts down closed inlets and returns their prefetched messages to the queue.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::stream::Peekable;
use futures_util::{FutureExt, StreamExt};
use lapin::Consumer;
use lapin::options::{BasicCancelOptions, BasicQosOptions};
use tokio::runtime::Handle;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use crate::connection::loss;
use crate::deliveries::ChannelDeliveries;

/// How long to wait for the replacement that the broker sends for each settled delivery.
const IN_TRANSIT_TIMEOUT: Duration = Duration::from_millis(100);

/// Inlets that are shutting down, by queue name.
///
/// Each returns its prefetched messages by closing its channel, which keeps the order in every queue type. While a
/// delivery is unsettled the channel must stay open and keeps those messages, until all deliveries are settled, the
/// connection ends, or a new inlet for the queue needs them.
#[derive(Debug, Default)]
pub(crate) struct ClosingInlets(Mutex<HashMap<String, Vec<ClosingInlet>>>);

#[derive(Debug)]
struct ClosingInlet {
    /// Dropped to make the task requeue the prefetched messages without further waiting.
    wanted: oneshot::Sender<()>,
    /// Closed when the messages are back in the queue.
    returned: oneshot::Receiver<()>,
}

impl ClosingInlets {
    /// Starts shutting down an inlet. The returned receiver resolves when its messages are back in the queue, or as
    /// soon as the shutdown has to wait for unsettled deliveries.
    pub(crate) fn begin(
        &self,
        runtime: &Handle,
        deliveries: Arc<ChannelDeliveries>,
        consumer: Peekable<Consumer>,
        lost: watch::Receiver<Option<String>>,
    ) -> oneshot::Receiver<()> {
        let queue = deliveries.source.queue.to_string();
        let (returning, returned) = oneshot::channel();
        let (wanted, is_wanted) = oneshot::channel();
        let (tell, told) = oneshot::channel();
        runtime.spawn(depart(deliveries, consumer, lost, is_wanted, tell, returning));
        let mut queues = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        queues.retain(|_, departures| {
            departures.retain_mut(|departure| departure.returned.try_recv() == Err(TryRecvError::Empty));
            !departures.is_empty()
        });
        queues.entry(queue).or_default().push(ClosingInlet { wanted, returned });
        told
    }

    /// Waits until all closed inlets of `queue` have requeued their prefetched messages.
    pub(crate) async fn finish(&self, queue: &str) {
        let departures = self.0.lock().unwrap_or_else(PoisonError::into_inner).remove(queue);
        for ClosingInlet { wanted, returned } in departures.into_iter().flatten() {
            drop(wanted);
            // Completion is signaled by dropping the sender.
            let _ = returned.await;
        }
    }
}

async fn depart(
    deliveries: Arc<ChannelDeliveries>,
    mut consumer: Peekable<Consumer>,
    mut lost: watch::Receiver<Option<String>>,
    mut is_wanted: oneshot::Receiver<()>,
    tell: oneshot::Sender<()>,
    returning: oneshot::Sender<()>,
) {
    let (mut tell, mut returning) = (Some(tell), Some(returning));
    let giving_back = async {
        while !deliveries.are_settled() {
            // Release the caller: it may hold the unsettled receipts itself.
            drop(tell.take());
            tokio::select! {
                biased;
                () = discarding(&deliveries, &mut consumer, deliveries.moved()) => {}
                _ = &mut is_wanted, if returning.is_some() => {
                    requeue_individually(&deliveries, &mut consumer).await;
                    returning = None;
                }
            }
        }
        let _request = deliveries.account.backlog.request();
        discarding(&deliveries, &mut consumer, deliveries.prepare_close()).await;
        // Do not cancel the consumer first: deliveries in flight to a cancelled consumer are requeued individually and
        // lose their position.
        let _ = discarding(&deliveries, &mut consumer, deliveries.channel.close(200, "OK".into())).await;
    };
    tokio::select! {
        () = giving_back => {}
        // The broker requeues everything when the connection ends.
        _ = loss(&mut lost) => {}
    }
    // Release the channel slot before the next inlet asks for one.
    drop((consumer, deliveries));
}

/// Drops the bodies of arriving deliveries while `work` runs, so that they do not pause the connection.
async fn discarding<T>(
    deliveries: &ChannelDeliveries,
    consumer: &mut Peekable<Consumer>,
    work: impl Future<Output = T>,
) -> T {
    tokio::pin!(work);
    loop {
        tokio::select! {
            biased;
            Some(Ok(delivery)) = consumer.next() => deliveries.put_back(delivery.delivery_tag),
            outcome = &mut work => return outcome,
        }
    }
}

/// Cancels the consumer and requeues its prefetched messages individually. This keeps their order, except in quorum
/// queues without a delivery limit.
async fn requeue_individually(deliveries: &ChannelDeliveries, consumer: &mut Peekable<Consumer>) {
    let channel = &deliveries.channel;
    let _request = deliveries.account.backlog.request();
    while let Ok(Some(Ok(delivery))) = timeout(IN_TRANSIT_TIMEOUT, consumer.next()).await {
        deliveries.put_back(delivery.delivery_tag);
    }
    // No deliveries follow `cancel-ok`. An error means that the channel is closed and the broker requeues them itself.
    let cancelling = channel.basic_cancel(consumer.get_ref().tag(), BasicCancelOptions::default());
    let _ = discarding(deliveries, consumer, cancelling).await;
    while let Some(Some(Ok(delivery))) = consumer.next().now_or_never() {
        deliveries.put_back(delivery.delivery_tag);
    }
    deliveries.leave();
    // Settlements have no reply, but a channel handles commands in order: the reply to this one shows that they were
    // processed.
    let _ = channel.basic_qos(1, BasicQosOptions::default()).await;
}
