//! Completes a stored packet with what is known only when it is sent.

use bytes::Bytes;

use crate::mqqb::sequence::Place;
use crate::mqqb::wire::{DeliveryMode, DirectField, FormatName, QueueField, UserMessage, WideText};
use crate::net::Lane;

/// The packet for the machine at the other end: a public queue is named by its own identifier, so that the queue manager
/// that has it is known only now (MS-MQMQ 2.2.19.2, `QueueManagerAddress`); a transactional message gets its place in
/// its sequence (3.1.7.1.3); and one that an operator has moved here from another machine's queue gets the name of this one.
pub(super) fn addressed(
    frame: &Bytes,
    message: &UserMessage,
    place: Option<Place>,
    lane: &Lane,
    queue: &FormatName,
) -> Result<Bytes, String> {
    let is_addressed =
        !matches!(message.user.destination, QueueField::Public(_)) || !message.user.queue_manager_address.is_null();
    let other_name = other_name(message, queue);
    if is_addressed && place.is_none() && other_name.is_none() {
        return Ok(frame.clone());
    }
    let mut message = message.clone();
    if let Some(name) = other_name {
        message.user.destination = name;
    }
    if !is_addressed {
        message.user.queue_manager_address = lane.peer().queue_manager;
    }
    if let (DeliveryMode::Transactional(header), Some(place)) = (&mut message.delivery, place) {
        header.sequence_id = place.id;
        header.sequence_number = place.number;
        header.previous_sequence_number = place.previous;
        header.set_transaction_index(place.number);
    }
    message.to_packet().map_err(|malformed| malformed.to_string())
}

/// The name of the queue, when a message names another machine's. A signature may cover the name: such a message keeps it.
fn other_name(message: &UserMessage, queue: &FormatName) -> Option<QueueField> {
    let (QueueField::Direct(field), FormatName::Direct(name)) = (&message.user.destination, queue) else { return None };
    let name = DirectField { name: WideText::from_text(&name.to_string()), ..DirectField::default() };
    let is_same = field.name == name.name || field.name.to_text().eq_ignore_ascii_case(&name.name.to_text());
    (!is_same && !message.is_signed()).then_some(QueueField::Direct(name))
}
