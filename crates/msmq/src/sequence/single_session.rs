//! A sequence that ends with its session, so it never resends. It tells a sender without a store when a batch of
//! messages is in its queue, and which of them were refused.

use std::collections::{BTreeMap, BTreeSet};

use crate::acks::asks_for_final;
use crate::session::CloseCause;
use crate::wire::{
    DeliveryMode, FinalAckBody, MessageClass, OrderAckBody, TransactionHeader, TxSequenceId, UserKind, UserMessage,
};

#[derive(Debug)]
pub(crate) struct SingleSessionSequence {
    id: TxSequenceId,
    /// The number of the last message sent.
    sent: u32,
    /// The highest number in an order acknowledgment.
    ordered: u32,
    /// The number of the last message before the current batch.
    before_batch: u32,
    /// The numbers of the batch's messages that wait for their final acknowledgment.
    awaiting_final: BTreeSet<u32>,
    /// By position in the batch.
    refusals: BTreeMap<usize, MessageClass>,
}

impl SingleSessionSequence {
    pub(crate) const fn new(id: TxSequenceId) -> Self {
        Self { id, sent: 0, ordered: 0, before_batch: 0, awaiting_final: BTreeSet::new(), refusals: BTreeMap::new() }
    }

    pub(crate) fn begin_batch(&mut self) {
        *self = Self { sent: self.sent, ordered: self.ordered, before_batch: self.sent, ..Self::new(self.id) };
    }

    /// Makes a message the next one of the sequence. Its number stays free until [`Self::on_sent`].
    pub(crate) fn number(&self, message: &mut UserMessage) -> Result<(), CloseCause> {
        let exhausted = || CloseCause::Local("the session has used all sequence numbers".to_owned());
        let mut header = TransactionHeader {
            flags: TransactionHeader::FIRST | TransactionHeader::LAST,
            sequence_id: self.id,
            sequence_number: self.sent.checked_add(1).ok_or_else(exhausted)?,
            previous_sequence_number: self.sent,
            connector_queue_manager: None,
        };
        header.set_transaction_index(header.sequence_number);
        if asks_for_final(message) {
            // The receiver may check either this flag or those of the `UserHeader` (MS-MQQB 3.1.7.2.2).
            header.flags |= TransactionHeader::FINAL_ACK;
        }
        message.delivery = DeliveryMode::Transactional(header);
        message.base.set_priority(0);
        Ok(())
    }

    pub(crate) fn on_sent(&mut self, message: &UserMessage) {
        self.sent += 1;
        if asks_for_final(message) {
            self.awaiting_final.insert(self.sent);
        }
    }

    /// Returns whether the message is an order or final acknowledgment that needs no further handling. That includes
    /// those for an earlier sender at this address, which would otherwise come again on every session.
    pub(crate) fn take_acknowledgment(&mut self, message: &UserMessage) -> bool {
        let properties = &message.properties;
        match message.kind() {
            _ if self.sent == 0 => return false,
            UserKind::Message => return false,
            UserKind::OrderAck => {
                if let Some(body) = OrderAckBody::decode(&properties.body).ok().filter(|it| it.sequence_id == self.id) {
                    self.ordered = self.ordered.max(body.sequence_number.min(self.sent));
                }
            }
            UserKind::FinalAck => {
                if let Some(body) = FinalAckBody::decode(&properties.body).ok().filter(|it| it.sequence_id == self.id) {
                    self.on_final_ack(&body, properties.class);
                }
            }
        }
        true
    }

    fn on_final_ack(&mut self, body: &FinalAckBody, class: MessageClass) {
        let number = body.sequence_number;
        self.awaiting_final.remove(&number);
        if class != MessageClass::ACK_RECEIVE && self.before_batch < number && number <= self.sent {
            self.refusals.insert((number - self.before_batch - 1) as usize, class);
        }
    }

    /// A refusal on arrival precedes the order acknowledgment. The batch needs that also after a refusal, because
    /// it would otherwise stay queued for a sender that never returns.
    pub(crate) fn is_batch_complete(&self) -> bool {
        self.ordered == self.sent && (self.awaiting_final.is_empty() || !self.refusals.is_empty())
    }

    /// Returns the positions of the batch's refused messages, in order.
    pub(crate) fn take_refusals(&mut self) -> Vec<(usize, MessageClass)> {
        std::mem::take(&mut self.refusals).into_iter().collect()
    }
}
