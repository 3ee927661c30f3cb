//! Lists the most recent set-aside messages and dead letters, for the status page.

use msmq::wire::{MessageClass, UserMessage};
use serde::{Deserialize, Serialize};

use super::naming::QueueKind;
use super::preview::{BodyPreview, preview};
use super::{QueueAdmin, QueueError, decode, decode_beginning, delivery, identity, unreadable_packet};
use crate::bridge::routes::RouteTable;
use crate::bridge::routes::redaction::addresses_by_content;
use crate::bridge::services::kept_delivery::KeptDelivery;
use crate::bridge::services::pulled::PulledPacket;
use crate::bridge::services::queue_names::REFUSED;
use crate::store::{SetAside, StoredMessage};
use crate::text::timestamp;

/// The most messages listed per queue.
const NEWEST: usize = 50;
/// The most bytes read per queue; a single message may exceed it.
const NEWEST_BYTES: usize = 2 << 20;
/// The most queues whose messages are listed; the others show only their counts.
const MAX_QUEUES_LISTED: usize = 16;

const WITHHELD: &str = "the whole reason may quote the message, so only mqbridge queue peek shows it";

/// How much message content may be shown in addition to the bridge's own metadata.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Disclosure {
    /// No content: neither the label nor the body.
    #[default]
    Nothing,
    /// The label and up to this many bytes of the body. An encrypted body is never shown.
    Beginning(usize),
}

/// A non-empty sub-queue or dead-letter queue.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetAsideQueue {
    /// The queue name, in MSMQ notation.
    pub name: String,
    /// `sub-queue` or `dead-letter`.
    pub kind: String,
    /// The number of messages in the queue.
    pub messages: u64,
    /// The total size of the messages, in bytes.
    pub bytes: u64,
    /// The most recent messages, newest first.
    pub newest: Vec<SetAsideMessage>,
    /// Why some or all messages are missing from `newest`.
    pub not_shown: Option<String>,
}

/// A summary of a set-aside message or dead letter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetAsideMessage {
    /// The message id. Like the other fields taken from the packet, it is `None` if the packet cannot be decoded.
    pub message_id: Option<String>,
    /// The id that the publisher has given a message for MSMQ.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub foreign_id: Option<String>,
    /// The class that the message was set aside with, or else its own class.
    pub class: Option<String>,
    /// Why it was set aside.
    pub reason: Option<String>,
    /// The queue that it was set aside from.
    pub origin: Option<String>,
    /// When it was set aside (RFC 3339).
    pub at: Option<String>,
    /// When it was sent, by its sender's clock (RFC 3339).
    pub sent_at: Option<String>,
    /// The packet size in bytes.
    pub bytes: u64,
    /// `express`, `recoverable` or `transactional`.
    pub delivery: Option<String>,
    /// Whether its body is encrypted, or was before Windows queued it.
    pub encrypted: bool,
    /// The label, if it may be shown.
    pub label: Option<String>,
    /// The start of the body, if it may be shown; the start of the packet if that cannot be decoded.
    pub body: Option<BodyPreview>,
}

