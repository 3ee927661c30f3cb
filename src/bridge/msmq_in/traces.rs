//! What the log says of messages from other machines that are not simply stored.

use crate::mqqb::sequence::{IncomingSequence, Turn};
use crate::mqqb::wire::{MessageId, SenderId, UserMessage};
use crate::net::Peer;
use crate::store::InSequence;
use crate::telemetry::{Counters, GAP, STALE};

use super::diagnosis::Diagnosis;
use crate::bridge::routes::rejection::Rejection;
use crate::bridge::tap;

/// Which message it is, where it was to go and who sent it.
pub(crate) struct Traces {
    pub(crate) peer: Peer,
    pub(crate) id: MessageId,
    pub(crate) destination: String,
    /// Who sent it, as it says itself.
    pub(crate) sender: Option<String>,
}

impl Traces {
    pub(crate) fn of(message: &UserMessage, peer: Peer) -> Self {
        let destination = message.destination().map(|name| name.to_string()).unwrap_or_default();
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
            "a message is in its queue"
        );
    }

    /// Counts it, too. `route` is empty where there is none.
    pub(super) fn refused(&self, counters: &Counters, route: &str, rejection: &Rejection, diagnosis: &Diagnosis) {
        let terms = rejection.terms();
        counters.rejected_with(route, terms.reason, terms.class, diagnosis.advice.clone());
        counters.taps.offer(route, || tap::refused(self.id, &self.destination, rejection.to_string()));
        tracing::warn!(
            event = "message_refused", route = (!route.is_empty()).then_some(route), queue = %self.destination, peer = %self.peer,
            source_machine = %self.id.source, message_id = %self.id, sender_id = self.sender.as_deref(), class = %terms.class,
            outcome = terms.reason, reason = %diagnosis.reason,
            "a message was refused"
        );
    }

    /// A message that it is not the turn of is not lost: its sender has it, or it is here.
    pub(crate) fn out_of_turn(
        &self,
        counters: &Counters,
        route: Option<&str>,
        sequence: &InSequence,
        turn: Turn,
        last: IncomingSequence,
    ) {
        let Self { peer, id, destination, .. } = self;
        let (place, number) = (sequence.place, last.number);
        match turn {
            Turn::Now => {}
            Turn::Past => tracing::debug!(
                event = "message_duplicate", route, queue = %destination, peer = %peer, source_machine = %id.source, message_id = %id,
                sequence_number = place.number, last_number = number, "a transactional message came again"
            ),
            Turn::NotYet => {
                counters.out_of_sequence.count(GAP);
                tracing::warn!(
                    event = "sequence_gap", route, queue = %destination, peer = %peer, source_machine = %id.source, message_id = %id,
                    sequence_number = place.number, previous_number = place.previous, last_number = number,
                    "a transactional message came before its turn; its sender keeps it and sends those before it again"
                );
            }
            Turn::Stale => {
                counters.out_of_sequence.count(STALE);
                tracing::warn!(
                    event = "sequence_stale", route, queue = %destination, peer = %peer, source_machine = %id.source, message_id = %id,
                    sequence_number = place.number, last_number = number,
                    "a transactional message is of a sequence older than the one that its machine uses now; was its clock set back?"
                );
            }
        }
    }

    /// Messages are missing before one that began its sequence in this session: the bridge has lost its state or never had
    /// it, or the sender has given them up. `last` is how far the sequence had come.
    pub(crate) fn resumed(&self, route: &str, sequence: &InSequence, last: IncomingSequence) {
        let Self { peer, id, destination, .. } = self;
        let last_number = if last.id == sequence.place.id { last.number } else { 0 };
        tracing::warn!(
            event = "sequence_resumed", route = %route, queue = %destination, peer = %peer, source_machine = %id.source,
            message_id = %id, sequence_number = sequence.place.number, previous_number = sequence.place.previous, last_number,
            "a sender goes on with a later message than the next one: it has none of those between any more"
        );
    }
}
