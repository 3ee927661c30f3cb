//! Applies the administration acknowledgments that the bridge has asked for on its own account.

use std::collections::HashSet;

use msmq::net::Peer;

use super::ArrivalChecks;
use super::failing::Failure;
use crate::bridge::tracking::deliveries::tracker::SendOutcome;
use crate::bridge::tracking::queues::outgoing::copies::SentCopy;
use crate::bridge::tracking::queues::outgoing::inbox::{Answer, Verdict};
use crate::bridge::tracking::queues::outgoing::queue::OutgoingQueue;
use crate::store::{QueueId, StoreError};
use crate::telemetry::warnings::NO_COPY;

impl ArrivalChecks {
    /// Disposes of the answered messages, and then settles the answers. The caller holds `disposal`.
    pub(in crate::bridge::tracking::acks) async fn on_answers(
        &self,
        queue: &OutgoingQueue,
        answers: Vec<(Answer, Peer, Verdict)>,
    ) {
        let (mut seen, mut answered, mut verdicts) = (HashSet::new(), Vec::new(), Vec::new());
        for (answer, peer, verdict) in answers {
            // A repeat in the same batch shares the outcome of its original.
            if seen.insert(answer.message) {
                let copy = queue.copies().find(answer.message);
                match copy {
                    Some(copy) => answered.push((copy, answer, peer)),
                    None => self.on_unknown(answer, peer),
                }
            }
            verdicts.push(verdict);
        }
        if let Err(error) = self.dispose(queue, &answered).await {
            return verdicts.into_iter().for_each(|verdict| verdict.hold(error.to_string()));
        }
        let positions: Vec<_> = answered.iter().map(|(copy, ..)| copy.position).collect();
        // The session acknowledgment may never come.
        self.deliveries.removed(queue.id, &positions, SendOutcome::Delivered);
        for (_, Answer { message, class }, peer) in answered {
            queue.copies().on_answer(message);
            if !class.is_negative() {
                tracing::debug!(
                    event = "message_delivered", queue = %queue.name, message_id = %message, class = %class, peer = %peer,
                    source_machine = %peer.queue_manager, "a message sent by the bridge reached its queue"
                );
            }
        }
        verdicts.into_iter().for_each(Verdict::stored);
    }

    async fn dispose(&self, queue: &OutgoingQueue, answered: &[(SentCopy, Answer, Peer)]) -> Result<(), StoreError> {
        let sent = queue.sent_queue.get().copied().unwrap_or(QueueId::ABSENT);
        let (mut arrived, mut journaled, mut refused) = (Vec::new(), Vec::new(), Vec::new());
        for &(SentCopy { position, is_journaled, .. }, Answer { class, .. }, peer) in answered {
            if class.is_negative() {
                refused.push((position, Failure::Refused(class, peer)));
            } else {
                arrived.push(position);
                journaled.extend(is_journaled.then_some(position));
            }
        }
        if !arrived.is_empty() {
            self.journal(queue, &journaled).await;
            self.remove_delivered(queue, vec![queue.id, sent], arrived).await?;
        }
        if !refused.is_empty() {
            let positions = refused.iter().map(|(position, _)| *position).collect();
            match self.services.store.shift_all(queue.id, positions, sent).await {
                // The sender reports a damaged row.
                Ok(()) | Err(StoreError::Unreadable { .. }) => self.fail(queue, sent, refused).await?,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Handles an answer for which no copy waits. A Windows program that forwards a message causes such answers too, but
    /// its message has an id of that machine.
    pub(in crate::bridge::tracking::acks) fn on_unknown(&self, Answer { message, class }: Answer, peer: Peer) {
        if class.is_negative() && message.source == self.admission.own_guid() {
            tracing::warn!(
                event = "message_not_delivered", message_id = %message, class = %class, peer = %peer,
                source_machine = %peer.queue_manager, outcome = "no-copy",
                "a message has failed on Windows, because {}; {NO_COPY}",
                class.meaning()
            );
        } else {
            super::super::settlement::ignore(peer, class, "no message is waiting for it");
        }
    }
}
