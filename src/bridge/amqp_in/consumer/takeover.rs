//! The messages that a consumer resends in the sequence of another bridge, until their order acknowledgment.

use std::collections::VecDeque;
use std::time::Duration;

use crate::bridge::deliveries::ledger::SentMessage;
use crate::mqqb::Moment;
use crate::mqqb::sequence::SequencePosition;
use crate::mqqb::wire::{Guid, MessageId, TxSequenceId};

/// A destination acknowledges within ten seconds (MS-MQQB 3.1.3.2), but the acknowledgment can be lost or go to the former
/// bridge. Each repetition of a message asks for another one.
const REPEAT_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Takeover {
    pub(super) bridge: Guid,
    sequence: TxSequenceId,
    /// The messages without an order acknowledgment, with their numbers.
    open: VecDeque<(MessageId, u32)>,
    last_number: u32,
    /// The number of messages that were resent.
    pub(super) count: usize,
    pub(super) repeat_at: Moment,
    /// Why its session has ended. Messages may have been lost with it, so no further ones are resent.
    pub(super) interruption: Option<String>,
}

impl Takeover {
    pub(super) const fn new(first: &SentMessage, now: Moment) -> Self {
        let (bridge, sequence) = (first.id.source, first.sequence);
        Self { bridge, sequence, open: VecDeque::new(), last_number: 0, count: 0, repeat_at: now, interruption: None }
    }

    /// Returns the number of the last resent message, if `next` is in the same sequence.
    pub(super) fn last_before(&self, next: &SentMessage) -> Option<u32> {
        ((self.bridge, self.sequence) == (next.id.source, next.sequence)).then_some(self.last_number)
    }

    pub(super) fn is_acknowledged(&self) -> bool {
        self.open.is_empty()
    }

    pub(super) fn send(&mut self, sent: &SentMessage, now: Moment) -> SequencePosition {
        let previous = self.open.back().map_or(0, |(_, number)| *number);
        self.open.push_back((sent.id, sent.number));
        (self.last_number, self.count, self.repeat_at) = (sent.number, self.count + 1, now + REPEAT_INTERVAL);
        SequencePosition { id: self.sequence, number: sent.number, previous }
    }

    /// Returns the messages that an order acknowledgment covers.
    pub(super) fn on_order_ack(&mut self, sequence: TxSequenceId, number: u32, now: Moment) -> Vec<MessageId> {
        let count = self.open.partition_point(|(_, open)| sequence == self.sequence && *open <= number);
        if count > 0 {
            self.repeat_at = now + REPEAT_INTERVAL;
        }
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

    /// Returns whether a message has to be repeated now.
    pub(super) fn is_repeat_due(&mut self, now: Moment) -> bool {
        let is_due = self.repeat_at <= now;
        if is_due {
            self.repeat_at = now + REPEAT_INTERVAL;
        }
        is_due
    }
}
