//! Applies order and final acknowledgments to the store (MS-MQQB 3.1.5.6, 3.1.5.7), in batches for each queue.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use futures_util::future::join_all;
use msmq::net::Peer;
use msmq::wire::{FinalAckBody, MessageClass, TxSequenceId, UserHeader, UserMessage};

use super::received::AckReceiver;
use crate::bridge::services::balance::Account;
use crate::bridge::services::discard::{DiscardReason, MessageIdentity};
use crate::bridge::services::queue_names::{PREFIX, TRANSACTIONAL_DEAD_LETTERS};
use crate::bridge::services::stored::{read_id, read_packet, read_user_flags, until_written};
use crate::bridge::tracking::deliveries::tracker::SendOutcome;
use crate::bridge::tracking::queues::outgoing::inbox::{Acknowledgment, PendingAck, Verdict};
use crate::bridge::tracking::queues::outgoing::queue::OutgoingQueue;
use crate::store::{Origin, Position, QueueId, SetAside, StoreError};
use crate::telemetry::warnings::NO_COPY;

pub(super) const KEPT: &str = "the bridge has kept it -> if it is still needed, correct that cause, and replay it";

/// The number of messages that are moved to `sent:` in one commit, so that other writes are not delayed for long.
const SHIFT_BATCH: usize = 2048;

type FinalAck = (FinalAckBody, MessageClass, Peer, Verdict);

/// What to do with a sent message when its final acknowledgment arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FinalAckAction {
    Removed,
    Journaled,
    DeadLetter,
}

impl FinalAckAction {
    pub(crate) fn of(message: &UserMessage, class: MessageClass) -> Self {
        match class == MessageClass::ACK_RECEIVE {
            true if message.user.has(UserHeader::POSITIVE_SOURCE_JOURNAL) => Self::Journaled,
            false if message.user.has(UserHeader::NEGATIVE_SOURCE_JOURNAL) => Self::DeadLetter,
            _ => Self::Removed,
        }
    }

    const fn word(self) -> &'static str {
        match self {
            Self::Removed => "removed",
            Self::Journaled => "journal",
            Self::DeadLetter => "dead-letter",
        }
    }
}

/// The message that a final acknowledgment is about.
struct AckedMessage {
    /// The outgoing queue, or the one for messages that have their order acknowledgment.
    queue: QueueId,
    position: Position,
    bytes: usize,
    fate: FinalAckAction,
    /// Whether it has become a dead letter before, and has come again from the broker's dead letters.
    is_kept_already: bool,
    /// Present if the message is discarded.
    discarded: Option<MessageIdentity>,
    /// Read only for a message that has failed.
    origin: Origin,
}

impl AckReceiver {
    /// Empties a queue's inbox. Final acknowledgments go first: an order acknowledgment also covers refused messages.
    pub(super) async fn settle(self: Arc<Self>, queue: Arc<OutgoingQueue>) {
        while let Some(batch) = queue.next_batch() {
            let _disposal = queue.disposal.lock().await;
            let (mut finals, mut orders, mut answers) = (Vec::new(), Vec::new(), Vec::new());
            for (acknowledgment, peer, verdict) in batch {
                match acknowledgment {
                    PendingAck::Transactional(Acknowledgment::Final { body, class }) => {
                        finals.push((body, class, peer, verdict));
                    }
                    PendingAck::Transactional(Acknowledgment::Order { id, number }) => {
                        orders.push(self.on_order_ack(&queue, id, number, peer, verdict));
                    }
                    PendingAck::Administration(answer) => answers.push((answer, peer, verdict)),
                }
            }
            if !answers.is_empty() {
                self.arrival.on_answers(&queue, answers).await;
            }
            let finals = self.remove_read_messages(&queue, finals).await;
            if !finals.is_empty() {
                self.on_final_acks(&queue, finals).await;
            }
            join_all(orders).await;
            queue.progress.notify_one();
        }
    }

