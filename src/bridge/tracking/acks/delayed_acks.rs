//! Delays the acknowledgment of a message until the acknowledgment messages that its sender requested have left the
//! bridge, or [`DeliveryWait`] times out. With `acknowledge = "confirmed"` the bridge's disk may be lost, so the sender
//! must keep the message until then.
//!
//! Final acknowledgments need no delay: they precede the order acknowledgment in the same outgoing queue.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use futures_util::future::join_all;
use msmq::net::{SessionCloser, SettlementHandle};
use tokio::sync::{mpsc, oneshot};

use super::delivery_wait::DeliveryWait;
use crate::store::QueueId;

/// Callback that acknowledges a message, so that its sender can delete it.
pub(crate) type AckCallback = Box<dyn FnOnce() + Send>;

/// Holds back one session's acknowledgments, starting with the first message that requests acknowledgment messages.
/// They are released in order, because an order acknowledgment covers all earlier messages. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct DelayedAcks(Arc<OnceLock<mpsc::UnboundedSender<DelayedAck>>>);

struct DelayedAck {
    answers_in: Option<QueueId>,
    release: oneshot::Receiver<AckCallback>,
}

/// A message's slot in its session's queue of delayed acknowledgments.
#[derive(Default)]
pub(crate) struct DelayedAckSlot(Option<oneshot::Sender<AckCallback>>);

impl DelayedAcks {
    /// Starts delaying acknowledgments on the session that `verdict` belongs to.
    pub(crate) fn begin(&self, delivery: &Arc<DeliveryWait>, verdict: &SettlementHandle) {
        self.0.get_or_init(|| {
            let (sender, held) = mpsc::unbounded_channel();
            tokio::spawn(release_in_order(held, Arc::clone(delivery), verdict.session_end()));
            sender
        });
    }

    /// Reserves a slot for the next message, whose acknowledgment messages go to the outgoing queue `answers_in`.
    pub(crate) fn hold(&self, answers_in: Option<QueueId>) -> DelayedAckSlot {
        DelayedAckSlot(self.0.get().map(|line| {
            let (sender, release) = oneshot::channel();
            // The receiver is gone only when the session has ended and nothing can be acknowledged.
            let _ = line.send(DelayedAck { answers_in, release });
            sender
        }))
    }
}

impl DelayedAckSlot {
    /// Schedules `release`. Call once the message is written or confirmed and its acknowledgment messages are queued.
    pub(crate) fn then(self, release: impl FnOnce() + Send + 'static) {
        match self.0 {
            // If the session has ended, the callback is dropped and the sender resends the message.
            Some(line) => drop(line.send(Box::new(release))),
            None => release(),
        }
    }
}

async fn release_in_order(
    mut line: mpsc::UnboundedReceiver<DelayedAck>,
    delivery: Arc<DeliveryWait>,
    session: SessionCloser,
) {
    let releasing = async {
        let mut next = line.recv().await;
        while let Some(first) = next.take() {
            // A message that was not accepted has already closed the session.
            let Ok(release) = first.release.await else { return };
            let (mut releases, mut queues) = (vec![release], BTreeSet::from_iter(first.answers_in));
            // Messages that are already safe wait together, so that timeouts do not add up.
            while let Ok(mut held) = line.try_recv() {
                match held.release.try_recv() {
                    Ok(release) => releases.push(release),
                    Err(oneshot::error::TryRecvError::Empty) => {
                        next = Some(held);
                        break;
                    }
                    Err(oneshot::error::TryRecvError::Closed) => return,
                }
                queues.extend(held.answers_in);
            }
            join_all(queues.into_iter().map(|queue| delivery.wait(queue))).await;
            for release in releases {
                release();
            }
            if next.is_none() {
                next = line.recv().await;
            }
        }
    };
    tokio::select! {
        () = releasing => {}
        () = session.over() => {}
    }
}