impl QueueAdmin {
    /// Returns the most recent set-aside messages and dead letters. Blocks on disk reads, so do not call it from an
    /// async task.
    pub fn set_aside(&self, disclosure: Disclosure) -> Vec<SetAsideQueue> {
        let mut queues = Vec::new();
        let (routes, mut looked_into) = (self.admission.routes(), 0);
        for (name, queue) in self.store.queues() {
            let kind = QueueKind::of(&name, &self.admission);
            if !kind.holds_failed_messages() {
                continue;
            }
            let depth = self.store.depth(queue);
            if depth.messages == 0 {
                continue;
            }
            let mut aside = SetAsideQueue {
                name,
                kind: kind.word().to_owned(),
                messages: depth.messages,
                bytes: depth.bytes,
                ..SetAsideQueue::default()
            };
            if looked_into == MAX_QUEUES_LISTED {
                aside.not_shown = Some(format!("only the messages of {MAX_QUEUES_LISTED} queues are shown"));
                queues.push(aside);
                continue;
            }
            looked_into += 1;
            match self.store.latest(queue, NEWEST, NEWEST_BYTES) {
                Ok(latest) => {
                    // Take a CPU slot only for decoding, not while waiting for the disk.
                    let rows = || {
                        latest
                            .messages
                            .iter()
                            .map(|stored| row(stored, aside.name == REFUSED, disclosure, &routes))
                            .collect()
                    };
                    aside.newest = self.services.cpu_pool.run_here(rows);
                    for (row, stored) in
                        aside.newest.iter_mut().zip(&latest.messages).filter(|_| kind == QueueKind::DeadLetter)
                    {
                        // The row has just been read, and is still worth showing without the id.
                        row.foreign_id = self.store.origin_of(queue, stored.position).unwrap_or_default().foreign_id;
                    }
                    aside.not_shown =
                        (latest.unreadable > 0).then(|| format!("{} messages can't be read", latest.unreadable));
                }
                Err(error) => aside.not_shown = Some(QueueError::from(error).to_string()),
            }
            queues.push(aside);
        }
        queues
    }
}

/// `was_refused` means that the message was refused on arrival.
fn row(stored: &StoredMessage, was_refused: bool, disclosure: Disclosure, routes: &RouteTable) -> SetAsideMessage {
    let message = decode_beginning(stored);
    let message = message.as_ref();
    let why = stored.reason.as_ref();
    let own_class = message.map(|message| message.properties.class).filter(|class| *class != MessageClass::NORMAL);
    let encrypted = decode(stored).is_some_and(|packet| packet.was_encrypted());
    // The publisher chooses the id of a delivery, so it counts as content.
    let is_delivery = KeptDelivery::is_frame(&stored.frame);
    let mut row = SetAsideMessage {
        message_id: identity(stored, message).id.filter(|_| !is_delivery || disclosure != Disclosure::Nothing),
        foreign_id: None,
        class: why.map(|why| MessageClass(why.class)).or(own_class).map(|class| class.to_string()),
        reason: why.map(|why| {
            if was_refused { why.reason.clone() } else { reason(why, message, encrypted, disclosure, routes) }
        }),
        origin: why.map(|why| why.origin.clone()),
        at: why.and_then(|why| timestamp(why.at)),
        sent_at: message.and_then(|message| timestamp(u64::from(message.user.sent_time))),
        bytes: stored.frame.len() as u64,
        delivery: message.map(|message| delivery(message).to_owned()),
        encrypted,
        label: None,
        body: None,
    };
    let packet = |limit| unreadable_packet(stored, limit);
    match (disclosure, message) {
        // The packet may hold a body that Windows has decrypted.
        (_, None) if PulledPacket::is_frame(&stored.frame) => {}
        (Disclosure::Beginning(limit), _) if let Some(packet) = packet(limit) => row.body = Some(packet),
        (Disclosure::Beginning(limit), Some(message)) => {
            let properties = &message.properties;
            row.label = properties.label.as_ref().map(ToString::to_string);
            row.body = (!row.encrypted).then(|| preview(&properties.body, properties.body_type, limit));
        }
        (Disclosure::Nothing, _) | (_, None) => {}
    }
    row
}

/// Whether a class is one of the checks of security and delivery mode. Their reasons quote only settings.
fn is_refusal_on_arrival(class: u16) -> bool {
    [
        MessageClass::NACK_ACCESS_DENIED,
        MessageClass::NACK_BAD_ENCRYPTION,
        MessageClass::NACK_BAD_SIGNATURE,
        MessageClass::NACK_NOT_TRANSACTIONAL_MSG,
        MessageClass::NACK_NOT_TRANSACTIONAL_Q,
    ]
    .contains(&MessageClass(class))
}

