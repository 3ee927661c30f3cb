//! Messages that are not taken when they come: who is told, and where the message is then.

use std::sync::Arc;

use super::diagnosis::Diagnosis;
use super::ingress::{Desk, Judged};
use super::traces::Traces;
use crate::bridge::acks::Acknowledger;
use crate::bridge::acks::ordered::order_queue;
use crate::bridge::routes::RouteEntry;
use crate::bridge::routes::rejection::Rejection;
use crate::bridge::services::queue_names::DEAD_LETTERS;
use crate::mqqb::sequence::Turn;
use crate::mqqb::wire::{Guid, MessageClass, MessageId, UserMessage};
use crate::net::{Arrival, Verdict};
use crate::store::{Enqueued, InSequence, Instead, Refusal, SetAside, Stream};

impl Desk {
    /// Refuses a message, tells its sender, and keeps it as a dead letter when its sender wants that. A transactional one has
    /// its turn in its sequence with that, in order with what is stored; or it stays with its sender when it is for another
    /// machine.
    pub(crate) fn turn_away(&self, judged: Judged, rejection: Rejection, stream: &Stream) {
        if let Some(reason) = judged.undecided.clone() {
            // Nothing behind it may overtake it.
            stream.break_off();
            return Self::hold(judged, &reason);
        }
        if judged.sequence.is_some() && rejection.is_for_others() {
            return self.leave_with_sender(&judged.arrival, &rejection, judged.verdict);
        }
        let route = self.route_of(&judged);
        match judged.sequence.filter(|_| rejection.takes_its_turn()) {
            Some(sequence) => self.refuse_in_turn(judged, &sequence, route, rejection, stream),
            None => self.refuse(judged, route, &rejection, stream),
        }
    }

    /// The route of a message's queue, whether it takes the message or not.
    fn route_of(&self, judged: &Judged) -> Option<Arc<RouteEntry>> {
        let Judged { arrival: Arrival { message, peer, .. }, outcome, .. } = judged;
        let found = || self.admission.find(&message.destination()?, peer.local.ip()).ok();
        outcome.as_ref().ok().cloned().or_else(found)
    }

    /// The session's acknowledgment counts it, and nothing else is said: whoever is told of a refusal deletes the message, and
    /// the name may be one that the bridge was not told of.
    fn leave_with_sender(&self, arrival: &Arrival, rejection: &Rejection, verdict: Verdict) {
        let Arrival { message, peer, .. } = arrival;
        let Traces { peer, id, destination, .. } = Traces::of(message, *peer);
        let terms = rejection.terms();
        self.ground.counters.rejected("", terms.reason, terms.class);
        if self.admission.left_behind.note(peer, &destination, || verdict.session_end()) {
            tracing::warn!(
                event = "message_left_with_sender", queue = %destination, peer = %peer, source_machine = %id.source,
                message_id = %id, outcome = terms.reason, reason = %rejection,
                "a transactional message is for another machine; its sender keeps it, and those that follow it"
            );
        } else {
            tracing::debug!(
                event = "message_left_with_sender", queue = %destination, peer = %peer, source_machine = %id.source,
                message_id = %id, outcome = terms.reason, reason = %rejection,
                "another transactional message for another machine stays with its sender"
            );
        }
        verdict.rejected();
    }

    /// Nothing is acknowledged to the session before it is on disk what is said and kept of the message.
    fn refuse(&self, judged: Judged, route: Option<Arc<RouteEntry>>, rejection: &Rejection, stream: &Stream) {
        let Judged { arrival: Arrival { message, frame, peer }, verdict, now, .. } = judged;
        let traces = Traces::of(&message, peer);
        let diagnosis = Diagnosis::of(rejection, &message, route.as_ref().map(|route| &route.config));
        traces.refused(&self.ground.counters, name_of(route.as_ref()), rejection, &diagnosis);
        let class = rejection.terms().class;
        let answers = self.companions(&message, class, peer);
        let dead_letter = rejection.leaves_dead_letter().then(|| {
            let queue = route.as_ref().map(|route| route.queue_name.clone());
            let origin = shortened(queue.unwrap_or_else(|| traces.destination.clone()));
            let why = SetAside { origin, class: class.0, reason: shortened(diagnosis.reason.clone()), at: now };
            self.ground.dead_letters.letter(&message, frame.bytes(), refused_as(&message), why)
        });
        let dead_letter = dead_letter.flatten();
        if answers.is_empty() && dead_letter.is_none() {
            return verdict.rejected();
        }
        let letter = dead_letter.is_some().then_some((traces.id, class, diagnosis.reason));
        let instead = Instead { answers, dead_letter };
        let reply = self.reply(route.as_ref(), &message, peer, None, verdict);
        self.ground.store.replace(instead, Some(stream.clone()), move |outcome| match outcome {
            Ok(outcome) => {
                if let (Some((id, class, reason)), Enqueued::Refused { kept, .. }) = (letter, outcome) {
                    note_dead_letter(route.as_deref(), id, class, &reason, kept);
                }
                reply.done(Verdict::rejected);
            }
            Err(error) => reply.verdict.hold(error.to_string()),
        });
    }

