//! Reads messages without removing them, for `queue peek`.

use base64ct::{Base64, Encoding};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::filter::stored_id;
use super::naming::ResolvedQueue;
use super::selection::{Purpose, Selection};
use super::{PeekedMessage, QueueAdmin, QueueError, ReadableBody, Selector, decode};
use crate::bridge::services::cpu_pool::CpuPool;
use crate::bridge::services::kept_delivery::KeptDelivery;
use crate::store::{RoutedMessage, StoredMessage};

/// What a peek returns of each body.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeekDetail {
    /// The body as text or JSON.
    pub readable: bool,
    /// Its bytes, as they are stored.
    pub raw: bool,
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
    pub fn begin_peek(&self, name: &str, selector: &Selector) -> Result<Peek, QueueError> {
        let selection = self.select(name, selector, Purpose::General)?;
        Ok(Peek { selection, cpu_pool: self.services.cpu_pool.clone(), shown: 0, passed: 0 })
    }
}

impl Peek {
    /// Returns the next selected message of one read, or beyond `limit` only counts them. The outer `None` is the end.
    /// One at a time, because a decoded body may be far larger than its packet.
    pub async fn step(&mut self, limit: u64, detail: PeekDetail) -> Result<Option<Option<PeekedMessage>>, QueueError> {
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
        let mut peeked = PeekedMessage { foreign_id: message.foreign_id.clone(), ..PeekedMessage::of(stored) };
        if queue.kind.holds_failed_messages() {
            peeked.stored_id = peeked.message_id.is_none().then(|| stored_id(queue, stored));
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
