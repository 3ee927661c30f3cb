//! Refusal of incoming messages: the negative acknowledgments, and the copy that is kept.

use std::net::IpAddr;
use std::sync::Arc;

use msmq::net::{ReceivedMessage, SettlementHandle};
use msmq::sequence::OrderCheck;
use msmq::wire::{FormatName, Guid, MessageId, UserMessage};

use super::ingress::{CheckedMessage, Ingress};
use super::log_events::MessageLogFields;
use super::refusal_report::{Keeping, RefusalReport};
use crate::bridge::routes::RouteEntry;
use crate::bridge::routes::rejection::Rejection;
use crate::bridge::security_checks::diagnosis::{RefusalDiagnosis, shortened};
use crate::bridge::services::peers::order_queue::order_queue;
use crate::bridge::services::queue_names::{DEAD_LETTERS, REFUSED};
use crate::store::{
    Enqueued, InSequence, Letter, LetterOutcome, NewMessage, OverflowAction, Refusal, RefusalKind, SetAside,
    StoreError, Stream,
};
use crate::telemetry::refusal_causes::Fate;

impl Ingress {
    /// Refuses a message, notifies its sender, and keeps a copy. A refused transactional message consumes its sequence
    /// number, in order with stored messages, unless it is addressed to another machine: then it stays with its sender.
    pub(crate) fn refuse_message(&self, checked: CheckedMessage, rejection: Rejection, stream: &Stream) {
        if let Some(reason) = checked.undecided.clone() {
            // Later messages must not overtake this one.
            stream.break_off();
            return Self::hold(checked, &reason);
        }
        if let Some(sequence) = checked.sequence.filter(|_| rejection.is_for_others()) {
            return self.leave_with_sender(checked, sequence, &rejection, stream);
        }
        let (ReceivedMessage { message, peer, .. }, route) = (&checked.arrival, self.route_of(&checked));
        let report = RefusalReport::new(message, *peer, route, rejection);
        let copy = match self.copy_of(&checked, &report) {
            Ok(copy) => copy,
            Err(error) => {
                stream.break_off();
                report.held(&error);
                return checked.verdict.hold(error.to_string());
            }
        };
        if let Some(sequence) = checked.sequence.filter(|_| report.rejection.takes_its_turn()) {
            self.refuse_in_sequence(checked, &sequence, report, copy, stream);
        } else {
            let answers = self.companions(message, report.rejection.code().class, *peer);
            self.refuse(checked, answers, report, copy, stream);
        }
    }

    /// Returns the route of a message's queue, even if it refused the message.
    fn route_of(&self, checked: &CheckedMessage) -> Option<Arc<RouteEntry>> {
        let CheckedMessage { arrival: ReceivedMessage { message, peer, .. }, outcome, .. } = checked;
        let found = || self.admission.find(&message.destination()?, peer.local.ip()).ok();
        outcome.as_ref().ok().cloned().or_else(found)
    }

    /// Sends only the session acknowledgment, once the gap is on disk. A negative acknowledgment would make the sender
    /// delete the message, although the name may just be missing from the configuration.
    fn leave_with_sender(&self, checked: CheckedMessage, sequence: InSequence, rejection: &Rejection, stream: &Stream) {
        let CheckedMessage { arrival: ReceivedMessage { message, peer, .. }, verdict, now, .. } = checked;
        let MessageLogFields { peer, id, destination, .. } = MessageLogFields::of(&message, peer);
        let code = rejection.code();
        let cause = RefusalDiagnosis::of(rejection, &message, None).cause;
        self.services.counters.refusal_causes.note("", &cause, Some(peer), Fate::LeftWithSender);
        self.services.counters.rejected("", code.reason, code.class);
        if self.admission.left_behind.note(peer, &destination, || verdict.session_end()) {
            tracing::warn!(
                event = "message_left_with_sender", queue = %destination, peer = %peer, source_machine = %id.source,
                message_id = %id, outcome = code.reason, reason = %rejection,
                "a transactional message is addressed to another machine; the sender keeps it and all later ones"
            );
        } else {
            tracing::debug!(
                event = "message_left_with_sender", queue = %destination, peer = %peer, source_machine = %id.source,
                message_id = %id, outcome = code.reason, reason = %rejection,
                "a further transactional message addressed to another machine stays with its sender"
            );
        }
        let refusal = Refusal { sequence, received_at: now, stream: Some(stream.clone()), companions: Vec::new() };
        self.services.store.refuse_keeping(refusal, RefusalKind::LeftWithSender, None, move |outcome| match outcome {
            Ok(_) => verdict.rejected(),
            Err(error) => verdict.hold(error.to_string()),
        });
    }

