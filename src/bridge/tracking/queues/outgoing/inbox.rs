//! Acknowledgments that wait to be applied to an outgoing queue.

use msmq::net::{Peer, SettlementHandle};
use msmq::wire::{
    FinalAckBody, FormatName, MessageClass, MessageId, OrderAckBody, TxSequenceId, UserKind, UserMessage,
};

use super::queue::OutgoingQueue;
use crate::bridge::routes::admission::{ARRIVAL_ACKS, is_private};

/// An acknowledgment of transactional messages that the bridge sent.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Acknowledgment {
    /// All messages up to this one have arrived.
    Order { id: TxSequenceId, number: u32 },
    /// One message was read, refused or lost.
    Final { body: FinalAckBody, class: MessageClass },
}

impl Acknowledgment {
    pub(crate) fn read(message: &UserMessage) -> Option<Self> {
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

    pub(crate) const fn sequence(&self) -> TxSequenceId {
        match self {
            Self::Order { id, .. } => *id,
            Self::Final { body, .. } => body.sequence_id,
        }
    }
}

/// An administration acknowledgment that the bridge has asked for on its own account.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Answer {
    pub(crate) message: MessageId,
    pub(crate) class: MessageClass,
}

impl Answer {
    /// Accepts any name for this machine, because the bridge's names may have changed since it asked.
    pub(crate) fn read(message: &UserMessage) -> Option<Self> {
        let class = message.properties.class;
        let is_answer = class.is_acknowledgment()
            && matches!(message.destination(), Some(FormatName::Direct(name)) if is_private(&name, ARRIVAL_ACKS));
        is_answer.then(|| Self { message: MessageId::from_wire(message.properties.correlation_id), class })
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum PendingAck {
    Transactional(Acknowledgment),
    Administration(Answer),
}

/// Settles an acknowledgment with its sender. `None` if another bridge has received it.
#[derive(Debug)]
pub(crate) struct Verdict(pub(crate) Option<SettlementHandle>);

impl Verdict {
    pub(crate) fn stored(self) {
        self.0.into_iter().for_each(SettlementHandle::stored);
    }

    pub(crate) fn rejected(self) {
        self.0.into_iter().for_each(SettlementHandle::rejected);
    }

    pub(crate) fn hold(self, why: String) {
        if let Some(handle) = self.0 {
            handle.hold(why);
        }
    }
}

/// Acknowledgments that wait for the current batch; `None` while there is no batch. Sessions bound their number.
pub(crate) type PendingAcks = Option<Vec<(PendingAck, Peer, Verdict)>>;

impl OutgoingQueue {
    /// Returns whether the caller has to process the inbox.
    pub(crate) fn enqueue(&self, acknowledgment: PendingAck, peer: Peer, verdict: Verdict) -> bool {
        let mut inbox = self.inbox.lock();
        let was_idle = inbox.is_none();
        inbox.get_or_insert_default().push((acknowledgment, peer, verdict));
        was_idle
    }

    /// Takes all waiting acknowledgments. Returns `None`, and marks the inbox as idle, if there are none.
    pub(crate) fn next_batch(&self) -> PendingAcks {
        let mut inbox = self.inbox.lock();
        inbox.take().filter(|batch| !batch.is_empty()).inspect(|_| *inbox = Some(Vec::new()))
    }

    /// Whether acknowledgments have arrived whose messages may still be in the queue.
    pub(crate) fn is_settling(&self) -> bool {
        self.inbox.lock().is_some()
    }
}