/// Returns why a message was set aside, unless the text may have content that `disclosure` does not allow. The store has
/// only the text, so the class and the route decide.
fn reason(
    why: &SetAside,
    message: Option<&UserMessage>,
    encrypted: bool,
    disclosure: Disclosure,
    routes: &RouteTable,
) -> String {
    let may_show_body = disclosure != Disclosure::Nothing && message.is_some() && !encrypted;
    let may_have_label = || {
        let label = message.and_then(|message| message.properties.label.as_ref()).map(ToString::to_string);
        let route = routes.of_path(&why.origin.to_lowercase());
        // The route may have changed since, and brokers escape what they quote.
        route.is_some_and(|route| addresses_by_content(&route.config))
            || why.reason.contains('%')
            || label
                .unwrap_or_default()
                .split(|it: char| !it.is_alphanumeric())
                .any(|word| !word.is_empty() && why.reason.contains(word))
    };
    let is_withheld = match MessageClass(why.class) {
        MessageClass::NACK_RECEIVE_REJECTED => !may_show_body,
        _ => disclosure == Disclosure::Nothing && !is_refusal_on_arrival(why.class) && may_have_label(),
    };
    match MessageClass(why.class) {
        _ if !is_withheld => why.reason.clone(),
        MessageClass::NACK_BAD_DST_Q => format!("no queue was found for it; {WITHHELD}"),
        MessageClass::NACK_REACH_QUEUE_TIMEOUT | MessageClass::NACK_RECEIVE_TIMEOUT => {
            format!("it has expired; {WITHHELD}")
        }
        _ => format!("it was rejected; {WITHHELD}"),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use msmq::wire::{Guid, MessageId, QueueField, SecurityHeader, WideText};

    use super::*;
    use crate::store::Position;

    fn stored(message: &UserMessage) -> StoredMessage {
        StoredMessage {
            position: Position::of_lowest_priority(1),
            frame: message.to_packet().expect("it can be sent"),
            received_at: 0,
            may_be_repeated: false,
            marks: 0,
            reason: Some(SetAside {
                origin: r"private$\orders".to_owned(),
                class: MessageClass::NACK_BAD_DST_Q.0,
                reason: "312 NO_ROUTE".to_owned(),
                at: 1_764_480_000,
            }),
        }
    }

    fn message() -> UserMessage {
        let id = MessageId { source: Guid::from_wire([7; 16]), ordinal: 4711 };
        let mut message =
            UserMessage::new(id, 1_764_470_000, Guid::from_wire([1; 16]), QueueField::PrivateOnDestination(1));
        message.properties.label = Some(WideText::from_text("Mr Smith"));
        message.properties.body = Bytes::from_static(b"<salary/>");
        message
    }

    #[test]
    fn label_and_body_are_hidden_unless_requested() {
        let row = row(&stored(&message()), false, Disclosure::Nothing, &RouteTable::default());
        assert_eq!((row.label, row.body), (None, None));
        assert_eq!(row.at.as_deref(), Some("2025-11-30T05:20:00Z"));
        assert_eq!(row.reason.as_deref(), Some("312 NO_ROUTE"));
        assert!(row.message_id.is_some_and(|id| id.ends_with("\\4711")));
    }

    #[test]
    fn label_and_body_prefix_are_shown_when_requested() {
        let row = row(&stored(&message()), false, Disclosure::Beginning(5), &RouteTable::default());
        assert_eq!(row.label.as_deref(), Some("Mr Smith"));
        let body = row.body.expect("it is in clear");
        assert_eq!((body.shown.as_str(), body.bytes, body.is_cut), ("<sala", 9, true));
    }

    #[test]
    fn no_byte_of_an_encrypted_body_is_shown() {
        let mut message = message();
        let mut security = SecurityHeader::default();
        security.flags |= SecurityHeader::ENCRYPTED;
        message.security = Some(security);
        let row = row(&stored(&message), false, Disclosure::Beginning(1000), &RouteTable::default());
        assert!(row.encrypted, "{row:?}");
        assert_eq!(row.body, None);
    }
}
