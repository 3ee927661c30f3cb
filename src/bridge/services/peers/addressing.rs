//! Completes a stored packet with what is known only when it is sent.

use bytes::Bytes;
use msmq::net::Peer;
use msmq::sequence::SequencePosition;
use msmq::wire::{DeliveryMode, DirectField, FormatName, Malformed, QueueField, UserMessage, WideText};

/// Returns the packet to send to this peer, with the fields that are known only now: its [`address`], and the sequence
/// position of a transactional message (MS-MQQB 3.1.7.1.3).
pub(crate) fn addressed(
    frame: &Bytes,
    message: &UserMessage,
    place: Option<SequencePosition>,
    peer: Peer,
    queue: &FormatName,
) -> Result<Bytes, Malformed> {
    if place.is_none() && !lacks_machine(message) && other_name(message, queue).is_none() {
        return Ok(frame.clone());
    }
    let mut message = message.clone();
    address(&mut message, peer, queue);
    if let (DeliveryMode::Transactional(header), Some(place)) = (&mut message.delivery, place) {
        header.sequence_id = place.id;
        header.sequence_number = place.number;
        header.previous_sequence_number = place.previous;
        header.set_transaction_index(place.number);
    }
    message.to_packet()
}

/// Fills in the queue manager that hosts a public queue (MS-MQMQ 2.2.19.2, `QueueManagerAddress`), and the new destination
/// of a message that an operator moved here from another outgoing queue.
pub(crate) fn address(message: &mut UserMessage, peer: Peer, queue: &FormatName) {
    if lacks_machine(message) {
        message.user.queue_manager_address = peer.queue_manager;
    }
    if let Some(name) = other_name(message, queue) {
        message.user.destination = name;
    }
}

fn lacks_machine(message: &UserMessage) -> bool {
    matches!(message.user.destination, QueueField::Public(_)) && message.user.queue_manager_address.is_null()
}

/// Returns the destination to write into a message that names a different queue. A signed message keeps its
/// destination, because the signature may cover it.
fn other_name(message: &UserMessage, queue: &FormatName) -> Option<QueueField> {
    let (QueueField::Direct(field), FormatName::Direct(name)) = (&message.user.destination, queue) else { return None };
    let name = name.to_text();
    let is_other = !message.is_signed() && !field.name.to_text().eq_ignore_ascii_case(&name);
    is_other.then(|| QueueField::Direct(DirectField { name: WideText::from_text(&name), ..DirectField::default() }))
}
