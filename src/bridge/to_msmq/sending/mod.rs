//! Sends the messages of the outgoing queues to other machines, with one task for each queue.

mod asking;
mod expiry;
mod sender;
pub(crate) mod transmitter;
mod undeliverable;
mod write_budget;

use std::sync::Arc;
use std::time::Duration;

use msmq::net::{Clock, Stop};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use self::sender::OutgoingSender;
use crate::bridge::services::balance::Balances;
use crate::bridge::services::peers::connections::Connections;
use crate::bridge::tracking::acks::Acknowledger;
use crate::bridge::tracking::acks::arrival::ArrivalChecks;
use crate::bridge::tracking::deliveries::Deliveries;
use crate::bridge::tracking::ids::rollback::EpochWatch;
use crate::bridge::tracking::queues::outgoing::{OpenedQueues, OutgoingQueues};
use crate::bridge::tracking::queues::system::SystemQueues;
use crate::store::Store;
use crate::telemetry::Counters;

/// The dependencies that all sender tasks share.
pub(crate) struct SenderContext {
    pub(crate) outgoing: OutgoingQueues,
    pub(crate) connections: Arc<Connections>,
    pub(crate) store: Store,
    pub(crate) clock: Clock,
    pub(crate) counters: Arc<Counters>,
    pub(crate) balances: Balances,
    pub(crate) system_queues: SystemQueues,
    pub(crate) epochs: EpochWatch,
    pub(crate) deliveries: Deliveries,
    pub(crate) arrival: Arc<ArrivalChecks>,
    /// Notifies the original senders of messages that expire.
    pub(crate) acknowledger: Acknowledger,
    /// Signals that sending must stop.
    pub(crate) drain: Stop,
    /// Precedes `drain`, and closes the sessions that other machines have opened.
    pub(crate) close: Stop,
    /// How long to wait for outstanding acknowledgments after `drain`.
    pub(crate) shutdown_timeout: Duration,
}

/// The running sender tasks, and the task that starts them.
#[derive(Clone, Default)]
pub(crate) struct SenderTasks(Arc<Mutex<JoinSet<()>>>);

impl SenderTasks {
    /// Starts a sender task for each queue that `opened` yields, until the context's `drain` signal.
    pub(crate) fn start(context: SenderContext, opened: OpenedQueues) -> Self {
        let tasks = Self::default();
        tasks.0.lock().spawn(tasks.clone().dispatch(Arc::new(context), opened));
        tasks
    }

    /// Waits for all tasks to end after the `drain` signal.
    pub(crate) async fn finished(&self) {
        // The dispatcher may start a last task while it is being awaited.
        while !self.0.lock().is_empty() {
            let mut tasks = std::mem::take(&mut *self.0.lock());
            while tasks.join_next().await.is_some() {}
        }
    }

    /// Aborts all tasks, as if the process were killed.
    pub(crate) fn abandon(&self) {
        drop(std::mem::take(&mut *self.0.lock()));
    }

    async fn dispatch(self, context: Arc<SenderContext>, mut opened: OpenedQueues) {
        let mut drain = context.drain.clone();
        loop {
            let queue = tokio::select! {
                biased;
                () = drain.requested() => return,
                Some(queue) = opened.recv() => queue,
            };
            let sender = OutgoingSender::new(Arc::clone(&context), queue);
            let mut tasks = self.0.lock();
            while tasks.try_join_next().is_some() {}
            tasks.spawn(sender.run());
        }
    }
}
