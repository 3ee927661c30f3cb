//! Reads messages without removing them, for `queue peek`.

use base64ct::{Base64, Encoding};
use bytes::Bytes;
use msmq::wire::MessageClass;
use serde::{Deserialize, Serialize};

use super::filter::stored_id;
use super::naming::ResolvedQueue;
use super::selection::{Purpose, Selection};
use super::{
    BodyPreview, PeekedMessage, QueueAdmin, QueueError, ReadableBody, Selector, decode, decode_beginning, delivery,
    identity, time,
};
use crate::bridge::services::cpu_pool::CpuPool;
use crate::bridge::services::discard::MessageIdentity;
use crate::bridge::services::kept_delivery::KeptDelivery;
use crate::store::{RoutedMessage, StoredMessage};

/// One message in a queue: a `queue peek --json` row.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeekRow {
    /// The message id. Like the other fields taken from the packet, it is `None` if the packet cannot be decoded.
    pub message_id: Option<String>,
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
}

/// What a peek returns of each body.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PeekDetail {
    /// The body as text or JSON.
    pub(crate) readable: bool,
    /// Its bytes, as they are stored.
    pub(crate) raw: bool,
}

/// A read-only cursor over the messages of a queue.
pub struct Peek {
    selection: Selection,
    cpu_pool: CpuPool,
    shown: u64,
    /// The selected messages beyond the limit.
    passed: u64,
}

impl QueueAdmin {
    /// Starts reading a queue from its head, without removing anything.
    pub fn peek(&self, queue: &str) -> Result<Peek, QueueError> {
        self.peek_selected(queue, &Selector::default())
    }

    pub(crate) fn peek_selected(&self, name: &str, selector: &Selector) -> Result<Peek, QueueError> {
        let selection = self.select(name, selector, Purpose::General)?;
        Ok(Peek { selection, cpu_pool: self.services.cpu_pool.clone(), shown: 0, passed: 0 })
    }
}

impl Peek {
    /// Returns up to `limit` rows; empty at the end.
    pub fn next(&mut self, limit: usize) -> Result<Vec<PeekRow>, QueueError> {
        Ok(self.next_with_packets(limit)?.into_iter().map(|(row, _)| row).collect())
    }

    /// Like `next`, but also returns the start of each packet that cannot be decoded.
    pub fn next_with_packets(&mut self, limit: usize) -> Result<Vec<(PeekRow, Option<BodyPreview>)>, QueueError> {
        let mut rows = Vec::new();
        while rows.len() < limit.clamp(1, super::STEP)
            && let Some(queue) = self.selection.read()?
        {
            let peeked = self.selection.pop(&queue)?.map(|message| PeekedMessage::of(&message.stored));
            rows.extend(peeked.map(|peeked| (peeked.row, peeked.packet)));
        }
        self.shown += rows.len() as u64;
        Ok(rows)
    }

    /// Returns the next selected message of one read, or beyond `limit` only counts them. The outer `None` is the end.
    /// One at a time, because a decoded body may be far larger than its packet.
    pub(crate) async fn step(
        &mut self,
        limit: u64,
        detail: PeekDetail,
    ) -> Result<Option<Option<PeekedMessage>>, QueueError> {
        if self.shown >= limit && !self.selection.is_filtered() {
            return Ok(None);
        }
        let Some(queue) = self.selection.read()? else { return Ok(None) };
        while let Some(message) = self.selection.pop(&queue)? {
            if self.shown < limit {
                self.shown += 1;
                return self.describe(&queue, &message, detail).await.map(|peeked| Some(Some(peeked)));
            }
            self.passed += 1;
        }
        Ok(Some(None))
    }

    async fn describe(
        &mut self,
        queue: &ResolvedQueue,
        message: &RoutedMessage,
        detail: PeekDetail,
    ) -> Result<PeekedMessage, QueueError> {
        let stored = &message.stored;
        let mut peeked = PeekedMessage::of(stored);
        if queue.kind.holds_failed_messages() {
            peeked.stored_id = peeked.row.message_id.is_none().then(|| stored_id(queue, stored));
        }
        if self.selection.is_group {
            peeked.route = self.selection.route_of(queue, message).ok().filter(|route| !route.is_empty());
            peeked.queue = Some(queue.name.clone());
        }
        let Some((body, body_type, is_encrypted)) = (detail.readable || detail.raw).then(|| body(stored)).flatten()
        else {
            return Ok(peeked);
        };
        peeked.body_base64 = detail.raw.then(|| Base64::encode_string(&body));
        peeked.is_encrypted = detail.raw && is_encrypted;
        if is_encrypted {
            peeked.readable_body = Some(ReadableBody::unread("it is encrypted"));
        } else if detail.readable {
            let read = self.cpu_pool.run(move || ReadableBody::or_raw(&body, body_type));
            peeked.readable_body = Some(read.await.ok_or(QueueError::Stopping)?);
        }
        Ok(peeked)
    }

    /// Returns how many messages of the snapshot have not been read yet.
    pub const fn left(&self) -> u64 {
        if self.selection.is_filtered() {
            return self.passed;
        }
        self.selection.total.saturating_sub(self.shown + self.selection.unreadable)
    }
}

/// Returns the body, its MSMQ type and whether it is encrypted; `None` if the message is unreadable.
fn body(stored: &StoredMessage) -> Option<(Bytes, u32, bool)> {
    let Some(packet) = decode(stored) else {
        return KeptDelivery::from_frame(&stored.frame).ok().map(|kept| (kept.message.body, 0, kept.is_encrypted));
    };
    let message = packet.message();
    Some((message.properties.body.clone(), message.properties.body_type, message.is_encrypted()))
}

pub(super) fn row(stored: &StoredMessage) -> PeekRow {
    let message = decode_beginning(stored);
    let message = message.as_ref();
    let why = stored.reason.as_ref();
    let own_class = message.map(|message| message.properties.class).filter(|class| *class != MessageClass::NORMAL);
    let MessageIdentity { id, label } = identity(stored, message);
    PeekRow {
        message_id: id,
        label,
        class: why.map(|why| MessageClass(why.class)).or(own_class).map(|class| class.to_string()),
        reason: why.map(|why| why.reason.clone()),
        origin: why.map(|why| why.origin.clone()),
        set_aside_at: why.and_then(|why| time(why.at)),
        bytes: stored.frame.len() as u64,
        sent_at: message.and_then(|message| time(u64::from(message.user.sent_time))),
        delivery: message.map(|message| delivery(message).to_owned()),
    }
}
