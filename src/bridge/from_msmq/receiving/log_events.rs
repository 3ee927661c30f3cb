//! Log events for incoming MSMQ messages.

use msmq::net::Peer;
use msmq::sequence::{IncomingSequence, OrderCheck};
use msmq::wire::{MessageId, SenderId, UserMessage};

use crate::store::InSequence;
use crate::telemetry::{Counters, GAP, STALE};

/// The log fields of an incoming message: its ID, destination and sender.
pub(crate) struct MessageLogFields {
    pub(crate) peer: Peer,
    pub(crate) id: MessageId,
    pub(crate) destination: String,
    /// The sender ID that the message claims; not verified.
    pub(crate) sender: Option<String>,
}

impl MessageLogFields {
    pub(crate) fn of(message: &UserMessage, peer: Peer) -> Self {
        let destination = message.destination().map_or_default(|name| name.to_string());
        let sender = message.security.as_ref().and_then(|security| match security.sender() {
            Ok(SenderId::Sid(sid)) => Some(sid.to_string()),
            Ok(SenderId::QueueManager(machine)) => Some(machine.to_string()),
            Ok(SenderId::None) | Err(_) => None,
        });
        Self { peer, id: message.id(), destination, sender }
    }

    pub(crate) fn stored(&self, route: &str) {
        tracing::debug!(
            event = "message_stored", route = %route, queue = %self.destination, peer = %self.peer,
            source_machine = %self.id.source, message_id = %self.id,
            "message queued"
        );
    }

    /// Logs and counts an out-of-order transactional message. It is not lost: either the sender still has it or it is
    /// already stored.
    pub(crate) fn out_of_turn(
        &self,
        counters: &Counters,
        route: Option<&str>,
        sequence: &InSequence,
        turn: OrderCheck,
        last: IncomingSequence,
    ) {
        let Self { peer, id, destination, .. } = self;
        let (place, number) = (sequence.place, last.number);
        match turn {
            OrderCheck::Now => {}
            OrderCheck::Past => tracing::debug!(
                event = "message_duplicate", route, queue = %destination, peer = %peer, source_machine = %id.source, message_id = %id,
                sequence_number = place.number, last_number = number, "duplicate transactional message ignored"
            ),
            OrderCheck::NotYet => {
                counters.out_of_sequence.count(GAP);
                tracing::warn!(
                    event = "sequence_gap", route, queue = %destination, peer = %peer, source_machine = %id.source, message_id = %id,
                    sequence_number = place.number, previous_number = place.previous, last_number = number,
                    "a transactional message arrived out of order; the sender keeps it and resends the earlier \
                     ones"
                );
            }
            OrderCheck::Stale => {
                counters.out_of_sequence.count(STALE);
                tracing::warn!(
                    event = "sequence_stale", route, queue = %destination, peer = %peer, source_machine = %id.source, message_id = %id,
                    sequence_number = place.number, last_number = number,
                    "a transactional message belongs to an older sequence than the sender's current one, so the \
                     bridge ignores it"
                );
            }
        }
    }

    /// Logs a gap before a sequence's first message in this session: the bridge lost or never had the sequence state,
    /// or the sender discarded the messages. `last` is the previous position in the sequence.
    pub(crate) fn resumed(&self, route: &str, sequence: &InSequence, last: IncomingSequence) {
        let Self { peer, id, destination, .. } = self;
        let last_number = if last.id == sequence.place.id { last.number } else { 0 };
        tracing::warn!(
            event = "sequence_resumed", route = %route, queue = %destination, peer = %peer, source_machine = %id.source,
            message_id = %id, sequence_number = sequence.place.number, previous_number = sequence.place.previous, last_number,
            "the sender resumed a transactional sequence after a gap; it no longer has the skipped messages"
        );
    }
}
