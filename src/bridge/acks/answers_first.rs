//! With `acknowledge = "confirmed"` the bridge's disk may vanish. So a sender keeps its message until the acknowledgment messages
//! that it asked for have left the bridge, or [`DeliveryWait`] gives up.
//!
//! Final acknowledgments need nothing of this: they are before the order acknowledgment in one outgoing queue.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

use futures_util::future::join_all;
use tokio::sync::{mpsc, oneshot};

use super::delivery_wait::DeliveryWait;
use crate::net::{SessionEnd, Verdict};
use crate::store::QueueId;

/// Tells a sender that it may forget a message.
pub(crate) type Release = Box<dyn FnOnce() + Send>;

/// The messages of one session, from the first that asks for answers. They are released in their order, because an order
/// acknowledgment covers all before it. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct AnswersFirst(Arc<OnceLock<mpsc::UnboundedSender<Held>>>);

struct Held {
    answers_in: Option<QueueId>,
    release: oneshot::Receiver<Release>,
}

/// A message's place among them.
#[derive(Default)]
pub(crate) struct Hold(Option<oneshot::Sender<Release>>);

impl AnswersFirst {
    /// Begins to hold messages of the session that this verdict is of.
    pub(crate) fn begin(&self, delivery: &Arc<DeliveryWait>, verdict: &Verdict) {
        self.0.get_or_init(|| {
            let (sender, held) = mpsc::unbounded_channel();
            tokio::spawn(release_in_order(held, Arc::clone(delivery), verdict.session_end()));
            sender
        });
    }

    /// The place of the next message, whose answers will be in this outgoing queue.
    pub(crate) fn hold(&self, answers_in: Option<QueueId>) -> Hold {
        Hold(self.0.get().map(|line| {
            let (sender, release) = oneshot::channel();
            // The line ends with its session, and then nobody is told anything.
            let _ = line.send(Held { answers_in, release });
            sender
        }))
    }
}

impl Hold {
    /// The message is safe, and its answers are in their queue.
    pub(crate) fn then(self, release: impl FnOnce() + Send + 'static) {
        match self.0 {
            // Without a session it is dropped: the sender sends the message again.
            Some(line) => drop(line.send(Box::new(release))),
            None => release(),
        }
    }
}

async fn release_in_order(mut line: mpsc::UnboundedReceiver<Held>, delivery: Arc<DeliveryWait>, session: SessionEnd) {
    let releasing = async {
        let mut next = line.recv().await;
        while let Some(first) = next.take() {
            // A message that could not be taken has closed the session.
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
