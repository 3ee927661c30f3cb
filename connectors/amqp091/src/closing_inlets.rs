//! Shuts down closed inlets and returns their prefetched messages to the queue.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use connector_api::Fault;
use futures_util::stream::Peekable;
use futures_util::{FutureExt, StreamExt};
use lapin::Consumer;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use crate::connection::loss;
use crate::deliveries::{ChannelDeliveries, barrier};

/// How long to wait for a delivery that has left the queue but has not arrived yet.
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
    wanted: Option<oneshot::Sender<()>>,
    /// Closed when the messages are back in the queue.
    returned: watch::Receiver<()>,
}

/// The task's side of a [`ClosingInlet`]. The next inlet of the queue waits until it is dropped.
#[derive(Debug)]
pub(crate) struct Registration {
    is_wanted: oneshot::Receiver<()>,
    returning: watch::Sender<()>,
}

impl ClosingInlets {
    /// Starts shutting down an inlet. The returned receiver resolves when its messages are back in the queue, or as
    /// soon as the shutdown has to wait for unsettled deliveries.
    pub(crate) fn begin(
        &self,
        runtime: &Handle,
        deliveries: Arc<ChannelDeliveries>,
        consumer: Peekable<Consumer>,
        lost: watch::Receiver<Option<Fault>>,
    ) -> oneshot::Receiver<()> {
        let registration = self.register(deliveries.source.queue.as_str());
        let (tell, told) = oneshot::channel();
        runtime.spawn(depart(deliveries, consumer, lost, registration, tell));
        told
    }

    /// Records that an inlet of `queue` is shutting down.
    pub(crate) fn register(&self, queue: &str) -> Registration {
        let (returning, returned) = watch::channel(());
        let (wanted, is_wanted) = oneshot::channel();
        let mut queues = self.0.lock();
        queues.retain(|_, inlets| {
            inlets.retain(|inlet| inlet.returned.has_changed().is_ok());
            !inlets.is_empty()
        });
        queues.entry(queue.to_owned()).or_default().push(ClosingInlet { wanted: Some(wanted), returned });
        Registration { is_wanted, returning }
    }

    /// Waits until all closed inlets of `queue` have requeued their prefetched messages. Cancel safe: a later call waits
    /// for the same inlets.
    pub(crate) async fn finish(&self, queue: &str) {
        let mut pending = Vec::new();
        for inlet in self.0.lock().get_mut(queue).into_iter().flatten() {
            inlet.wanted = None;
            pending.push(inlet.returned.clone());
        }
        for mut returned in pending {
            // Completion is signaled by dropping the sender.
            let _ = returned.changed().await;
        }
    }
}

async fn depart(
    deliveries: Arc<ChannelDeliveries>,
    mut consumer: Peekable<Consumer>,
    mut lost: watch::Receiver<Option<Fault>>,
    Registration { mut is_wanted, returning }: Registration,
    tell: oneshot::Sender<()>,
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
        let _ = discarding(&deliveries, &mut consumer, deliveries.channel.close()).await;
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
    discarding(deliveries, consumer, barrier::wait_for_replacements(deliveries)).await;
    while let Ok(Some(Ok(delivery))) = timeout(IN_TRANSIT_TIMEOUT, consumer.next()).await {
        deliveries.put_back(delivery.delivery_tag);
    }
    // No deliveries follow `cancel-ok`. An error means that the channel is closed and the broker requeues them itself.
    let cancelling = channel.cancel(consumer.get_ref().tag());
    let _ = discarding(deliveries, consumer, cancelling).await;
    while let Some(Some(Ok(delivery))) = consumer.next().now_or_never() {
        deliveries.put_back(delivery.delivery_tag);
    }
    deliveries.leave();
    // Settlements have no reply, but a channel handles commands in order: the reply to this one shows that they were
    // processed.
    let _ = deliveries.round_trip().await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cancelled_wait_does_not_let_the_next_inlet_overtake() {
        let inlets = ClosingInlets::default();
        let registration = inlets.register("orders");
        assert_eq!(inlets.finish("other").now_or_never(), Some(()));
        for _ in 0..2 {
            assert_eq!(inlets.finish("orders").now_or_never(), None);
        }
        drop(registration);
        assert_eq!(inlets.finish("orders").now_or_never(), Some(()));
        let _other = inlets.register("other");
        assert_eq!(inlets.0.lock().len(), 1, "finished inlets are forgotten");
    }
}
