//! Turns a journal copy into a new message for Windows.

use std::time::Duration;

use bytes::Bytes;
use connector_api::{Address, IncomingMessage};
use msmq::wire::QueueField;

use super::{Translated, TranslationContext, Unsendable, returned};
use crate::bridge::routes::replies::OwnQueues;
use crate::bridge::routes::return_entry::ReturnEntry;
use crate::bridge::services::stored_packet::StoredPacket;

pub(crate) struct JournalCopy<'a> {
    pub(crate) packet: &'a StoredPacket,
    pub(crate) plaintext: Bytes,
    /// What is left of its time to be received.
    pub(crate) time_left: Option<Duration>,
}

/// The route decides how the message is sent, and the copy what it contains. The original sender has had its
/// acknowledgments, so the message requests none for it.
pub(crate) fn resent(
    copy: JournalCopy<'_>,
    route: &ReturnEntry,
    context: &TranslationContext<'_>,
    own_queues: &OwnQueues,
) -> Result<Translated, Unsendable> {
    let original = copy.packet.message();
    let empty = IncomingMessage {
        priority: Some(original.base.priority()),
        expiration: copy.time_left.map(|left| left.as_secs() * 1000),
        ..IncomingMessage::new(Address { exchange: String::new(), routing_key: String::new() }, Bytes::new())
    };
    let Translated { destination, mut message } = returned(&empty, route, context, own_queues)?;
    let machine = message.user.queue_manager_address;
    let response = original.response_queue().and_then(|queue| QueueField::naming(&queue, machine));
    message.user.response = response.unwrap_or_default();
    let properties = &mut message.properties;
    properties.label.clone_from(&original.properties.label);
    properties.correlation_id = original.properties.correlation_id;
    properties.app_specific = original.properties.app_specific;
    properties.extension = original.properties.extension.clone();
    properties.set_body(copy.plaintext, original.properties.body_type);
    // With a negative class, Windows would take a pulled dead letter for an acknowledgment.
    if copy.packet.pulled().is_none() || !original.properties.class.is_negative() {
        properties.class = original.properties.class;
    }
    Ok(Translated { destination, message })
}