    fn refuse_in_turn(
        &self,
        judged: Judged,
        sequence: &InSequence,
        route: Option<Arc<RouteEntry>>,
        rejection: Rejection,
        stream: &Stream,
    ) {
        let Judged { arrival: Arrival { message, peer, .. }, verdict, now, .. } = judged;
        let (sequence, traces) = (*sequence, Traces::of(&message, peer));
        let diagnosis = Diagnosis::of(&rejection, &message, route.as_ref().map(|route| &route.config));
        let refused = |acknowledger: &Acknowledger| {
            let queue = order_queue(sequence.key.source, self.admission.addressed_computer(&message));
            acknowledger.outgoing.note_asker(&queue, peer.address.ip());
            acknowledger.all_at_once(&message, rejection.terms().class, peer.local.ip(), sequence.from)
        };
        // A sender that can't be told has its message still, and no place is taken for it.
        let Some(companions) = self.acknowledger.get().and_then(refused) else {
            traces.refused(&self.ground.counters, name_of(route.as_ref()), &rejection, &diagnosis);
            return verdict.rejected();
        };
        let (counters, stream) = (Arc::clone(&self.ground.counters), stream.clone());
        let refusal = Refusal { sequence, received_at: now, stream: Some(stream.clone()), companions };
        let reply = self.reply(route.as_ref(), &message, peer, Some(sequence), verdict);
        if rejection.has_no_queue() {
            traces.refused(&counters, name_of(route.as_ref()), &rejection, &diagnosis);
            return self.ground.store.refuse_without_queue(refusal, move |outcome| match outcome {
                Ok(_) => reply.done(Verdict::rejected),
                Err(error) => reply.verdict.hold(error.to_string()),
            });
        }
        self.ground.store.refuse(refusal, move |outcome| {
            let route = name_of(route.as_ref());
            match outcome {
                // Somebody else's sequence does not move on with it: it has been refused all the same.
                Ok(Enqueued::OutOfTurn(Turn::NotYet, last)) if stream.has_seen(&sequence) => {
                    traces.refused(&counters, route, &rejection, &diagnosis);
                    reply.up_to(last, Verdict::rejected);
                }
                Ok(Enqueued::OutOfTurn(turn, last)) => {
                    traces.out_of_turn(&counters, (!route.is_empty()).then_some(route), &sequence, turn, last);
                    reply.up_to(last, Verdict::rejected);
                }
                Ok(_) => {
                    if let Some(last) = stream.began_late(&sequence) {
                        traces.resumed(route, &sequence, last);
                    }
                    traces.refused(&counters, route, &rejection, &diagnosis);
                    reply.done(Verdict::rejected);
                }
                Err(error) => reply.verdict.hold(error.to_string()),
            }
        });
    }
}

fn name_of(route: Option<&Arc<RouteEntry>>) -> &str {
    route.map_or("", |route| route.config.name.as_str())
}

/// Under which identifier the dead letter of a refused message is remembered. It is none that a message which is taken could
/// have: whoever has one refused in another's name must not make the other's own a duplicate.
fn refused_as(message: &UserMessage) -> MessageId {
    let MessageId { source, ordinal } = message.id();
    let destination = message.destination().map(|name| name.to_string().to_lowercase()).unwrap_or_default();
    MessageId { source: Guid::derived(source, &format!("refused {destination}")), ordinal }
}

/// Senders choose the names that are kept with their dead letters.
fn shortened(mut text: String) -> String {
    const LONGEST: usize = 4096;
    text.truncate(text.floor_char_boundary(LONGEST));
    text
}

/// Its sender wants to find a refused message among the dead letters.
pub(crate) fn note_dead_letter(
    route: Option<&RouteEntry>,
    id: MessageId,
    class: MessageClass,
    reason: &str,
    is_kept: bool,
) {
    let route_name = route.map(|route| route.config.name.as_str());
    if is_kept {
        if let Some(route) = route {
            route.counters.dead_lettered();
        }
        tracing::warn!(
            event = "message_dead_lettered", route = route_name, queue = DEAD_LETTERS, source_machine = %id.source,
            message_id = %id, class = %class, reason = %reason,
            "a refused message was put into the dead letters, as its sender wants it"
        );
    } else {
        tracing::warn!(
            event = "dead_letter_failed", route = route_name, queue = DEAD_LETTERS, source_machine = %id.source,
            message_id = %id, reason = "there is no room for messages that were refused",
            "a refused message could not be put into the dead letters, as its sender wants it, and is lost"
        );
    }
}
