//! What every reader of a queue does with stored messages.

use std::time::Duration;

use bytes::Bytes;

use crate::mqqb::wire::{Frame, UserMessage};
use crate::net::Clock;
use crate::store::StoreError;

/// After a failure of the disk.
const PAUSE: Duration = Duration::from_secs(1);

/// The message in a stored packet, or a sentence that says why there is none.
pub(crate) fn read_packet(packet: &Bytes) -> Result<UserMessage, String> {
    Frame::new(packet.clone())
        .and_then(|frame| UserMessage::decode(&frame))
        .map_err(|malformed| format!("the stored packet can't be read any more: {malformed}"))
}

/// Waits for a write, and tries it `again` until the disk takes it. Gives up when the store is closed or the message is damaged.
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
