use crate::mqqb::wire::{Guid, MessageId, SecurityHeader, SenderId, UserMessage};

use crate::bridge::routes::marks::Marks;

/// Under which identifier a message is remembered, so that it is known when it comes again.
///
/// A message id is what its sender writes, and anybody can write another one's. Were it all that tells duplicates, junk with
/// the number that a machine will use next, sent to any queue, would make the machine's own message a duplicate:
/// acknowledged and lost. So the source that is remembered is made of the message's source, its queue and the one who was
/// proven to have sent it. Nobody is shadowed by those of whom less, or somebody else, was proven. `queue` is the name in the store.
pub(crate) fn known_as(message: &UserMessage, queue: &str, marks: Marks) -> MessageId {
    let MessageId { source, ordinal } = message.id();
    let of_queue = Guid::derived(source, queue);
    let sender = message.security.as_ref().map_or(Ok(SenderId::None), SecurityHeader::sender);
    let source = match (marks, &message.security, sender) {
        (Marks { authenticated: true, .. }, _, Ok(SenderId::Sid(sid))) => {
            Guid::derived(of_queue, &format!("sender {sid}"))
        }
        (Marks { authenticated: true, .. }, _, Ok(SenderId::QueueManager(machine))) => {
            Guid::derived(of_queue, &format!("machine {machine}"))
        }
        (Marks { certificate_verified: true, .. }, Some(security), _) => {
            Guid::derived(of_queue, &format!("certificate {:x}", security.sender_certificate.data))
        }
        _ => of_queue,
    };
    MessageId { source, ordinal }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use std::collections::BTreeSet;

    use super::*;
    use crate::mqqb::wire::{QueueField, SecurityItem, Sid};

    #[test]
    fn a_message_is_known_by_source_queue_and_proven_sender() {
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
        let (nothing, proven) = (Marks::default(), Marks { authenticated: true, ..Marks::default() });
        let verified = Marks { certificate_verified: true, ..Marks::default() };
        let (a, b) = ("S-1-5-21-1-2-3-1", "S-1-5-21-1-2-3-2");
        let different = [
            known_as(&message(1, a, b"x"), &queue("orders"), nothing),
            known_as(&message(2, a, b"x"), &queue("orders"), nothing),
            known_as(&message(1, a, b"x"), &queue("open"), nothing),
            known_as(&message(1, a, b"x"), &queue("orders"), proven),
            known_as(&message(1, b, b"x"), &queue("orders"), proven),
            known_as(&message(1, a, b"x"), &queue("orders"), verified),
            known_as(&message(1, a, b"y"), &queue("orders"), verified),
        ];
        assert_eq!(different.iter().map(|id| id.source).collect::<BTreeSet<_>>().len(), different.len());
        assert!(different.iter().all(|id| id.ordinal == 7));
        // What only claims something is known as what claims nothing.
        let first = known_as(&message(1, a, b"x"), &queue("orders"), nothing);
        assert_eq!(known_as(&message(1, b, b"y"), &queue("orders"), nothing), first);
    }
}
