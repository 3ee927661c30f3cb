//! A message in the output of `queue peek`.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::peek::row;
use super::{BodyPreview, PACKET_SHOWN, PeekRow, ReadableBody, time, unreadable_packet};
use crate::bridge::services::pulled::PulledPacket;
use crate::bridge::services::stored_packet::StoredPacket;
use crate::store::{Position, StoredMessage};

/// One message in the output of `queue peek`.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct PeekedMessage {
    #[serde(flatten)]
    pub(crate) row: PeekRow,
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
    pub(crate) packet: Option<BodyPreview>,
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
        let mut peeked = Self { row: row(stored), packet: unreadable_packet(stored, PACKET_SHOWN), ..Self::default() };
        if PulledPacket::is_frame(&stored.frame) {
            peeked.unreadable = StoredPacket::read(&stored.frame).err().map(|why| why.to_string());
            if let Ok(PulledPacket { origin, arrived, .. }) = PulledPacket::from_frame(&stored.frame) {
                (peeked.pulled_from, peeked.arrived_at) = (Some(origin), time(arrived.into()));
            }
        }
        peeked
    }
}
