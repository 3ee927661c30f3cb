//! Passes decrypted bodies from admission to the forwarder, so that a message that stays in memory is decrypted once.
//!
//! A body is held only while its message is not on disk. The store's memory limit therefore bounds this table, too.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::security::ClearBody;
use crate::store::Position;

/// The decrypted bodies of one route, by position in its queue. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct DecryptedBodies(Arc<Mutex<HashMap<Position, ClearBody>>>);

/// Removes its body from the table when dropped.
#[derive(Debug)]
pub(crate) struct DecryptedBodyGuard {
    bodies: DecryptedBodies,
    position: Position,
}

impl DecryptedBodies {
    pub(crate) fn hold(&self, position: Position, body: ClearBody) -> DecryptedBodyGuard {
        self.0.lock().insert(position, body);
        DecryptedBodyGuard { bodies: self.clone(), position }
    }

    /// `None` if the message was written to disk or has been read before.
    pub(crate) fn take(&self, position: Position) -> Option<ClearBody> {
        self.0.lock().remove(&position)
    }
}

impl Drop for DecryptedBodyGuard {
    fn drop(&mut self) {
        self.bodies.take(self.position);
    }
}

#[cfg(test)]
mod tests {
    use msmq::wire::{Guid, MessageId, QueueField, UserMessage};

    use super::*;

    #[test]
    fn a_decrypted_body_is_returned_once_and_dropped_when_its_message_is_released() {
        let id = MessageId { source: Guid::NULL, ordinal: 1 };
        let body = ClearBody::of(&UserMessage::new(id, 0, Guid::NULL, QueueField::PrivateOnDestination(1)));
        let (bodies, first, second) =
            (DecryptedBodies::default(), Position::of_lowest_priority(1), Position::of_lowest_priority(2));
        let held = [first, second].map(|position| body.clone().map(|body| bodies.hold(position, body)));
        assert_eq!((bodies.take(first), bodies.take(first)), (body, None));
        drop(held);
        assert_eq!(bodies.take(second), None);
    }
}
