//! Feeds a transactional route to MSMQ, and builds the acknowledgments that its destination would send.

use bytes::Bytes;
use connector_api::IncomingMessage;
use msmq::wire::{
    DeliveryMode, FinalAckBody, Guid, MessageClass, MessageId, OrderAckBody, QueueField, TransactionHeader,
    UserMessage, WideText,
};

use crate::harness::setup::{RunningBridge, Setup, incoming};

pub fn put(setup: &Setup, bodies: std::ops::Range<u32>) {
    for number in bodies {
        setup
            .system
            .put("out", IncomingMessage { message_id: Some(format!("id {number}")), ..incoming(&number.to_string()) });
    }
}

pub fn header(message: &UserMessage) -> TransactionHeader {
    message.transaction().expect("a transactional message").clone()
}

/// Returns an acknowledgment from `machine`, addressed to the bridge's order queue.
pub fn ordering(machine: Guid, ordinal: u32, bridge: Guid, class: MessageClass, content: Bytes) -> UserMessage {
    let id = MessageId { source: machine, ordinal };
    let destination = QueueField::PrivateOnDestination(UserMessage::ORDER_QUEUE_ID);
    let mut message = UserMessage::new(id, 1, bridge, destination);
    // Send order acknowledgments as recoverable too, so that the session acknowledges them sooner.
    message.delivery = DeliveryMode::Recoverable;
    message.properties.class = class;
    message.properties.label = Some(WideText::from_text(UserMessage::ORDERING_LABEL));
    message.properties.set_body(content, 0);
    message
}

pub fn order_ack(machine: Guid, setup: &Setup, about: &UserMessage) -> UserMessage {
    let header = header(about);
    let body = OrderAckBody {
        sequence_id: header.sequence_id,
        sequence_number: header.sequence_number,
        previous_sequence_number: header.sequence_number - 1,
        reserved: [0; 20],
    };
    ordering(machine, 1, setup.guid, MessageClass::ORDER_ACK, body.encode())
}

pub fn final_ack(machine: Guid, setup: &Setup, about: &UserMessage, class: MessageClass) -> UserMessage {
    let header = header(about);
    let body = FinalAckBody {
        sequence_id: header.sequence_id,
        sequence_number: header.sequence_number,
        previous_sequence_number: header.previous_sequence_number,
        message: about.id(),
    };
    ordering(machine, 2, setup.guid, class, body.encode())
}

pub fn depth(bridge: &RunningBridge, name: &str) -> u64 {
    let queues = bridge.report().queues;
    queues.iter().filter(|queue| queue.name.starts_with(name)).map(|queue| queue.messages).sum()
}
