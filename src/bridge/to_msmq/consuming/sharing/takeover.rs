//! The messages that a consumer resends in the sequence of another bridge, until their order acknowledgment.

use std::collections::VecDeque;

use msmq::sequence::SequencePosition;
use msmq::wire::{Guid, MessageId, TxSequenceId};

use crate::bridge::to_msmq::consuming::consumer::MAX_BACKLOG_BYTES;
use crate::bridge::tracking::deliveries::ledger::SentMessage;

#[derive(Debug)]
pub(super) struct Takeover {
    pub(super) bridge: Guid,
    sequence: TxSequenceId,
    /// The messages without an order acknowledgment, with their numbers.
    open: VecDeque<(MessageId, u32)>,
    last_number: u32,
    /// The number of messages that were resent.
    pub(super) count: usize,
    bytes: usize,
    /// Why its session has last failed, unless an acknowledgment has come since.
    pub(super) interruption: Option<String>,
}

impl Takeover {
    pub(super) const fn new(first: &SentMessage) -> Self {
        Self {
            bridge: first.id.source,
            sequence: first.sequence,
            open: VecDeque::new(),
            last_number: 0,
            count: 0,
            bytes: 0,
            interruption: None,
        }
    }

    /// Returns the number of the last resent message, if `next` can follow it. Otherwise `next` has to wait for another
    /// takeover: it is in another sequence, or the packets of this one fill the memory that they may use.
    pub(super) fn last_before(&self, next: &SentMessage) -> Option<u32> {
        let is_same = (self.bridge, self.sequence) == (next.id.source, next.sequence);
        (is_same && self.bytes < MAX_BACKLOG_BYTES).then_some(self.last_number)
    }

    pub(super) const fn last_position(&self) -> (TxSequenceId, u32) {
        (self.sequence, self.last_number)
    }

    pub(super) fn is_acknowledged(&self) -> bool {
        self.open.is_empty()
    }

    pub(super) fn send(&mut self, sent: &SentMessage, bytes: usize) -> SequencePosition {
        let previous = self.open.back().map_or(0, |(_, number)| *number);
        self.open.push_back((sent.id, sent.number));
        self.last_number = sent.number;
        self.count += 1;
        self.bytes += bytes;
        SequencePosition { id: self.sequence, number: sent.number, previous }
    }

    /// Returns the messages that an order acknowledgment covers.
    pub(super) fn on_order_ack(&mut self, sequence: TxSequenceId, number: u32) -> Vec<MessageId> {
        let count = self.open.partition_point(|(_, open)| sequence == self.sequence && *open <= number);
        self.interruption = None;
        self.open.drain(..count).map(|(id, _)| id).collect()
    }

    /// Stops waiting for a message.
    pub(super) fn remove(&mut self, id: MessageId) {
        if let Some(index) = self.open.iter().position(|(open, _)| *open == id) {
            self.open.remove(index);
        }
    }

    pub(super) fn first_open(&self) -> Option<MessageId> {
        self.open.front().map(|(id, _)| *id)
    }
}
