//! Acknowledgments of a queue manager that consumes each message as it arrives, such as `mqbridge receive`.

use super::order_acks::{final_ack, is_direct, order_ack};
use super::{asks_for_final, build, is_wanted};
use crate::mqqb::sequence::IncomingSequence;
use crate::mqqb::wire::{FormatName, MessageClass, MessageId, UserMessage};
use crate::net::{Clock, ReceivedMessage};
use crate::store::ReturnAddress;

/// Builds the acknowledgments that go back on the session of a consumed message.
#[derive(Debug)]
pub(crate) struct ConsumedAcks {
    last: MessageId,
    clock: Clock,
}

impl ConsumedAcks {
    /// The acknowledgments get the ids that follow `last`.
    pub(crate) const fn new(last: MessageId, clock: Clock) -> Self {
        Self { last, clock }
    }

    /// Builds the order acknowledgment of a transactional message, and the final acknowledgment if requested.
    pub(crate) fn transactional(&mut self, arrival: &ReceivedMessage, sequence: IncomingSequence) -> Vec<UserMessage> {
        let (message, now) = (arrival.message.as_ref(), self.clock.unix_now());
        let to = ReturnAddress { ip: arrival.peer.address.ip().to_canonical(), direct: is_direct(message) };
        let mut acks = vec![order_ack(self.next_id(), now, message.id().source, to, sequence)];
        if asks_for_final(message) {
            acks.extend(final_ack(self.next_id(), now, to, message, MessageClass::ACK_RECEIVE));
        }
        acks
    }

    /// Builds the requested administration acknowledgments, unless their queue is known to be on a third machine.
    pub(crate) fn administrative(&mut self, arrival: &ReceivedMessage) -> Vec<UserMessage> {
        let (message, now) = (arrival.message.as_ref(), self.clock.unix_now());
        let queue = match message.admin_queue() {
            Some(FormatName::Private { machine, .. }) if machine != arrival.peer.queue_manager => return Vec::new(),
            Some(queue) => queue,
            None => return Vec::new(),
        };
        let classes = [MessageClass::ACK_REACH_QUEUE, MessageClass::ACK_RECEIVE].into_iter();
        let wanted = classes.filter(|class| is_wanted(message, *class));
        wanted.map(|class| build(message, class, &queue, self.next_id(), now)).collect()
    }

    const fn next_id(&mut self) -> MessageId {
        self.last.ordinal = self.last.ordinal.wrapping_add(1);
        self.last
    }
}
