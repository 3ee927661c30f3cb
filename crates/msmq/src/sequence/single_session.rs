//! A sequence that ends with its session, so it never resends. It tells a sender without a store when a batch of
//! messages is in its queue, and which of them were refused.
//!
//! A machine may count a refusal in the sequence, and send an order acknowledgment for it. Or it sends only the refusal,
//! and ignores the messages that name the refused one as their predecessor.

use std::collections::{BTreeMap, BTreeSet};

use crate::acks::asks_for_final;
use crate::session::CloseCause;
use crate::wire::{
    DeliveryMode, FinalAckBody, MessageClass, MessageId, OrderAckBody, TransactionHeader, TxSequenceId, UserKind,
    UserMessage,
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
    /// The number of the last message of the last batch that has ended. A cancelled batch does not end.
    reported: u32,
    /// The refusals after `reported`, by number.
    refusals: BTreeMap<u32, MessageClass>,
    /// How many messages of all batches were refused.
    refused: u64,
    /// The first refusal of a message that was already reported as accepted.
    late_refusal: Option<(MessageId, MessageClass)>,
}

impl SingleSessionSequence {
    pub(crate) const fn new(id: TxSequenceId) -> Self {
        Self {
            id,
            sent: 0,
            ordered: 0,
            before_batch: 0,
            awaiting_final: BTreeSet::new(),
            reported: 0,
            refusals: BTreeMap::new(),
            refused: 0,
            late_refusal: None,
        }
    }

    pub(crate) fn begin_batch(&mut self) {
        self.before_batch = self.sent;
        self.awaiting_final.clear();
    }

    /// Makes a message the next one of the sequence. Its number stays free until [`Self::on_sent`].
    pub(crate) fn number(&self, message: &mut UserMessage) -> Result<(), CloseCause> {
        let exhausted = || CloseCause::Local("the session has used all sequence numbers".to_owned());
        let mut header = TransactionHeader {
            flags: TransactionHeader::FIRST | TransactionHeader::LAST,
            sequence_id: self.id,
            sequence_number: self.sent.checked_add(1).ok_or_else(exhausted)?,
            // Skips the refusals at the end of the last batch, which the machine may not have counted.
            previous_sequence_number: if self.sent == self.reported { self.ordered } else { self.sent },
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
        if class == MessageClass::ACK_RECEIVE || number > self.sent {
            return;
        }
        if number > self.reported {
            self.refused += u64::from(self.refusals.insert(number, class).is_none());
        } else if class.is_negative() && class < MessageClass::NACK_Q_DELETED {
            // The higher classes are about messages that have been in their queue.
            self.late_refusal.get_or_insert((body.message, class));
        }
    }

    /// Returns the numbers of the messages that lack an order acknowledgment and are not yet reported.
    fn unordered(&self) -> impl Iterator<Item = u32> {
        (self.ordered.max(self.reported)..self.sent).map(|before| before + 1)
    }

    /// Returns whether no more answers are due. A refusal on arrival precedes the order acknowledgment.
    pub(crate) fn is_batch_complete(&self) -> bool {
        let has_refusal = self.refusals.keys().next_back().is_some_and(|last| *last > self.before_batch);
        self.unordered().next().is_none() && (self.awaiting_final.is_empty() || has_refusal)
    }

    /// Returns the refusal of the first message without an order acknowledgment, after which none may come.
    pub(crate) fn blocking_refusal(&self) -> Option<MessageClass> {
        self.refusals.get(&self.unordered().next()?).copied()
    }

    /// Returns whether the outcome of each message is known, and only the order acknowledgment of refusals is missing.
    pub(crate) fn is_rest_refused(&self) -> bool {
        self.blocking_refusal().is_some() && self.unordered().all(|number| self.refusals.contains_key(&number))
    }

    /// Returns a value that changes with each answer that is not a repeat.
    pub(crate) fn progress(&self) -> (u32, u64, usize) {
        (self.ordered, self.refused, self.awaiting_final.len())
    }

    pub(crate) const fn refused(&self) -> u64 {
        self.refused
    }

    pub(crate) const fn late_refusal(&self) -> Option<(MessageId, MessageClass)> {
        self.late_refusal
    }

    /// Ends a batch whose outcome is known. Returns the positions of its refused messages, in order.
    pub(crate) fn end_batch(&mut self) -> Vec<(usize, MessageClass)> {
        self.reported = self.sent;
        let refusals = std::mem::take(&mut self.refusals).into_iter().filter(|(number, _)| *number > self.before_batch);
        refusals.map(|(number, class)| ((number - self.before_batch - 1) as usize, class)).collect()
    }
}