    /// Builds the copy of a refused message: a dead letter if its sender requested that, or else a row of the queue for
    /// refused messages, which also takes the dead letters that do not fit.
    fn copy_of(
        &self,
        checked: &CheckedMessage,
        report: &RefusalReport,
    ) -> Result<(Option<Letter>, Keeping), StoreError> {
        let CheckedMessage { arrival: ReceivedMessage { message, frame, peer }, now, .. } = checked;
        let letter = |row: NewMessage, origin: String| {
            let (class, reason) = (report.rejection.code().class.0, shortened(report.diagnosis.reason.clone()));
            let duplicate_key = Some(duplicate_key(message, peer.address.ip()));
            let row = NewMessage { duplicate_key, sent_time: message.user.sent_time, ..row };
            Box::new((row, SetAside { origin: shortened(origin), class, reason, at: *now }))
        };
        let queue = || report.route.as_ref().map(|route| route.queue_name.clone());
        let destination = || report.fields.destination.clone();
        // A local name records that the host was accepted, which may have depended on the address that the sender called.
        let local_name = || match (&report.rejection, message.destination()) {
            (Rejection::UnknownQueue { .. }, Some(FormatName::Direct(name))) => {
                Some(self.admission.routes().path_of(&name))
            }
            _ => None,
        };
        let priority = if message.transaction().is_some() { 0 } else { message.base.priority() };
        let refused = self.refused.row(frame.bytes(), priority, *now)?;
        let refused = refused.map(|row| letter(row, queue().or_else(local_name).unwrap_or_else(destination)));
        let otherwise = self.refused.discard_reason();
        Ok(
            match self.dead_letters.row(message, frame.bytes(), *now).filter(|_| report.rejection.leaves_dead_letter())
            {
                Some(row) => {
                    let if_full = Some(OverflowAction { answers: Vec::new(), dead_letter: refused });
                    let dead_letter = letter(NewMessage { if_full, ..row }, queue().unwrap_or_else(destination));
                    (Some(dead_letter), Keeping { queue: DEAD_LETTERS, otherwise })
                }
                None => (refused, Keeping { queue: REFUSED, otherwise }),
            },
        )
    }

    /// Refuses a message outside any sequence. The session acknowledges it only after its negative acknowledgment and
    /// its copy are on disk.
    fn refuse(
        &self,
        checked: CheckedMessage,
        answers: Vec<NewMessage>,
        report: RefusalReport,
        (letter, keeping): (Option<Letter>, Keeping),
        stream: &Stream,
    ) {
        let CheckedMessage { arrival: ReceivedMessage { message, peer, .. }, verdict, .. } = checked;
        if answers.is_empty() && letter.is_none() {
            report.refused(&self.services, keeping, LetterOutcome::NotStored);
            return verdict.rejected();
        }
        let (services, reply) =
            (Arc::clone(&self.services), self.reply(report.route.as_ref(), &message, peer, None, verdict));
        let instead = OverflowAction { answers, dead_letter: letter };
        self.services.store.replace(instead, Some(stream.clone()), move |outcome| {
            match outcome {
                Ok(Enqueued::Refused { quota, kept, .. }) => {
                    // A quota in the outcome is that of the dead letters.
                    let keeping = if quota > 0 { Keeping { queue: REFUSED, ..keeping } } else { keeping };
                    report.refused(
                        &services,
                        keeping,
                        if kept { LetterOutcome::Stored } else { LetterOutcome::NotStored },
                    );
                }
                Ok(_) => report.refused(&services, keeping, LetterOutcome::Duplicate),
                Err(error) => {
                    report.held(&error);
                    return reply.verdict.hold(error.to_string());
                }
            }
            reply.done(SettlementHandle::rejected);
        });
    }

