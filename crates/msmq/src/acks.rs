//! Builds the acknowledgment messages that a queue manager owes to senders (MS-MQQB 3.1.7.15, 3.1.7.17).
//!
//! Each gets the id `id`, and the time `now` in Unix seconds. Order and final acknowledgments go to the sender's order
//! queue. If the sender has used a direct format name, pass its address as `direct`; otherwise its GUID names that queue.

use std::net::IpAddr;

use bytes::Bytes;

use crate::sequence::IncomingSequence;
use crate::wire::{
    AckRequest, DeliveryMode, DirectField, FinalAckBody, FormatName, Guid, MessageClass, MessageId, OrderAckBody,
    QueueField, TransactionHeader, UserHeader, UserMessage, WideText,
};

/// Returns whether the sender requested this class. Acknowledgments are never acknowledged.
pub fn is_requested(message: &UserMessage, class: MessageClass) -> bool {
    /// The bit that marks receive acknowledgments, as opposed to arrival ones (MS-MQMQ 2.2.18.1.6: bit R).
    const ABOUT_READING: u16 = 0x4000;
    let about_reading = class.0 & ABOUT_READING != 0;
    let bit = match (class.is_negative(), about_reading) {
        (false, false) => AckRequest::POSITIVE_ARRIVAL,
        (false, true) => AckRequest::POSITIVE_READ,
        (true, false) => AckRequest::NEGATIVE_ARRIVAL,
        (true, true) => AckRequest::NEGATIVE_READ,
    };
    message.properties.ack_request.asks(bit) && !message.properties.class.is_acknowledgment()
}

/// Returns whether the sender keeps a transactional message until it has been received from its queue.
pub fn asks_for_final(message: &UserMessage) -> bool {
    message.user.has(UserHeader::POSITIVE_SOURCE_JOURNAL)
        || message.user.has(UserHeader::NEGATIVE_SOURCE_JOURNAL)
        || message.transaction().is_some_and(|header| header.has(TransactionHeader::FINAL_ACK))
}

/// Builds an administration acknowledgment. Correlation ID, response queue, delivery mode and body follow MS-MQQB
/// 3.1.7.15. Label, application value, extension and priority are copied from the original, as Windows documents.
pub fn administration_ack(
    id: MessageId,
    now: u64,
    to: &FormatName,
    original: &UserMessage,
    class: MessageClass,
) -> UserMessage {
    let machine = match to {
        FormatName::Private { machine, .. } => *machine,
        _ => Guid::NULL,
    };
    let destination = QueueField::naming(to, machine).unwrap_or_default();
    let mut message = UserMessage::new(id, u32::try_from(now).unwrap_or(u32::MAX), machine, destination);
    message.base.flags = u16::from(original.base.priority());
    message.delivery = if original.is_recoverable() { DeliveryMode::Recoverable } else { DeliveryMode::Express };
    if let Some(queue) = original.destination() {
        message.user.response = QueueField::naming(&queue, machine).unwrap_or_default();
    }
    let properties = &mut message.properties;
    properties.class = class;
    properties.correlation_id = original.id().to_wire();
    properties.label.clone_from(&original.properties.label);
    properties.app_specific = original.properties.app_specific;
    properties.extension = original.properties.extension.clone();
    // Nothing else shows a sender which algorithms its machine has chosen.
    if original.is_signed() {
        properties.hash_algorithm = original.properties.hash_algorithm;
    }
    if original.is_encrypted() {
        properties.encryption_algorithm = original.properties.encryption_algorithm;
    }
    if class.is_negative() && !original.is_encrypted() {
        properties.set_body(original.properties.body.clone(), original.properties.body_type);
    }
    message
}

/// Builds an `OrderAck` packet for the sequence up to `last` (MS-MQQB 2.2.4).
pub fn order_ack(
    id: MessageId,
    now: u64,
    machine: Guid,
    direct: Option<IpAddr>,
    last: IncomingSequence,
) -> UserMessage {
    let body = OrderAckBody {
        sequence_id: last.id,
        sequence_number: last.number,
        previous_sequence_number: last.number.saturating_sub(1),
        reserved: [0; 20],
    };
    // Express: all flags but two are 0 (A-12).
    ordering(id, now, machine, direct, MessageClass::ORDER_ACK, body.encode())
}

/// Builds a `FinalAck` packet with the outcome of a transactional message (MS-MQQB 2.2.5). Returns `None` for other
/// messages.
pub fn final_ack(
    id: MessageId,
    now: u64,
    direct: Option<IpAddr>,
    message: &UserMessage,
    class: MessageClass,
) -> Option<UserMessage> {
    let header = message.transaction()?;
    let body = FinalAckBody {
        sequence_id: header.sequence_id,
        sequence_number: header.sequence_number,
        previous_sequence_number: header.previous_sequence_number,
        message: message.id(),
    };
    let mut ack = ordering(id, now, message.id().source, direct, class, body.encode());
    ack.delivery = DeliveryMode::Recoverable;
    Some(ack)
}

fn ordering(
    id: MessageId,
    now: u64,
    machine: Guid,
    direct: Option<IpAddr>,
    class: MessageClass,
    body: Bytes,
) -> UserMessage {
    let (machine, destination) = if let Some(ip) = direct {
        let name = format!(r"TCP:{ip}\{}", UserMessage::ORDER_QUEUE_NAME);
        (Guid::NULL, QueueField::Direct(DirectField { name: WideText::from_text(&name), ..DirectField::default() }))
    } else {
        (machine, QueueField::PrivateOnDestination(UserMessage::ORDER_QUEUE_ID))
    };
    let mut ack = UserMessage::new(id, u32::try_from(now).unwrap_or(u32::MAX), machine, destination);
    ack.base.flags = 0;
    ack.properties.class = class;
    ack.properties.label = Some(WideText::from_text(UserMessage::ORDERING_LABEL));
    ack.properties.set_body(body, 0);
    ack
}
