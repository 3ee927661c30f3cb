//! Checks the origin of an acknowledgment for a message that the bridge has sent, and finds its outgoing queue.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use msmq::net::{Clock, Peer, SettlementHandle};
use msmq::sequence::SequenceNumbering;
use msmq::wire::{MessageClass, UserMessage};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::arrival::ArrivalChecks;
use super::settlement::{ignore, warn_if_negative};
use super::takeovers::Takeovers;
use crate::bridge::services::balance::Balances;
use crate::bridge::services::peers::connections::Connections;
use crate::bridge::services::peers::locator::Locator;
use crate::bridge::tracking::deliveries::Deliveries;
use crate::bridge::tracking::queues::outgoing::OutgoingQueues;
use crate::bridge::tracking::queues::outgoing::inbox::{Acknowledgment, Answer, PendingAck, Verdict};
use crate::bridge::tracking::queues::outgoing::queue::OutgoingQueue;
use crate::bridge::tracking::queues::system::SystemQueues;
use crate::store::Store;

/// Receives the acknowledgments for messages that the bridge sent.
pub(crate) struct AckReceiver {
    pub(crate) outgoing: OutgoingQueues,
    pub(crate) store: Store,
    pub(crate) clock: Clock,
    pub(crate) locator: Locator,
    /// Set once they exist. Their sessions hold this receiver.
    pub(crate) connections: OnceLock<Weak<Connections>>,
    pub(crate) system_queues: SystemQueues,
    pub(crate) deliveries: Deliveries,
    pub(crate) balances: Balances,
    pub(crate) takeovers: Takeovers,
    pub(crate) arrival: Arc<ArrivalChecks>,
    /// Tasks that are writing the effects of acknowledgments to the store.
    pub(crate) tasks: Mutex<JoinSet<()>>,
}

/// The acknowledgments in a queue's inbox. They are applied when this is dropped, so that those of one read share a
/// commit: the peer sends only one window of them for each.
pub(crate) struct AckBatch {
    receiver: Arc<AckReceiver>,
    queue: Arc<OutgoingQueue>,
}

impl Drop for AckBatch {
    fn drop(&mut self) {
        self.receiver.spawn(Arc::clone(&self.receiver).settle(Arc::clone(&self.queue)));
    }
}

/// How the peer that sent an acknowledgment relates to the destination of the outgoing queue.
enum AckOrigin {
    /// The machine that the messages were sent to.
    Recipient,
    /// Possibly that machine; its address still has to be verified.
    Unverified,
    OtherMachine,
}

impl AckReceiver {
    /// Handles an incoming order or final acknowledgment, and settles it once its effects are on disk.
    ///
    /// Only the machine that the messages were sent to is trusted: another peer must not be able to make them
    /// disappear. A batch that it adds to `started` is handled when the caller drops it.
    pub(crate) fn receive(
        self: &Arc<Self>,
        message: &UserMessage,
        peer: Peer,
        verdict: SettlementHandle,
        started: &mut Vec<AckBatch>,
    ) {
        let acknowledgment = Acknowledgment::read(message);
        let verdict = match acknowledgment {
            Some(acknowledgment) => self.takeovers.offer(acknowledgment, peer, verdict),
            None => Some(verdict),
        };
        let Some(verdict) = verdict else { return };
        let found = acknowledgment.and_then(|acknowledgment| {
            self.outgoing
                .by_number(SequenceNumbering::queue_of(acknowledgment.sequence()))
                .map(|queue| (acknowledgment, queue))
        });
        let Some((acknowledgment, queue)) = found else {
            if let Some(Acknowledgment::Final { body, class }) = acknowledgment {
                warn_if_negative(body, class, peer);
            }
            ignore(peer, message.properties.class, "it matches no outgoing queue");
            return verdict.rejected();
        };
        self.admit(queue, PendingAck::Transactional(acknowledgment), message.properties.class, peer, verdict, started);
    }

    /// Like [`Self::receive`], for `answer`, which was read from `message`.
    pub(crate) fn receive_answer(
        self: &Arc<Self>,
        (message, answer): (&UserMessage, Answer),
        peer: Peer,
        verdict: SettlementHandle,
        started: &mut Vec<AckBatch>,
    ) {
        let has_copy = |queue: &Arc<OutgoingQueue>| {
            !matches!(AckOrigin::of(peer, queue), AckOrigin::OtherMachine)
                && queue.copies().find(answer.message).is_some()
        };
        // Its response queue is the destination (MS-MQQB 3.1.7.15), but need not be spelled as the route does.
        let named = message.response_queue().and_then(|name| self.outgoing.by_name(&name));
        if let Some(queue) = named.filter(has_copy).or_else(|| self.outgoing.all().into_iter().find(has_copy)) {
            self.admit(queue, PendingAck::Administration(answer), answer.class, peer, verdict, started);
        } else {
            self.arrival.on_unknown(answer, peer);
            verdict.rejected();
        }
    }