    fn refuse_in_sequence(
        &self,
        checked: CheckedMessage,
        sequence: &InSequence,
        report: RefusalReport,
        (letter, keeping): (Option<Letter>, Keeping),
        stream: &Stream,
    ) {
        let (ReceivedMessage { message, peer, .. }, sequence) = (&checked.arrival, *sequence);
        let queue = order_queue(sequence.key.source, self.admission.addressed_computer(message));
        self.acknowledger.outgoing.note_requester(&queue, peer.address.ip());
        let class = report.rejection.code().class;
        // If the sender cannot be notified, the sequence must not advance. The copy is kept nevertheless, because the
        // order acknowledgment of a later message may cover this one.
        let Some(companions) = self.acknowledger.all_at_once(message, class, peer.local.ip(), sequence.from) else {
            return self.refuse(checked, Vec::new(), report, (letter, keeping), stream);
        };
        let (services, stream) = (Arc::clone(&self.services), stream.clone());
        let refusal = Refusal { sequence, received_at: checked.now, stream: Some(stream.clone()), companions };
        let reply = self.reply(report.route.as_ref(), message, *peer, Some(sequence), checked.verdict);
        let kind = if report.rejection.has_no_queue() { RefusalKind::WithoutQueue } else { RefusalKind::InSequence };
        self.services.store.refuse_keeping(refusal, kind, letter, move |outcome| match outcome {
            // A refused message cannot advance another sender's sequence. Log the refusal rather than a gap.
            Ok((Enqueued::OutOfTurn(OrderCheck::NotYet, last), letter)) if stream.has_seen(&sequence) => {
                report.refused(&services, keeping, letter);
                reply.up_to(last, SettlementHandle::rejected);
            }
            Ok((Enqueued::OutOfTurn(turn, last), _)) => {
                report.fields.out_of_turn(&services.counters, report.route_name(), &sequence, turn, last);
                reply.up_to(last, SettlementHandle::rejected);
            }
            Ok((_, letter)) => {
                if let Some(last) = stream.began_late(&sequence) {
                    report.fields.resumed(report.route_name().unwrap_or_default(), &sequence, last);
                }
                report.refused(&services, keeping, letter);
                reply.done(SettlementHandle::rejected);
            }
            Err(error) => {
                report.held(&error);
                reply.verdict.hold(error.to_string());
            }
        });
    }

    /// Builds the copy that is kept if a route with `on_quota = "refuse"` has no room for this message.
    pub(super) fn copy_if_full(
        &self,
        message: &UserMessage,
        new: &NewMessage,
        why: SetAside,
    ) -> Result<(Option<Letter>, Keeping), StoreError> {
        let has_room =
            |row: &NewMessage| self.services.store.depth(row.queue).bytes + row.frame.len() as u64 <= row.queue_quota;
        let (row, queue) = match self.dead_letters.row(message, &new.frame, why.at).filter(has_room) {
            Some(row) => (Some(row), DEAD_LETTERS),
            None => (self.refused.row(&new.frame, new.priority, why.at)?, REFUSED),
        };
        // With the message's own key, a sender that missed the acknowledgment cannot get it into its queue as well.
        let NewMessage { duplicate_key, sent_time, marks, .. } = *new;
        let letter = row.map(|row| Box::new((NewMessage { duplicate_key, sent_time, marks, ..row }, why)));
        Ok((letter, Keeping { queue, otherwise: self.refused.discard_reason() }))
    }
}

/// Returns the duplicate key for the copy of a refused message. It differs from every key of an accepted message, so
/// that a forged, refused message cannot turn the real one into a duplicate. Nothing about the sender is verified, so
/// the key includes its address.
fn duplicate_key(message: &UserMessage, sender: IpAddr) -> MessageId {
    let destination = message.destination().map_or_default(|name| name.to_string().to_lowercase());
    let source = Guid::derived(message.id().source, &format!("refused {destination} {}", sender.to_canonical()));
    MessageId { source, ..message.id() }
}