    /// Removes the acknowledged messages, or keeps them until their final acknowledgment.
    async fn on_order_ack(&self, queue: &OutgoingQueue, id: TxSequenceId, number: u32, peer: Peer, verdict: Verdict) {
        let is_unknown = queue.sequence().arrival(id, number).is_none();
        if is_unknown && self.deliveries.with(|tracker, _| tracker.is_foreign(id)) {
            ignore(peer, MessageClass::ORDER_ACK, "it is for another bridge");
            return verdict.rejected();
        }
        let done = queue.sequence().on_order_ack(id, number, self.clock.now());
        if done.is_empty() {
            ignore(peer, MessageClass::ORDER_ACK, "no message is waiting for it");
            return verdict.rejected();
        }
        tracing::debug!(
            event = "messages_acknowledged", queue = %queue.name, peer = %peer, count = done.len(), sequence_number = number,
            "the destination acknowledged transactional messages in order"
        );
        let sent_queue = queue.sent_queue.get().copied();
        let (mut removed, mut kept) = (Vec::new(), Vec::new());
        for acknowledged in done {
            let position = Position::of_lowest_priority(acknowledged.arrival);
            self.log_ordered(queue, position, peer);
            if sent_queue.is_some() && acknowledged.awaits_final { &mut kept } else { &mut removed }.push(position);
        }
        let (name, mut verdict) = (queue.name.to_string(), Some(verdict));
        let finish = |positions: &[Position]| {
            self.outgoing.count_sent(queue, positions.len());
            self.deliveries.removed(queue.id, positions, SendOutcome::Delivered);
        };
        if !removed.is_empty() {
            let remove = || self.store.remove(queue.id, removed.clone());
            self.persist(&name, remove(), remove, &mut verdict).await;
            self.balances.delivered(Account::Queue(queue.id), removed.len());
            finish(&removed);
        }
        for positions in kept.chunks(SHIFT_BATCH) {
            let shift = || self.store.shift_all(queue.id, positions.to_vec(), sent_queue.unwrap_or(queue.id));
            self.persist(&name, shift(), shift, &mut verdict).await;
            finish(positions);
        }
        if let Some(verdict) = verdict {
            verdict.stored();
        }
    }

    /// An order acknowledgment has only a number, so the id is read from the store.
    fn log_ordered(&self, queue: &OutgoingQueue, position: Position, peer: Peer) {
        if tracing::enabled!(tracing::Level::DEBUG, event)
            && let Ok(Some(stored)) = self.store.message(queue.id, position)
            && let Ok(message) = read_packet(&stored.frame)
        {
            tracing::debug!(
                event = "message_ordered", queue = %queue.name, message_id = %message.id(), peer = %peer,
                "the destination has stored a transactional message in order"
            );
        }
    }

    /// Retries a write until it succeeds. The session does not wait for retries: its peer repeats the acknowledgment.
    pub(super) async fn persist<F: Future<Output = Result<(), StoreError>>>(
        &self,
        queue: &str,
        first: F,
        again: impl FnMut() -> F,
        verdict: &mut Option<Verdict>,
    ) {
        let mut hold = |error: &StoreError| {
            if let Some(verdict) = verdict.take() {
                verdict.hold(error.to_string());
            }
        };
        let failed = |error: &StoreError| {
            hold(error);
            tracing::warn!(
                event = "removal_failed", queue, reason = %error,
                "cannot remove acknowledged messages from the store; retrying"
            );
        };
        let Err(error) = until_written(self.clock, first, again, failed).await else { return };
        hold(&error);
        // The message stays in its queue, where readers skip it.
        if let StoreError::Unreadable { .. } = error {
            tracing::error!(event = "message_unreadable", queue, reason = %error,
                "cannot read a stored message -> check the disk, and run mqbridge store verify");
        }
    }

    /// Handles the common final acknowledgment with one write for all, and without reading bodies: a program has read
    /// the message, and it needs no journal copy. Returns the other acknowledgments.
    async fn remove_read_messages(&self, queue: &OutgoingQueue, finals: Vec<FinalAck>) -> Vec<FinalAck> {
        let position_of = |(body, class, ..): &FinalAck| {
            let arrival = queue.sequence().arrival(body.sequence_id, body.sequence_number);
            arrival.filter(|_| *class == MessageClass::ACK_RECEIVE).map(Position::of_lowest_priority)
        };
        let positions: Vec<_> = finals.iter().map(position_of).collect();
        let subjects = positions.iter().zip(&finals).filter_map(|(at, (body, ..))| Some(((*at)?, body.message)));
        let ids: Arc<BTreeMap<_, _>> = Arc::new(subjects.collect());
        if ids.is_empty() {
            return finals;
        }
        let expected = Arc::clone(&ids);
        let is_read = move |position, packet: &[u8]| {
            read_id(packet).zip(read_user_flags(packet)).is_some_and(|(id, flags)| {
                let kind = flags & (UserHeader::TRANSACTION_HEADER | UserHeader::POSITIVE_SOURCE_JOURNAL);
                expected.get(&position) == Some(&id) && kind == UserHeader::TRANSACTION_HEADER
            })
        };
        let queues = [Some(queue.id), queue.sent_queue.get().copied()].into_iter().flatten().collect();
        let removal = self.store.remove_matching(queues, ids.keys().copied().collect(), Box::new(is_read));
        // After a failure, each acknowledgment is tried by itself, and reports its error.
        let Ok(mut removed) = removal.await else { return finals };
        removed.sort_unstable();
        let now = self.clock.now();
        let unordered = removed.iter().filter(|position| queue.sequence().finish(position.arrival(), now)).count();
        self.outgoing.count_sent(queue, unordered);
        self.balances.delivered(Account::Queue(queue.id), removed.len());
        self.deliveries.removed(queue.id, &removed, SendOutcome::Delivered);
        let mut others = Vec::new();
        for (position, (body, class, peer, verdict)) in positions.into_iter().zip(finals) {
            if position.is_some_and(|at| ids.get(&at) == Some(&body.message) && removed.binary_search(&at).is_ok()) {
                log_read(queue, body, peer, FinalAckAction::Removed);
                verdict.stored();
            } else {
                others.push((body, class, peer, verdict));
            }
        }
        others
    }

