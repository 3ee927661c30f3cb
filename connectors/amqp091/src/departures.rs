//! Inlets that have ended, and what they still have.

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

use crate::deliveries::Deliveries;
use crate::link::loss;

/// The broker sends a delivery for each one that is settled, and has done so after this time.
const ON_ITS_WAY: Duration = Duration::from_millis(100);

/// Inlets that have ended, by their queue. Each gives back what nobody has received by closing its channel, which keeps
/// the order of every kind of queue. While one of its deliveries is open the channel has to stay, and what it has stays
/// with it: until the open ones are settled, the connection ends, or the next inlet of that queue wants it.
#[derive(Debug, Default)]
pub(crate) struct Departures(Mutex<HashMap<String, Vec<Departure>>>);

#[derive(Debug)]
struct Departure {
    /// Dropped, it tells the task not to wait any longer.
    wanted: oneshot::Sender<()>,
    /// Closed when the messages are back in the queue.
    returned: oneshot::Receiver<()>,
}

impl Departures {
    /// An inlet ends. What comes back resolves when what it had is in the queue again, or waits for open deliveries.
    pub(crate) fn begin(
        &self,
        runtime: &Handle,
        deliveries: Arc<Deliveries>,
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
        queues.entry(queue).or_default().push(Departure { wanted, returned });
        told
    }

    /// Waits until everything is in the queue again that inlets had which have ended.
    pub(crate) async fn finish(&self, queue: &str) {
        let departures = self.0.lock().unwrap_or_else(PoisonError::into_inner).remove(queue);
        for Departure { wanted, returned } in departures.into_iter().flatten() {
            drop(wanted);
            // The sender answers by being dropped.
            let _ = returned.await;
        }
    }
}

async fn depart(
    deliveries: Arc<Deliveries>,
    mut consumer: Peekable<Consumer>,
    mut lost: watch::Receiver<Option<String>>,
    mut is_wanted: oneshot::Receiver<()>,
    tell: oneshot::Sender<()>,
    returning: oneshot::Sender<()>,
) {
    let (mut tell, mut returning) = (Some(tell), Some(returning));
    let giving_back = async {
        while !deliveries.are_settled() {
            // Whoever waits has the open ones, or knows who has.
            drop(tell.take());
            tokio::select! {
                biased;
                () = discarding(&deliveries, &mut consumer, deliveries.moved()) => {}
                _ = &mut is_wanted, if returning.is_some() => {
                    give_back_singly(&deliveries, &mut consumer).await;
                    returning = None;
                }
            }
        }
        let _request = deliveries.account.backlog.request();
        discarding(&deliveries, &mut consumer, deliveries.prepare_close()).await;
        // The consumer is not cancelled first: what is on its way to a cancelled one goes back by itself, and not to its place.
        let _ = discarding(&deliveries, &mut consumer, deliveries.channel.close(200, "OK".into())).await;
    };
    tokio::select! {
        () = giving_back => {}
        // The broker has it back with the connection.
        _ = loss(&mut lost) => {}
    }
    // Frees the channel's place before the next inlet asks for one.
    drop((consumer, deliveries));
}

/// Drops the bodies of arriving deliveries while `work` runs, so that they do not pause the connection.
async fn discarding<T>(deliveries: &Deliveries, consumer: &mut Peekable<Consumer>, work: impl Future<Output = T>) -> T {
    tokio::pin!(work);
    loop {
        tokio::select! {
            biased;
            Some(Ok(delivery)) = consumer.next() => deliveries.put_back(delivery.delivery_tag),
            outcome = &mut work => return outcome,
        }
    }
}

/// The order is kept as well as can be: by all but quorum queues without a delivery limit.
async fn give_back_singly(deliveries: &Deliveries, consumer: &mut Peekable<Consumer>) {
    let channel = &deliveries.channel;
    let _request = deliveries.account.backlog.request();
    while let Ok(Some(Ok(delivery))) = timeout(ON_ITS_WAY, consumer.next()).await {
        deliveries.put_back(delivery.delivery_tag);
    }
    // The broker sends nothing more after its answer; an error means that there is nobody to give back to.
    let cancelling = channel.basic_cancel(consumer.get_ref().tag(), BasicCancelOptions::default());
    let _ = discarding(deliveries, consumer, cancelling).await;
    while let Some(Some(Ok(delivery))) = consumer.next().now_or_never() {
        deliveries.put_back(delivery.delivery_tag);
    }
    deliveries.leave();
    // Settlements have no answers, and a channel does one thing after the other: once it has answered this, it has seen them.
    let _ = channel.basic_qos(1, BasicQosOptions::default()).await;
}
