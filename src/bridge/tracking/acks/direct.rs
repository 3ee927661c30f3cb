//! Sends final acknowledgments directly on an open session, without storing them first.
//!
//! Under load, each final acknowledgment would be stored, read, sent and removed within milliseconds, at half the cost
//! of the message itself. Instead, the original message stays in its queue until the session has acknowledged its final
//! acknowledgment. After a crash in between, the message is published again, like any whose removal was not committed,
//! and the acknowledgment is sent again.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all};
use msmq::Moment;
use msmq::net::{SendRequest, SessionHandle};
use tokio::sync::mpsc;

use super::Acknowledger;
use crate::bridge::services::peers::order_queue::is_order_queue;
use crate::bridge::services::stored::read_packet;
use crate::bridge::tracking::queues::outgoing::queue::OutgoingQueue;
use crate::store::{NewMessage, QueueId};

/// How long to wait for the session acknowledgment before storing instead. A peer may delay the last acknowledgment of
/// a burst by half a second (MS-MQQB 2.2.2.1, `RecoverableAckTimeout`).
const TIMEOUT: Duration = Duration::from_secs(1);
/// How long direct sending is suspended after a timeout, because each timeout can send the peer duplicates.
const PAUSE: Duration = Duration::from_secs(5);

/// The progress of one directly sent acknowledgment.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DirectAckState {
    /// Not sent: no session is open, or it is not a final acknowledgment.
    Kept,
    /// Sent to the target with this index.
    Sent(usize),
    /// Sent, and acknowledged by the peer.
    Acknowledged,
}

/// An order queue with an open session, and the acknowledgments to send on it.
struct DirectAckTarget {
    id: QueueId,
    queue: Arc<OutgoingQueue>,
    session_handle: SessionHandle,
    /// Indices of this target's acknowledgments in the batch.
    indices: Vec<usize>,
}

impl Acknowledger {
    /// Sends the final acknowledgments in `acknowledgments` on open sessions. Returns those that must be stored: the
    /// ones not sent, and the ones that the peer has not acknowledged in time.
    pub(crate) async fn send_direct(self, mut acknowledgments: Vec<NewMessage>) -> Vec<NewMessage> {
        let began = self.clock.now();
        let mut words = vec![DirectAckState::Kept; acknowledgments.len()];
        let mut ways: Vec<DirectAckTarget> = Vec::new();
        for (place, (acknowledgment, word)) in acknowledgments.iter().zip(&mut words).enumerate() {
            if let Some(number) = self.way(&mut ways, acknowledgment.queue, began) {
                *word = DirectAckState::Sent(number);
                if let Some(way) = ways.get_mut(number) {
                    way.indices.push(place);
                }
            }
        }
        let (acknowledged, mut receipts) = mpsc::unbounded_channel();
        let saying = async {
            // Send concurrently, so that a stalled machine does not delay the others.
            join_all(ways.iter().map(|way| way.say(&acknowledgments, &acknowledged))).await;
            drop(acknowledged);
        };
        let hearing = async {
            while let Some(place) = receipts.recv().await {
                let place = usize::try_from(place).unwrap_or(usize::MAX);
                let (Some(word), Some(acknowledgment)) = (words.get_mut(place), acknowledgments.get(place)) else {
                    continue;
                };
                if let DirectAckState::Sent(number) = *word
                    && let Some(way) = ways.get(number)
                {
                    *word = DirectAckState::Acknowledged;
                    self.on_ack_received(way, acknowledgment, began);
                }
            }
        };
        tokio::select! {
            biased;
            _ = join(saying, hearing) => {}
            () = self.clock.sleep(TIMEOUT) => {}
        }
        let not_before = self.clock.now() + PAUSE;
        let mut words = words.into_iter();
        acknowledgments.retain(|_| match words.next() {
            Some(DirectAckState::Acknowledged) => false,
            Some(DirectAckState::Sent(number)) => {
                if let Some(way) = ways.get(number) {
                    way.queue.session_handle().not_before = not_before;
                }
                true
            }
            Some(DirectAckState::Kept) | None => true,
        });
        acknowledgments
    }

    /// Returns the index of the target for queue `id`, adding it if needed. Returns `None` unless the queue is an order
    /// queue with an open session.
    fn way(&self, ways: &mut Vec<DirectAckTarget>, id: QueueId, now: Moment) -> Option<usize> {
        if let Some(number) = ways.iter().position(|way| way.id == id) {
            return Some(number);
        }
        let queue = self.outgoing.by_number(id.number()).filter(|queue| is_order_queue(&queue.name))?;
        let session_handle = queue.session_handle().get(now, self.return_addresses.ip_for_queue(&queue.name))?;
        ways.push(DirectAckTarget { id, queue, session_handle, indices: Vec::new() });
        Some(ways.len() - 1)
    }

    fn on_ack_received(&self, way: &DirectAckTarget, acknowledgment: &NewMessage, began: Moment) {
        self.outgoing.count_sent(&way.queue, 1);
        if tracing::enabled!(tracing::Level::DEBUG, event)
            && let Ok(message) = read_packet(&acknowledgment.frame)
        {
            way.queue.log_sent(message.id(), way.session_handle.peer(), self.clock.now() - began);
        }
    }
}

impl DirectAckTarget {
    /// Sends this target's acknowledgments. If the session ends, the remaining ones get no receipt.
    async fn say(&self, acknowledgments: &[NewMessage], acknowledged: &mpsc::UnboundedSender<u64>) {
        for (place, acknowledgment) in
            self.indices.iter().filter_map(|place| Some((*place, acknowledgments.get(*place)?)))
        {
            let send_request = SendRequest {
                token: place as u64,
                packet: acknowledgment.frame.clone(),
                recoverable: true,
                alone: true,
                acknowledged: acknowledged.clone(),
            };
            if self.session_handle.send(send_request).await.is_err() {
                return;
            }
        }
    }
}