    async fn on_final_acks(self: &Arc<Self>, queue: &Arc<OutgoingQueue>, finals: Vec<FinalAck>) {
        let (receiver, owned_queue) = (Arc::clone(self), Arc::clone(queue));
        let find_all =
            move || finals.into_iter().map(|ack| (receiver.find(&owned_queue, ack.0, ack.1), ack)).collect::<Vec<_>>();
        // If the runtime ends, the dropped verdicts leave the acknowledgments with their sender.
        let Ok(found) = tokio::task::spawn_blocking(find_all).await else { return };
        // A repeated acknowledgment in the same batch must not dispose of its message twice.
        let mut seen = HashSet::new();
        let found = found.into_iter().map(|(subject, (body, class, peer, verdict))| {
            if matches!(subject, Ok(None)) && verdict.0.is_some() {
                warn_if_negative(body, class, peer);
            }
            (subject.map(|it| it.filter(|it| seen.insert(it.position))), (body, class, peer, verdict))
        });
        let found: Vec<_> = found.collect();
        join_all(found.into_iter().map(async |(subject, (body, class, peer, verdict))| match subject {
            Ok(Some(subject)) => self.on_final_ack(queue, subject, (body, class), peer, verdict).await,
            Ok(None) => {
                ignore(peer, class, "no message is waiting for it");
                verdict.rejected();
            }
            Err(error) => verdict.hold(error.to_string()),
        }))
        .await;
    }

    /// Reads the message that a final acknowledgment refers to from disk. That acknowledgment can arrive before the
    /// order acknowledgment, or after a restart.
    fn find(
        &self,
        queue: &OutgoingQueue,
        body: FinalAckBody,
        class: MessageClass,
    ) -> Result<Option<AckedMessage>, StoreError> {
        let Some(arrival) = queue.sequence().arrival(body.sequence_id, body.sequence_number) else { return Ok(None) };
        let position = Position::of_lowest_priority(arrival);
        let is_rejected_again = self.deliveries.with(|tracker, _| tracker.would_reject_again((queue.id, position)));
        for queue in [Some(queue.id), queue.sent_queue.get().copied()].into_iter().flatten() {
            if let Some(stored) = self.store.message(queue, position)? {
                let message = read_packet(&stored.frame).ok();
                let message = message.filter(|message| message.id() == body.message && message.transaction().is_some());
                let origin = if class == MessageClass::ACK_RECEIVE {
                    Origin::default()
                } else {
                    self.store.origin_of(queue, position)?
                };
                return Ok(message.map(|message| {
                    let fate = FinalAckAction::of(&message, class);
                    let is_discarded = fate == FinalAckAction::Removed && class != MessageClass::ACK_RECEIVE;
                    let discarded = is_discarded.then(|| MessageIdentity {
                        foreign_id: origin.foreign_id.clone(),
                        ..MessageIdentity::of(&message)
                    });
                    let is_kept_already = fate == FinalAckAction::DeadLetter && is_rejected_again;
                    AckedMessage {
                        queue,
                        position,
                        bytes: stored.frame.len(),
                        fate,
                        is_kept_already,
                        discarded,
                        origin,
                    }
                }));
            }
        }
        Ok(None)
    }