    /// Puts an acknowledgment into the inbox of its queue, if it comes from the destination.
    fn admit(
        self: &Arc<Self>,
        queue: Arc<OutgoingQueue>,
        acknowledgment: PendingAck,
        class: MessageClass,
        peer: Peer,
        verdict: SettlementHandle,
        started: &mut Vec<AckBatch>,
    ) {
        let receiver = Arc::clone(self);
        match AckOrigin::of(peer, &queue) {
            // No message awaits an order acknowledgment, so skip the address lookup.
            AckOrigin::Unverified if class == MessageClass::ORDER_ACK && queue.sequence().unacknowledged() == 0 => {
                ignore(peer, class, "no message is waiting for it");
                verdict.rejected();
            }
            AckOrigin::OtherMachine => {
                ignore(peer, class, "it is not from the destination machine");
                verdict.rejected();
            }
            AckOrigin::Recipient => {
                if queue.enqueue(acknowledgment, peer, Verdict(Some(verdict))) {
                    started.push(AckBatch { receiver, queue });
                }
            }
            AckOrigin::Unverified => self.spawn(async move {
                if !receiver.is_address_of(&queue, peer).await && !receiver.has_guid_of(&queue, peer).await {
                    warn_of_unknown_address(&queue, peer);
                    verdict.rejected();
                } else if queue.enqueue(acknowledgment, peer, Verdict(Some(verdict))) {
                    receiver.settle(queue).await;
                }
            }),
        }
    }

    /// Waits up to `timeout` for pending acknowledgments to be stored. Peers resend those that are not.
    pub(crate) async fn finish(&self, timeout: Duration) {
        let mut tasks = std::mem::take(&mut *self.tasks.lock());
        let _ = tokio::time::timeout(timeout, async { while tasks.join_next().await.is_some() {} }).await;
    }

    /// Aborts all pending work.
    pub(crate) fn abandon(&self) {
        drop(std::mem::take(&mut *self.tasks.lock()));
    }

    async fn is_address_of(&self, queue: &OutgoingQueue, peer: Peer) -> bool {
        let Ok(located) = self.locator.locate(queue.name.clone()).await else { return false };
        let is_called_so = located.server.is_null() || located.server == peer.queue_manager;
        is_called_so && located.addresses.iter().any(|address| address.ip().to_canonical() == ip(peer))
    }

    /// Opens a session with the destination, and compares its GUID, because address translation can hide every peer's
    /// address. That trusts no more than [`AckOrigin::of`] does while such a session is open.
    async fn has_guid_of(&self, queue: &OutgoingQueue, peer: Peer) -> bool {
        let Some(connections) = self.connections.get().and_then(Weak::upgrade) else { return false };
        connections.call_back(&queue.name).await == Some(peer.queue_manager)
    }

    pub(super) fn spawn(&self, settling: impl Future<Output = ()> + Send + 'static) {
        let mut tasks = self.tasks.lock();
        while tasks.try_join_next().is_some() {}
        tasks.spawn(settling);
    }
}

impl AckOrigin {
    fn of(peer: Peer, queue: &OutgoingQueue) -> Self {
        match *queue.recipient() {
            Some(recipient) if recipient.queue_manager != peer.queue_manager => Self::OtherMachine,
            Some(recipient) if ip(recipient) == ip(peer) => Self::Recipient,
            // A machine with several addresses, such as a cluster, answers from any of them.
            _ if queue.session_handle().is_with(peer.queue_manager) => Self::Recipient,
            // The peer connected from another address, or nothing has been sent since startup.
            _ => Self::Unverified,
        }
    }
}

fn warn_of_unknown_address(queue: &OutgoingQueue, peer: Peer) {
    tracing::warn!(
        event = "acknowledgment_from_elsewhere", queue = %queue.name, peer = %peer, source_machine = %peer.queue_manager,
        "ignored an acknowledgment from an address that is not known to belong to the destination"
    );
}

fn ip(peer: Peer) -> IpAddr {
    peer.address.ip().to_canonical()
}
