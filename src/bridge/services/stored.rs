//! Helpers shared by queue readers: decoding stored packets and retrying store writes.

use std::time::Duration;

use bytes::Bytes;
use msmq::net::Clock;
use msmq::wire::{BaseHeader, Frame, Guid, Malformed, MessageId, UserMessage};

use crate::store::StoreError;

/// The delay before a failed write is retried.
const PAUSE: Duration = Duration::from_secs(1);
/// The offset of `UserHeader.MessageID`.
const ORDINAL_AT: usize = BaseHeader::SIZE + 16 /* SourceQueueManager */ + 16 /* QueueManagerAddress */
    + 4 /* TimeToBeReceived */ + 4 /* SentTime */;

/// A packet in the store is not a valid message.
#[derive(Debug, thiserror::Error)]
#[error("cannot decode the stored packet: {0}")]
pub(crate) struct InvalidStoredPacket(#[from] Malformed);

/// Decodes a packet in the form of a session. A pulled message is an error: local queues are read with `StoredPacket`.
pub(crate) fn read_packet(packet: &Bytes) -> Result<UserMessage, InvalidStoredPacket> {
    Ok(UserMessage::decode(&Frame::new(packet.clone())?)?)
}

/// Reads the message id from the start of a packet, without decoding it.
pub(crate) fn read_id(packet: &[u8]) -> Option<MessageId> {
    let source = Guid::from_wire(*packet.get(BaseHeader::SIZE..)?.first_chunk()?);
    Some(MessageId { source, ordinal: u32::from_le_bytes(*packet.get(ORDINAL_AT..)?.first_chunk()?) })
}

/// Reads `UserHeader.Flags` from the start of a packet, without decoding it.
pub(crate) fn read_user_flags(packet: &[u8]) -> Option<u32> {
    Some(u32::from_le_bytes(*packet.get(ORDINAL_AT + 4..)?.first_chunk()?))
}

/// Awaits a write, and retries it with `again` until it succeeds. Fails only if the store is closed or the message is
/// damaged.
pub(crate) async fn until_written<T, F: Future<Output = Result<T, StoreError>>>(
    clock: Clock,
    mut attempt: F,
    mut again: impl FnMut() -> F,
    mut failed: impl FnMut(&StoreError),
) -> Result<T, StoreError> {
    loop {
        match attempt.await {
            end @ (Ok(_) | Err(StoreError::Closed | StoreError::Unreadable { .. })) => return end,
            Err(error) => failed(&error),
        }
        clock.sleep(PAUSE).await;
        attempt = again();
    }
}

/// Returns when a message expires, in Unix seconds, or `None` if it never does. Both time limits count from the sent
/// time (MS-MQQB 3.1.7.1.2), and the earlier one applies.
pub(crate) fn deadline(message: &UserMessage) -> Option<u64> {
    let limits = [message.base.time_to_reach_queue, message.user.time_to_be_received];
    let limit = limits.into_iter().filter(|limit| *limit != BaseHeader::INFINITE).min()?;
    Some(u64::from(message.user.sent_time) + u64::from(limit))
}
