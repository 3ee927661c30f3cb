use std::sync::Arc;

use msmq::wire::{Guid, MessageId, SecurityHeader, SenderId, UserMessage};
use parking_lot::Mutex;

use crate::bridge::routes::authentication_flags::AuthenticationFlags;

/// Computes the duplicate keys of one session. Caches the last SHA-1 digest of a source and a queue.
#[derive(Clone, Debug, Default)]
pub(super) struct DuplicateKeys(Arc<Mutex<Option<Digest>>>);

#[derive(Debug)]
struct Digest {
    source: Guid,
    queue: String,
    value: Guid,
}

impl DuplicateKeys {
    /// Returns the key under which a message is recorded for duplicate detection. `queue` is the queue's name in the store.
    ///
    /// Message IDs can be forged. If the ID alone were the key, an attacker could send junk with a machine's next ID to any
    /// queue, and the real message would be acknowledged as a duplicate and lost. The key therefore combines the message's
    /// source, its queue and the authenticated sender, so that one sender cannot suppress the messages of another,
    /// authenticated one.
    pub(super) fn of(&self, message: &UserMessage, queue: &str, marks: AuthenticationFlags) -> MessageId {
        let MessageId { source, ordinal } = message.id();
        let of_queue = self.digest(source, queue);
        let sender = message.security.as_ref().map_or(Ok(SenderId::None), SecurityHeader::sender);
        let source = match (marks, &message.security, sender) {
            (AuthenticationFlags { authenticated: true, .. }, _, Ok(SenderId::Sid(sid))) => {
                Guid::derived(of_queue, &format!("sender {sid}"))
            }
            (AuthenticationFlags { authenticated: true, .. }, _, Ok(SenderId::QueueManager(machine))) => {
                Guid::derived(of_queue, &format!("machine {machine}"))
            }
            (AuthenticationFlags { certificate_verified: true, .. }, Some(security), _) => {
                Guid::derived(of_queue, &format!("certificate {:x}", security.sender_certificate.data))
            }
            _ => of_queue,
        };
        MessageId { source, ordinal }
    }

    fn digest(&self, source: Guid, queue: &str) -> Guid {
        let mut last = self.0.lock();
        match &*last {
            Some(digest) if digest.source == source && digest.queue == queue => digest.value,
            _ => last.insert(Digest { source, queue: queue.to_owned(), value: Guid::derived(source, queue) }).value,
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::collections::BTreeSet;

    use msmq::wire::{QueueField, SecurityItem, Sid};

    use super::*;

    #[test]
    fn the_duplicate_key_covers_source_queue_and_verified_sender() {
        let message = |source: u8, sid: &str, certificate: &'static [u8]| {
            let id = MessageId { source: Guid::from_random([source; 16]), ordinal: 7 };
            let mut message = UserMessage::new(id, 0, Guid::NULL, QueueField::PrivateOnDestination(1));
            message.security = Some(SecurityHeader {
                flags: 1 | SecurityHeader::DATA_PRESENT,
                sender_id: SecurityItem::new(sid.parse::<Sid>().unwrap().as_wire().clone()),
                sender_certificate: SecurityItem::new(certificate.into()),
                ..SecurityHeader::default()
            });
            message
        };
        let queue = |name: &str| format!("private$\\{name}");
        let (nothing, proven) = (
            AuthenticationFlags::default(),
            AuthenticationFlags { authenticated: true, ..AuthenticationFlags::default() },
        );
        let verified = AuthenticationFlags { certificate_verified: true, ..AuthenticationFlags::default() };
        let (a, b) = ("S-1-5-21-1-2-3-1", "S-1-5-21-1-2-3-2");
        let keys = DuplicateKeys::default();
        let different = [
            keys.of(&message(1, a, b"x"), &queue("orders"), nothing),
            keys.of(&message(2, a, b"x"), &queue("orders"), nothing),
            keys.of(&message(1, a, b"x"), &queue("open"), nothing),
            keys.of(&message(1, a, b"x"), &queue("orders"), proven),
            keys.of(&message(1, b, b"x"), &queue("orders"), proven),
            keys.of(&message(1, a, b"x"), &queue("orders"), verified),
            keys.of(&message(1, a, b"y"), &queue("orders"), verified),
        ];
        assert_eq!(different.iter().map(|id| id.source).collect::<BTreeSet<_>>().len(), different.len());
        assert!(different.iter().all(|id| id.ordinal == 7));
        // An unverified sender ID or certificate does not affect the key.
        let first = keys.of(&message(1, a, b"x"), &queue("orders"), nothing);
        assert_eq!(keys.of(&message(1, b, b"y"), &queue("orders"), nothing), first);
    }

    /// The key is on disk, so it must not depend on the messages before.
    #[test]
    fn the_cached_digest_follows_source_and_queue() {
        let keys = DuplicateKeys::default();
        for (source, queue) in [(1, "a"), (1, "a"), (1, "b"), (2, "b"), (1, "b"), (1, "a")] {
            let id = MessageId { source: Guid::from_random([source; 16]), ordinal: 7 };
            let message = UserMessage::new(id, 0, Guid::NULL, QueueField::PrivateOnDestination(1));
            assert_eq!(
                keys.of(&message, queue, AuthenticationFlags::default()).source,
                Guid::derived(id.source, queue)
            );
        }
    }
}
