//! Refusal of incoming messages: negative acknowledgments and dead letters.

use std::sync::Arc;

use super::ingress::{CheckedMessage, Ingress};
use super::log_events::MessageLogFields;
use crate::bridge::peers::order_queue::order_queue;
use crate::bridge::routes::RouteEntry;
use crate::bridge::routes::rejection::Rejection;
use crate::bridge::security_checks::diagnosis::{RefusalDiagnosis, shortened};
use crate::bridge::services::queue_names::DEAD_LETTERS;
use crate::mqqb::sequence::OrderCheck;
use crate::mqqb::wire::{Guid, MessageClass, MessageId, UserMessage};
use crate::net::{ReceivedMessage, SettlementHandle};
use crate::store::{Enqueued, InSequence, OverflowAction, Refusal, SetAside, Stream};

impl Ingress {
    /// Refuses a message, notifies its sender, and dead-letters it if the sender requested that. A refused
    /// transactional message consumes its sequence number, in order with stored messages, unless it is addressed to
    /// another machine: then it stays with its sender.
    pub(crate) fn refuse_message(&self, checked: CheckedMessage, rejection: Rejection, stream: &Stream) {
        if let Some(reason) = checked.undecided.clone() {
            // Later messages must not overtake this one.
            stream.break_off();
            return Self::hold(checked, &reason);
        }
        if checked.sequence.is_some() && rejection.is_for_others() {
            return self.leave_with_sender(&checked.arrival, &rejection, checked.verdict);
        }
        let route = self.route_of(&checked);
        match checked.sequence.filter(|_| rejection.takes_its_turn()) {
            Some(sequence) => self.refuse_in_sequence(checked, &sequence, route, rejection, stream),
            None => self.refuse(checked, route, &rejection, stream),
        }
    }

    /// Returns the route of a message's queue, even if it refused the message.
    fn route_of(&self, checked: &CheckedMessage) -> Option<Arc<RouteEntry>> {
        let CheckedMessage { arrival: ReceivedMessage { message, peer, .. }, outcome, .. } = checked;
        let found = || self.admission.find(&message.destination()?, peer.local.ip()).ok();
        outcome.as_ref().ok().cloned().or_else(found)
    }

    /// Sends only the session acknowledgment. A negative acknowledgment would make the sender delete the message,
    /// although the name may just be missing from the configuration.
    fn leave_with_sender(&self, arrival: &ReceivedMessage, rejection: &Rejection, verdict: SettlementHandle) {
        let ReceivedMessage { message, peer, .. } = arrival;
        let MessageLogFields { peer, id, destination, .. } = MessageLogFields::of(message, *peer);
        let terms = rejection.terms();
        self.services.counters.rejected("", terms.reason, terms.class);
        if self.admission.left_behind.note(peer, &destination, || verdict.session_end()) {
            tracing::warn!(
                event = "message_left_with_sender", queue = %destination, peer = %peer, source_machine = %id.source,
                message_id = %id, outcome = terms.reason, reason = %rejection,
                "a transactional message is addressed to another machine; the sender keeps it and all later ones"
            );
        } else {
            tracing::debug!(
                event = "message_left_with_sender", queue = %destination, peer = %peer, source_machine = %id.source,
                message_id = %id, outcome = terms.reason, reason = %rejection,
                "a further transactional message addressed to another machine stays with its sender"
            );
        }
        verdict.rejected();
    }

    /// Refuses a message outside any sequence. The session acknowledges it only after its negative acknowledgment and
    /// dead letter are on disk.
    fn refuse(&self, checked: CheckedMessage, route: Option<Arc<RouteEntry>>, rejection: &Rejection, stream: &Stream) {
        let CheckedMessage { arrival: ReceivedMessage { message, frame, peer }, verdict, now, .. } = checked;
        let traces = MessageLogFields::of(&message, peer);
        let diagnosis = RefusalDiagnosis::of(rejection, &message, route.as_ref().map(|route| &route.config));
        traces.refused(&self.services.counters, name_of(route.as_ref()), rejection, &diagnosis);
        let class = rejection.terms().class;
        let answers = self.companions(&message, class, peer);
        let dead_letter = rejection.leaves_dead_letter().then(|| {
            let queue = route.as_ref().map(|route| route.queue_name.clone());
            let origin = shortened(queue.unwrap_or_else(|| traces.destination.clone()));
            let why = SetAside { origin, class: class.0, reason: shortened(diagnosis.reason.clone()), at: now };
            self.dead_letters.letter(&message, frame.bytes(), dead_letter_key(&message), why)
        });
        let dead_letter = dead_letter.flatten();
        if answers.is_empty() && dead_letter.is_none() {
            return verdict.rejected();
        }
        let letter = dead_letter.is_some().then_some((traces.id, class, diagnosis.reason));
        let instead = OverflowAction { answers, dead_letter };
        let reply = self.reply(route.as_ref(), &message, peer, None, verdict);
        self.services.store.replace(instead, Some(stream.clone()), move |outcome| match outcome {
            Ok(outcome) => {
                if let (Some((id, class, reason)), Enqueued::Refused { kept, .. }) = (letter, outcome) {
                    note_dead_letter(route.as_deref(), id, class, &reason, kept);
                }
                reply.done(SettlementHandle::rejected);
            }
            Err(error) => reply.verdict.hold(error.to_string()),
        });
    }

