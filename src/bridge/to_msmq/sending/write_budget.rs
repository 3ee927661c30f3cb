//! Limits the memory of the packets that one outgoing queue has passed to a session. Each queue has its own limit, so that
//! large messages leave the others their turn on a shared session.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Two of the largest packets: one is written while the next waits.
const MAX_BYTES: usize = 8 << 20;

pub(super) struct WriteBudget(Arc<Semaphore>);

struct ChargedPacket {
    packet: Bytes,
    _permit: Option<OwnedSemaphorePermit>,
}

impl AsRef<[u8]> for ChargedPacket {
    fn as_ref(&self) -> &[u8] {
        &self.packet
    }
}

impl WriteBudget {
    pub(super) fn new() -> Self {
        Self(Arc::new(Semaphore::new(MAX_BYTES)))
    }

    /// Waits until the packet fits. The returned one counts until the session has written and dropped it. Cancel safe.
    pub(super) async fn charge(&self, packet: Bytes) -> Bytes {
        let bytes = packet.len().min(MAX_BYTES) as u32;
        // Only a closed semaphore fails.
        let permit = Arc::clone(&self.0).acquire_many_owned(bytes).await.ok();
        Bytes::from_owner(ChargedPacket { packet, _permit: permit })
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_packet_counts_until_it_is_dropped() {
        let budget = WriteBudget::new();
        let packet = Bytes::from(vec![7; 3 << 20]);
        let charge = || budget.charge(packet.clone()).now_or_never();
        let [first, second, third] = [charge(), charge(), charge()];
        assert!(first.as_ref() == Some(&packet) && second.is_some() && third.is_none());
        drop(first);
        assert!(charge().is_some());
    }
}
