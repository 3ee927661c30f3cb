//! A message in the output of `queue peek`.

use bytes::Bytes;
use msmq::wire::MessageClass;
use serde::{Deserialize, Serialize};

use super::{BodyPreview, PACKET_SHOWN, ReadableBody, decode_beginning, delivery, identity, unreadable_packet};
use crate::bridge::services::discard::MessageIdentity;
use crate::bridge::services::pulled::PulledPacket;
use crate::bridge::services::stored_packet::StoredPacket;
use crate::store::{Position, StoredMessage};
use crate::text::timestamp;

/// One message in the output of `queue peek`.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct PeekedMessage {
    /// The message id. Like the other fields taken from the packet, it is `None` if the packet cannot be decoded.
    pub message_id: Option<String>,
    /// The id that the publisher has given a message for MSMQ.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub foreign_id: Option<String>,
    /// The message label.
    pub label: Option<String>,
    /// The class that the message was set aside with, or else its own class.
    pub class: Option<String>,
    /// Why it was set aside.
    pub reason: Option<String>,
    /// The queue that it was set aside from.
    pub origin: Option<String>,
    /// When it was set aside (RFC 3339).
    pub set_aside_at: Option<String>,
    /// The packet size in bytes.
    pub bytes: u64,
    /// When it was sent, by its sender's clock (RFC 3339).
    pub sent_at: Option<String>,
    /// `express`, `recoverable` or `transactional`.
    pub delivery: Option<String>,
    /// What `--where id=` takes for a failed message that has no id of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) stored_id: Option<String>,
    /// The route, if the command has read several queues.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) route: Option<String>,
    /// The queue that holds the message, if the command has read several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) queue: Option<String>,
    /// The body for `--save-body`. The command does not print it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) body_base64: Option<String>,
    /// Whether that body is encrypted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not", rename = "encrypted")]
    pub(crate) is_encrypted: bool,
    /// The machine and queue that the message was pulled from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) pulled_from: Option<String>,
    /// When it reached that queue (RFC 3339).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) arrived_at: Option<String>,
    /// Why a pulled message can't be read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) unreadable: Option<String>,
    /// The beginning of a packet that can't be read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub packet: Option<BodyPreview>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) readable_body: Option<ReadableBody>,
}

impl PeekedMessage {
    /// Describes a pulled frame that is not in the store.
    pub(crate) fn of_frame(frame: &Bytes, with_body: bool) -> Self {
        let stored = StoredMessage {
            position: Position::of_lowest_priority(0),
            frame: frame.clone(),
            received_at: 0,
            may_be_repeated: false,
            marks: 0,
            reason: None,
        };
        let readable_body = StoredPacket::read(frame).ok().filter(|_| with_body).map(|packet| {
            let properties = &packet.message().properties;
            ReadableBody::or_raw(&properties.body, properties.body_type)
        });
        Self { readable_body, ..Self::of(&stored) }
    }

    /// Describes a message without its body.
    pub(super) fn of(stored: &StoredMessage) -> Self {
        let message = decode_beginning(stored);
        let message = message.as_ref();
        let why = stored.reason.as_ref();
        let own_class = message.map(|message| message.properties.class).filter(|class| *class != MessageClass::NORMAL);
        let MessageIdentity { id, label, .. } = identity(stored, message);
        let mut peeked = Self {
            message_id: id,
            label,
            class: why.map(|why| MessageClass(why.class)).or(own_class).map(|class| class.to_string()),
            reason: why.map(|why| why.reason.clone()),
            origin: why.map(|why| why.origin.clone()),
            set_aside_at: why.and_then(|why| timestamp(why.at)),
            bytes: stored.frame.len() as u64,
            sent_at: message.and_then(|message| timestamp(u64::from(message.user.sent_time))),
            delivery: message.map(|message| delivery(message).to_owned()),
            packet: unreadable_packet(stored, PACKET_SHOWN),
            ..Self::default()
        };
        if PulledPacket::is_frame(&stored.frame) {
            peeked.unreadable = StoredPacket::read(&stored.frame).err().map(|why| why.to_string());
            if let Ok(PulledPacket { origin, arrived, .. }) = PulledPacket::from_frame(&stored.frame) {
                (peeked.pulled_from, peeked.arrived_at) = (Some(origin), timestamp(arrived.into()));
            }
        }
        peeked
    }
}
