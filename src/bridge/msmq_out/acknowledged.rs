//! Checks the origin of an order or final acknowledgment, and finds its outgoing queue.

use std::net::IpAddr;
use std::sync::Arc;

use super::settlement::{Acknowledgment, ignore};
use super::{Outgoing, OutgoingQueue, Shared};
use crate::mqqb::sequence::Numbering;
use crate::mqqb::wire::{FinalAckBody, OrderAckBody, TxSequenceId, UserKind, UserMessage};
use crate::net::{Peer, Verdict};

/// How the peer that sent an acknowledgment relates to the destination of the outgoing queue.
enum Sender {
    /// The machine that the messages were sent to.
    Recipient,
    /// Possibly that machine; its address still has to be verified.
    Claimant,
    Stranger,
}

impl Outgoing {
    /// Handles an incoming order or final acknowledgment, and settles it once its effects are on disk.
    ///
    /// Only the machine that the messages were sent to is trusted: another peer must not be able to make them
    /// disappear.
    pub(super) fn take_acknowledgment(&self, message: &UserMessage, peer: Peer, verdict: Verdict) {
        let found = Acknowledgment::read(message).and_then(|acknowledgment| {
            self.by_number(Numbering::queue_of(acknowledgment.sequence())).map(|queue| (acknowledgment, queue))
        });
        let Some((acknowledgment, queue)) = found else {
            ignore(peer, message.properties.class, "it matches no outgoing queue");
            return verdict.rejected();
        };
        let shared = Arc::clone(&self.0);
        match Sender::of(peer, &queue) {
            // No message awaits an order acknowledgment, so skip the address lookup.
            Sender::Claimant if matches!(acknowledgment, Acknowledgment::Order { .. }) && queue.is_quiet() => {
                ignore(peer, message.properties.class, "no message is waiting for it");
                verdict.rejected();
            }
            Sender::Stranger => {
                ignore(peer, message.properties.class, "it is not from the destination machine");
                verdict.rejected();
            }
            Sender::Recipient => {
                if queue.enqueue(acknowledgment, peer, verdict) {
                    self.spawn(shared.settle(queue));
                }
            }
            Sender::Claimant => self.spawn(async move {
                if !shared.is_address_of(&queue, peer).await {
                    warn_of_unknown_address(&queue, peer);
                    verdict.rejected();
                } else if queue.enqueue(acknowledgment, peer, verdict) {
                    shared.settle(queue).await;
                }
            }),
        }
    }

    fn spawn(&self, settling: impl Future<Output = ()> + Send + 'static) {
        let mut queues = self.locked();
        while queues.acknowledgments.try_join_next().is_some() {}
        queues.acknowledgments.spawn(settling);
    }
}

impl Acknowledgment {
    fn read(message: &UserMessage) -> Option<Self> {
        let body = &message.properties.body;
        match message.kind() {
            UserKind::OrderAck => OrderAckBody::decode(body)
                .ok()
                .map(|body| Self::Order { id: body.sequence_id, number: body.sequence_number }),
            UserKind::FinalAck => {
                FinalAckBody::decode(body).ok().map(|body| Self::Final { body, class: message.properties.class })
            }
            UserKind::Message => None,
        }
    }

    const fn sequence(&self) -> TxSequenceId {
        match self {
            Self::Order { id, .. } => *id,
            Self::Final { body, .. } => body.sequence_id,
        }
    }
}

impl Sender {
    fn of(peer: Peer, queue: &OutgoingQueue) -> Self {
        match *queue.recipient() {
            Some(recipient) if recipient.queue_manager != peer.queue_manager => Self::Stranger,
            Some(recipient) if ip(recipient) == ip(peer) => Self::Recipient,
            // A machine with several addresses, such as a cluster, answers from any of them.
            _ if queue.lane().is_with(peer.queue_manager) => Self::Recipient,
            // The peer connected from another address, or nothing has been sent since startup.
            _ => Self::Claimant,
        }
    }
}

impl OutgoingQueue {
    fn is_quiet(&self) -> bool {
        self.sequence().unacknowledged() == 0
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

impl Shared {
    async fn is_address_of(&self, queue: &OutgoingQueue, peer: Peer) -> bool {
        let Ok(located) = self.locator.locate(queue.name.clone()).await else { return false };
        let is_called_so = located.server.is_null() || located.server == peer.queue_manager;
        is_called_so && located.addresses.iter().any(|address| address.ip().to_canonical() == ip(peer))
    }
}
