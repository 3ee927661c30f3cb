//! Reports the outgoing queues for `status` and the metrics.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use connector_api::Fault;
use serde::{Deserialize, Serialize};

use super::OutgoingQueues;
use super::queue::OutgoingQueue;
use super::stall::Stall;
use super::state::OutgoingState;
use crate::bridge::services::peers::order_queue::is_order_queue;
use crate::bridge::services::queue_names::PREFIX;
use crate::store::{Depth, StoreError};

/// The status of one outgoing queue.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct OutgoingStatus {
    /// The queue's name in the store.
    pub queue: String,
    /// The format name of the destination.
    pub destination: String,
    /// `idle`, `waiting`, `connected`, `failing` or `stopped`.
    pub state: String,
    /// Why sending is failing, if it is.
    pub reason: Option<String>,
    /// For how many seconds sending has been failing.
    pub failing_for_s: Option<u64>,
    /// Failures since the last success.
    pub attempt: u32,
    /// Messages that the destination has acknowledged since startup. Transactional ones count at their order
    /// acknowledgment.
    pub sent_messages: u64,
    /// Messages that expired or could not be sent, since startup.
    pub expired_messages: u64,
    /// Messages waiting in the queue.
    pub queue_messages: u64,
    /// The total size of the waiting messages, in bytes.
    pub queue_bytes: u64,
    /// The age of the oldest waiting message, in seconds.
    pub queue_oldest_seconds: u64,
    /// The sequence number in the latest order acknowledgment since startup.
    #[serde(default)]
    pub last_acknowledged: Option<u32>,
    /// Transactional messages that were sent and have no order acknowledgment yet.
    #[serde(default)]
    pub unacknowledged_messages: u64,
    /// Transactional messages that have their order acknowledgment and are kept until their final acknowledgment.
    #[serde(default)]
    pub final_acks_awaited: u64,
    /// Seconds until the messages without an order acknowledgment are resent.
    #[serde(default)]
    pub next_resend_s: Option<u64>,
}

/// A destination that has left a request for an acknowledgment unanswered.
#[derive(Debug)]
pub(crate) struct Silence {
    pub(crate) destination: String,
    pub(crate) duration: Duration,
    /// The copies that are in `sent:`, and those that were dropped.
    pub(crate) kept: u64,
    pub(crate) dropped: u64,
    /// Where Windows has to send its answers.
    pub(crate) answer_address: Option<String>,
}

/// An outgoing queue that is failing or stalled.
#[derive(Debug)]
pub(crate) struct TroubledQueue {
    /// Without the age of its messages.
    pub(crate) status: OutgoingStatus,
    pub(crate) fault: Option<Fault>,
    pub(crate) stall: Option<Stall>,
    pub(crate) is_order_queue: bool,
}

impl OutgoingQueues {
    pub(crate) fn silences(&self) -> Vec<Silence> {
        let silence = |queue: Arc<OutgoingQueue>| {
            let copies = queue.copies();
            let (since, dropped) = copies.silence()?;
            Some(Silence {
                destination: queue.name.to_string(),
                duration: self.0.services.clock.now().saturating_since(since),
                kept: self.0.services.store.depth(*queue.sent_queue.get()?).messages,
                dropped,
                answer_address: copies.answer_address.clone(),
            })
        };
        self.with_sent_queue().into_iter().filter_map(silence).collect()
    }

    /// Returns the status of each outgoing queue, sorted by destination.
    pub(crate) fn report(&self, now: u64) -> Vec<OutgoingStatus> {
        let mut report = self.statuses(&self.all(), now);
        report.sort_by_cached_key(|queue| queue.destination.to_lowercase());
        report
    }

    /// Returns the queues that are failing or have been stalled for `threshold`, sorted by destination. It reads only
    /// memory.
    pub(crate) fn troubled(&self, now: u64, threshold: Duration) -> Vec<TroubledQueue> {
        let troubled = |queue: Arc<OutgoingQueue>| {
            let stall = self.sample(&queue).filter(|stall| stall.duration >= threshold);
            if stall.is_none() && !queue.state.is_failing() {
                return None;
            }
            let status = self.status_of(&queue, self.0.services.store.depth(queue.id), None, now);
            // The queue may have recovered meanwhile.
            let fault = queue.state.last_fault().filter(|_| status.reason.is_some());
            let is_order_queue = is_order_queue(&queue.name);
            (fault.is_some() || stall.is_some()).then_some(TroubledQueue { status, fault, stall, is_order_queue })
        };
        let mut queues: Vec<_> = self.all().into_iter().filter_map(troubled).collect();
        queues.sort_by_cached_key(|queue| queue.status.destination.to_lowercase());
        queues
    }

    /// Returns the format names of the failing queues in lower case, without reading the store.
    pub(crate) fn failing_destinations(&self) -> HashSet<String> {
        let failing = self.all().into_iter().filter(|queue| queue.state.is_failing());
        failing.map(|queue| queue.state.destination().to_lowercase()).collect()
    }

    /// Returns why undeliverable messages can't leave their queues, if there are any.
    pub(crate) fn stranded_by(&self) -> Option<StoreError> {
        self.all().iter().find_map(|queue| queue.stranded_by().clone())
    }

    /// Returns the number of acknowledgments waiting to be sent to the senders of transactional messages.
    pub(crate) fn final_acks_owed(&self) -> u64 {
        let queues = self.all();
        let owed = queues.iter().filter(|queue| is_order_queue(&queue.name));
        owed.map(|queue| self.0.services.store.depth(queue.id).messages).sum()
    }

    fn statuses(&self, queues: &[Arc<OutgoingQueue>], now: u64) -> Vec<OutgoingStatus> {
        let backlogs = self.0.services.store.backlogs(queues.iter().map(|queue| queue.id), now);
        queues.iter().zip(backlogs).map(|(queue, (depth, age))| self.status_of(queue, depth, age, now)).collect()
    }

    fn status_of(&self, queue: &OutgoingQueue, depth: Depth, age: Option<u64>, now: u64) -> OutgoingStatus {
        let state = queue.state.get();
        let (reason, since, attempt) = match &state {
            OutgoingState::Failing { reason, since, attempt } => (Some(reason.clone()), Some(*since), *attempt),
            _ => (None, None, 0),
        };
        let sequence = queue.sequence();
        let sent_queue = queue.sent_queue.get().filter(|_| queue.awaits_final_acks.load(Ordering::Relaxed));
        let kept = sent_queue.map(|kept| self.0.services.store.depth(*kept).messages);
        let resend_in = sequence.due().map(|due| due.saturating_since(self.0.services.clock.now()).as_secs());
        OutgoingStatus {
            last_acknowledged: sequence.last_acknowledged(),
            unacknowledged_messages: sequence.unacknowledged() as u64,
            final_acks_awaited: kept.unwrap_or(0),
            next_resend_s: resend_in,
            queue: [PREFIX, queue.state.destination()].concat(),
            destination: queue.state.destination().to_owned(),
            state: state.word().to_owned(),
            reason,
            failing_for_s: since.map(|since| now.saturating_sub(since)),
            attempt,
            sent_messages: queue.sent.load(Ordering::Relaxed),
            expired_messages: queue.expired.load(Ordering::Relaxed),
            queue_messages: depth.messages,
            queue_bytes: depth.bytes,
            queue_oldest_seconds: age.unwrap_or(0),
        }
    }
}
