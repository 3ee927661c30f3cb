//! Sends the acknowledgment messages for a message that the program has consumed, on that message's session.

use std::time::Duration;

use tokio::sync::mpsc;

use crate::acks;
use crate::net::{Clock, Peer, ReceivedMessage, SendRequest, Sessions};
use crate::sequence::IncomingSequence;
use crate::wire::{FormatName, Guid, MessageClass, MessageId, QueueField, UserKind, UserMessage};

/// How long to wait for space in a session's send window.
const SEND_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait at the end for senders to confirm final acknowledgments.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct Acknowledger {
    last: MessageId,
    clock: Clock,
    sessions: Sessions,
    /// A session holds a clone for each recoverable acknowledgment, until the peer has confirmed it.
    confirm: mpsc::UnboundedSender<u64>,
    confirmed: mpsc::UnboundedReceiver<u64>,
    /// The last sender that did not accept an acknowledgment in time. It is not waited for again.
    stalled: Option<Peer>,
}

impl Acknowledger {
    pub(super) fn new(machine: Guid, clock: Clock, sessions: Sessions) -> Self {
        let (confirm, confirmed) = mpsc::unbounded_channel();
        // Random, so that a second run with the same GUID does not repeat message ids.
        let last = MessageId { source: machine, ordinal: rand::random() };
        Self { last, clock, sessions, confirm, confirmed, stalled: None }
    }

    /// Sends the requested administration acknowledgments, unless their queue is known to be on a third machine.
    pub(super) async fn send_administration_acks(&mut self, ReceivedMessage { message, peer, .. }: &ReceivedMessage) {
        let Some(queue) = message.admin_queue() else { return };
        if matches!(queue, FormatName::Private { machine, .. } if machine != peer.queue_manager) {
            return;
        }
        for class in [MessageClass::ACK_REACH_QUEUE, MessageClass::ACK_RECEIVE] {
            if acks::is_requested(message, class) {
                let ack = acks::administration_ack(self.next_id(), self.clock.unix_now(), &queue, message, class);
                self.send(&ack, *peer).await;
            }
        }
    }

    /// Sends the order acknowledgment of a transactional message, and the final acknowledgment if it is requested.
    pub(super) async fn send_order_acks(&mut self, arrival: &ReceivedMessage, sequence: IncomingSequence) {
        let ReceivedMessage { message, peer, .. } = arrival;
        let now = self.clock.unix_now();
        let is_direct = matches!(message.user.destination, QueueField::Direct(_));
        let direct = is_direct.then(|| peer.address.ip().to_canonical());
        let order_ack = acks::order_ack(self.next_id(), now, message.id().source, direct, sequence);
        self.send(&order_ack, *peer).await;
        if acks::asks_for_final(message)
            && let Some(final_ack) = acks::final_ack(self.next_id(), now, direct, message, MessageClass::ACK_RECEIVE)
        {
            self.send(&final_ack, *peer).await;
        }
    }

    /// Waits briefly until the senders have confirmed all recoverable acknowledgments.
    pub(super) async fn close(self) {
        let Self { confirm, mut confirmed, .. } = self;
        drop(confirm);
        // A sender that misses its final acknowledgment keeps its copy of the message.
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, async { while confirmed.recv().await.is_some() {} }).await;
    }

    async fn send(&mut self, ack: &UserMessage, peer: Peer) {
        while self.confirmed.try_recv().is_ok() {}
        if !self.hand_over(ack, peer).await && self.stalled.replace(peer) != Some(peer) {
            tracing::warn!(
                event = "final_ack_not_sent", source_machine = %peer.queue_manager,
                reason = %format_args!("{peer} does not accept acknowledgment messages"),
                "cannot send an acknowledgment; the sender keeps its transactional message"
            );
        }
    }

    /// Returns whether the session of `peer` has taken the acknowledgment.
    async fn hand_over(&self, ack: &UserMessage, peer: Peer) -> bool {
        let mut sessions = self.sessions.lanes_to(peer.queue_manager).into_iter();
        let Some(session) = sessions.find(|session| session.peer() == peer) else { return false };
        let Ok(packet) = ack.to_packet() else { return false };
        let recoverable = ack.is_recoverable();
        // Express messages are confirmed only after ten seconds or more, which is too long to wait for.
        let acknowledged = if recoverable { self.confirm.clone() } else { mpsc::unbounded_channel().0 };
        let alone = ack.kind() != UserKind::Message;
        let sending = session.send(SendRequest { token: 0, packet, recoverable, alone, acknowledged });
        let timeout = if self.stalled == Some(peer) { Duration::ZERO } else { SEND_TIMEOUT };
        matches!(tokio::time::timeout(timeout, sending).await, Ok(Ok(())))
    }

    const fn next_id(&mut self) -> MessageId {
        self.last.ordinal = self.last.ordinal.wrapping_add(1);
        self.last
    }
}