    fn refuse_in_sequence(
        &self,
        checked: CheckedMessage,
        sequence: &InSequence,
        route: Option<Arc<RouteEntry>>,
        rejection: Rejection,
        stream: &Stream,
    ) {
        let CheckedMessage { arrival: ReceivedMessage { message, peer, .. }, verdict, now, .. } = checked;
        let (sequence, traces) = (*sequence, MessageLogFields::of(&message, peer));
        let diagnosis = RefusalDiagnosis::of(&rejection, &message, route.as_ref().map(|route| &route.config));
        let queue = order_queue(sequence.key.source, self.admission.addressed_computer(&message));
        self.acknowledger.outgoing.note_requester(&queue, peer.address.ip());
        let answers = self.acknowledger.all_at_once(&message, rejection.terms().class, peer.local.ip(), sequence.from);
        // If the sender cannot be notified, it keeps the message, so the sequence must not advance.
        let Some(companions) = answers else {
            traces.refused(&self.services.counters, name_of(route.as_ref()), &rejection, &diagnosis);
            return verdict.rejected();
        };
        let (counters, stream) = (Arc::clone(&self.services.counters), stream.clone());
        let refusal = Refusal { sequence, received_at: now, stream: Some(stream.clone()), companions };
        let reply = self.reply(route.as_ref(), &message, peer, Some(sequence), verdict);
        if rejection.has_no_queue() {
            traces.refused(&counters, name_of(route.as_ref()), &rejection, &diagnosis);
            return self.services.store.refuse_without_queue(refusal, move |outcome| match outcome {
                Ok(_) => reply.done(SettlementHandle::rejected),
                Err(error) => reply.verdict.hold(error.to_string()),
            });
        }
        self.services.store.refuse(refusal, move |outcome| {
            let route = name_of(route.as_ref());
            match outcome {
                // A refused message cannot advance another sender's sequence. Log the refusal rather than a gap.
                Ok(Enqueued::OutOfTurn(OrderCheck::NotYet, last)) if stream.has_seen(&sequence) => {
                    traces.refused(&counters, route, &rejection, &diagnosis);
                    reply.up_to(last, SettlementHandle::rejected);
                }
                Ok(Enqueued::OutOfTurn(turn, last)) => {
                    traces.out_of_turn(&counters, (!route.is_empty()).then_some(route), &sequence, turn, last);
                    reply.up_to(last, SettlementHandle::rejected);
                }
                Ok(_) => {
                    if let Some(last) = stream.began_late(&sequence) {
                        traces.resumed(route, &sequence, last);
                    }
                    traces.refused(&counters, route, &rejection, &diagnosis);
                    reply.done(SettlementHandle::rejected);
                }
                Err(error) => reply.verdict.hold(error.to_string()),
            }
        });
    }
}

fn name_of(route: Option<&Arc<RouteEntry>>) -> &str {
    route.map_or("", |route| route.config.name.as_str())
}

/// Returns the duplicate key for a refused message's dead letter. It differs from every key of an accepted message, so
/// that a forged, refused message cannot turn the real one into a duplicate.
fn dead_letter_key(message: &UserMessage) -> MessageId {
    let MessageId { source, ordinal } = message.id();
    let destination = message.destination().map(|name| name.to_string().to_lowercase()).unwrap_or_default();
    MessageId { source: Guid::derived(source, &format!("refused {destination}")), ordinal }
}

/// Logs and counts the result of dead-lettering a refused message at its sender's request.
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
            "refused message moved to the dead-letter queue, as the sender requested"
        );
    } else {
        tracing::warn!(
            event = "dead_letter_failed", route = route_name, queue = DEAD_LETTERS, source_machine = %id.source,
            message_id = %id, reason = "the space for refused messages is full",
            "cannot dead-letter a refused message as the sender requested; the message is lost"
        );
    }
}
