//! Replaces the id of a message.

use msmq::wire::{MessageId, QueueField, UserMessage};

/// Gives a message a new id. Administration and response queues that were relative to the old source machine are made
/// absolute.
pub(crate) fn renumber(message: &mut UserMessage, id: MessageId) {
    let user = &mut message.user;
    for queue in [&mut user.admin, &mut user.response] {
        if let QueueField::PrivateOnSource(number) = *queue {
            *queue = QueueField::Private { machine: user.source_queue_manager, id: number };
        }
    }
    (user.source_queue_manager, user.message_id) = (id.source, id.ordinal);
}