    async fn on_final_ack(
        &self,
        queue: &OutgoingQueue,
        subject: AckedMessage,
        (body, class): (FinalAckBody, MessageClass),
        peer: Peer,
        verdict: Verdict,
    ) {
        let AckedMessage { position, fate, .. } = subject;
        if queue.sequence().finish(position.arrival(), self.clock.now()) {
            self.outgoing.count_sent(queue, 1);
        }
        if let Err(error) = self.dispose(queue, &subject, class).await {
            tracing::warn!(
                event = "dead_letter_failed", queue = %queue.name, message_id = %body.message, reason = %error,
                "cannot move a message after its final acknowledgment; it stays in the store"
            );
            let stranded = match (error, queue.sent_queue.get()) {
                (StoreError::QueueFull { .. }, Some(sent)) => self.strand(queue, position, *sent, class).await,
                (StoreError::QueueFull { .. } | StoreError::Unreadable { .. }, _) => return verdict.rejected(),
                (error, _) => Err(error),
            };
            if let Err(error) = stranded {
                return verdict.hold(error.to_string());
            }
        } else {
            self.count(queue.id, &subject);
        }
        let outcome = match fate {
            FinalAckAction::DeadLetter => SendOutcome::DeadLetter,
            _ if class == MessageClass::ACK_RECEIVE => SendOutcome::Delivered,
            _ => SendOutcome::Removed,
        };
        self.deliveries.removed(queue.id, &[position], outcome);
        if class == MessageClass::ACK_RECEIVE {
            log_read(queue, body, peer, fate);
        } else {
            let is_kept = fate == FinalAckAction::DeadLetter;
            let route = subject.origin.route.as_deref();
            let replay = is_kept.then(|| self.system_queues.replay.of(route, TRANSACTIONAL_DEAD_LETTERS));
            tracing::warn!(
                event = "message_not_delivered", route, queue = %queue.name, message_id = %body.message,
                foreign_id = subject.origin.foreign_id, class = %class, peer = %peer,
                source_machine = %peer.queue_manager, outcome = fate.word(), replay,
                "a transactional message has failed on Windows, because {}; {}",
                class.meaning(),
                if is_kept { KEPT } else { NO_COPY }
            );
        }
        verdict.stored();
    }

    async fn strand(
        &self,
        queue: &OutgoingQueue,
        position: Position,
        sent: QueueId,
        class: MessageClass,
    ) -> Result<(), StoreError> {
        // A direct move would count the message as a new one in the balance.
        self.store.shift(queue.id, position, sent).await?;
        self.outgoing.strand(queue, position, sent, self.refusal(queue, class)).await
    }

    fn refusal(&self, queue: &OutgoingQueue, class: MessageClass) -> SetAside {
        SetAside {
            origin: format!("{PREFIX}{}", queue.name),
            class: class.0,
            reason: refusal_reason(class),
            at: self.clock.unix_now(),
        }
    }

    fn count(&self, queue: QueueId, subject: &AckedMessage) {
        let route = subject.origin.route.as_deref();
        let account = || self.balances.failed(queue, route);
        match &subject.discarded {
            Some(message) => self.balances.discard(account(), route, message, DiscardReason::RefusedByDestination),
            None if subject.is_kept_already => self.balances.withdrawn(Account::Queue(queue), 1),
            None if subject.fate == FinalAckAction::DeadLetter => self.balances.kept(account(), 1),
            None => self.balances.delivered(Account::Queue(queue), 1),
        }
    }

    async fn dispose(
        &self,
        queue: &OutgoingQueue,
        subject: &AckedMessage,
        class: MessageClass,
    ) -> Result<(), StoreError> {
        match subject.fate {
            FinalAckAction::Removed => self.store.remove(subject.queue, vec![subject.position]).await,
            FinalAckAction::Journaled => self.system_queues.journal(subject.queue, subject.position).await,
            FinalAckAction::DeadLetter if subject.is_kept_already => {
                self.store.remove(subject.queue, vec![subject.position]).await
            }
            FinalAckAction::DeadLetter => {
                let why = self.refusal(queue, class);
                let row = (subject.queue, subject.position);
                self.system_queues.dead_letter(row, subject.bytes, true, why, Vec::new()).await.map(drop)
            }
        }
    }
}

pub(super) fn refusal_reason(class: MessageClass) -> String {
    format!("the destination reported: {}", class.meaning())
}

fn log_read(queue: &OutgoingQueue, body: FinalAckBody, peer: Peer, fate: FinalAckAction) {
    tracing::debug!(
        event = "message_delivered",
        queue = %queue.name,
        message_id = %body.message,
        class = %MessageClass::ACK_RECEIVE,
        peer = %peer,
        source_machine = %peer.queue_manager,
        outcome = fate.word(),
        "the receiving application read a message sent by this bridge"
    );
}

/// Reports a negative final acknowledgment for a message that is not in the store: another bridge has sent it, the disk
/// was replaced, or its route keeps no dead letters.
pub(super) fn warn_if_negative(body: FinalAckBody, class: MessageClass, peer: Peer) {
    if class != MessageClass::ACK_RECEIVE {
        tracing::warn!(
            event = "message_not_delivered", message_id = %body.message, class = %class, peer = %peer,
            source_machine = %peer.queue_manager, outcome = "no-copy",
            "a transactional message has failed on Windows, because {}; {NO_COPY}",
            class.meaning()
        );
    }
}

pub(super) fn ignore(peer: Peer, class: MessageClass, reason: &str) {
    tracing::debug!(
        event = "acknowledgment_ignored", peer = %peer, source_machine = %peer.queue_manager, class = %class, reason,
        "ignored an acknowledgment"
    );
}
