use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use bytes::Bytes;
use connector_api::{DeliveryError, Fault, FaultKind};
use msmq::wire::{Guid, MessageClass, MessageId};
use tracing::field::DisplayValue;

use super::late_admission::LateRefusal;
use super::machine::SetAsideOutcome;
use crate::bridge::routes::RouteEntry;
use crate::bridge::services::Services;
use crate::bridge::services::balance::Account;
use crate::bridge::services::pulled::PulledPacket;
use crate::bridge::services::store_fault::store_fault;
use crate::bridge::services::stored_packet::{SessionMessage, StoredPacket};
use crate::bridge::tracking::acks::Acknowledger;
use crate::bridge::tracking::queues::dead_letters::DeadLetters;
use crate::config::Acknowledge;
use crate::store::{IfFull, NewMessage, Position, QueueId, Reason, SetAside, StoreError, Transfer, TransferItem};

/// Moves a route's undeliverable messages to a sub-queue or the dead-letter queue.
pub(crate) struct SetAsideHandler {
    pub(crate) route: Arc<RouteEntry>,
    pub(crate) services: Arc<Services>,
    /// Builds the acknowledgments that senders requested.
    pub(crate) dead_letters: DeadLetters,
    pub(crate) acknowledger: Acknowledger,
}

/// A message that can't be forwarded.
pub(crate) struct UndeliverableMessage {
    pub(crate) position: Position,
    pub(crate) id: Option<MessageId>,
    pub(crate) packet: Bytes,
    /// The decoded message, if it is readable and may need an acknowledgment.
    pub(crate) message: Option<SessionMessage>,
    /// The class of the negative acknowledgment for its sender.
    pub(crate) class: MessageClass,
    pub(crate) reason: String,
    /// Whether the broker may have a copy from an earlier attempt.
    pub(crate) is_repeat: bool,
    /// The marks of a pulled message whose sender has been proven. They are stored, so that a replay can rely on them.
    pub(crate) proof: Option<u8>,
    /// Present if it has failed the checks before its publication.
    pub(crate) refusal: Option<Box<LateRefusal>>,
}

impl UndeliverableMessage {
    /// Returns whether the packet has a plaintext that `route` keeps from its broker, or may have one.
    pub(super) fn is_confidential(&self, route: &RouteEntry) -> bool {
        let reseals = route.config.reseal.is_some();
        if !reseals && route.config.to.exposed_broker.is_none() {
            return false;
        }
        StoredPacket::read(&self.packet)
            .map_or(true, |packet| !packet.message().is_encrypted() && (reseals || packet.was_encrypted()))
    }

    /// An unreadable message counts as non-transactional.
    fn is_transactional(&self) -> bool {
        if PulledPacket::is_frame(&self.packet) {
            return StoredPacket::read(&self.packet).is_ok_and(|packet| packet.message().transaction().is_some());
        }
        self.message.as_ref().is_some_and(|message| message.transaction().is_some())
    }
}

impl SetAsideHandler {
    /// Builds the acknowledgments of this class for the sender of `message`.
    pub(crate) fn answers(&self, message: Option<&SessionMessage>, class: MessageClass) -> Vec<NewMessage> {
        // The local address only matters for names with an IP address, which were checked on arrival.
        const CALLED: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
        message.map_or_default(|message| self.acknowledger.all(message, class, CALLED))
    }

    /// Moves each message to its sub-queue, or to the dead-letter queue if none is given. On error the message stays in
    /// its queue.
    pub(crate) async fn move_all(
        &self,
        undeliverables: Vec<(UndeliverableMessage, Option<&str>)>,
    ) -> Vec<(Position, SetAsideOutcome)> {
        // All are submitted before any is awaited, so that they keep their order and share a sync.
        let mut moves = Vec::with_capacity(undeliverables.len());
        for (undeliverable, sub_queue) in undeliverables {
            let (to, quota, name, answers) = if let Some(sub_queue) = sub_queue {
                // A sub-queue is part of its queue, so no acknowledgment is sent.
                let name = self.route.sub_queue(sub_queue);
                (
                    self.services.store.queue_when_made(&name).await,
                    self.sub_queue_quota(&undeliverable),
                    name,
                    Vec::new(),
                )
            } else {
                let (queue, name) = self.dead_letters.of_kind(undeliverable.is_transactional());
                let quota = self.dead_letters.quota_for(undeliverable.packet.len());
                (Ok(queue), quota, name.to_owned(), self.answers(undeliverable.message.as_ref(), undeliverable.class))
            };
            moves.push((
                to.map(|to| self.submit(&undeliverable, (to, quota), answers)),
                undeliverable,
                name,
                sub_queue.is_some(),
            ));
        }
        let mut results = Vec::with_capacity(moves.len());
        for (submitted, undeliverable, name, is_sub_queue) in moves {
            let result =
                async { submitted?.await }.await.map_err(|error| self.note_failure(&undeliverable, &name, &error));
            match result {
                Ok(()) if is_sub_queue => self.note_set_aside(&undeliverable, &name),
                Ok(()) => self.note_dead_letter(&undeliverable, &name, Some(&self.replay_command(&name))),
                Err(_) => {}
            }
            results.push((
                undeliverable.position,
                result.map_or_else(SetAsideOutcome::Failed, |()| SetAsideOutcome::Moved),
            ));
        }
        results
    }

    fn replay_command(&self, queue: &str) -> String {
        self.services.replay.of(Some(&self.route.config.name), queue)
    }

    /// Returns how far a message may fill a sub-queue. Other routes have checked `from.quota` on arrival.
    fn sub_queue_quota(&self, undeliverable: &UndeliverableMessage) -> u64 {
        let from = &self.route.config.from;
        let quota = from.quota.min(self.services.store.max_queue_bytes()).max(undeliverable.packet.len() as u64);
        if from.acknowledge == Acknowledge::Confirmed { quota } else { u64::MAX }
    }

    /// Counts and logs that a message was dead-lettered to the queue or exchange `name`. `replay` is the command for a
    /// queue.
    pub(crate) fn note_dead_letter(&self, undeliverable: &UndeliverableMessage, name: &str, replay: Option<&str>) {
        self.services.balances.kept(Account::Queue(self.route.queue), 1);
        self.note_refusal(undeliverable, replay.and(Some(name)));
        if undeliverable.class == MessageClass::NACK_RECEIVE_TIMEOUT {
            self.route.counters.expired();
        }
        self.route.counters.dead_lettered();
        tracing::warn!(
            event = "message_dead_lettered", route = %self.route.config.name, queue = %name,
            source_machine = machine(undeliverable.id), message_id = shown(undeliverable.id), class = %undeliverable.class, reason = %undeliverable.reason,
            replay, "message failed, and is now in {name}: {}", undeliverable.reason
        );
    }

    /// Logs that the refusal exchange also refused a message, and appends that to the message's reason.
    pub(crate) fn note_exchange_refusal(
        &self,
        undeliverable: &mut UndeliverableMessage,
        exchange: &str,
        why: &DeliveryError,
    ) {
        tracing::error!(
            event = "refusal_exchange_failed", route = %self.route.config.name, exchange = %exchange,
            source_machine = machine(undeliverable.id), message_id = shown(undeliverable.id), reason = %why,
            "the exchange for failed messages did not accept a message; it is in the local store only -> fix the \
             error that the field \"reason\" gives; mqbridge queue failed shows the message"
        );
        undeliverable.reason = format!("{}; exchange {exchange:?} did not accept it: {why}", undeliverable.reason);
    }

    fn note_refusal(&self, undeliverable: &UndeliverableMessage, queue: Option<&str>) {
        if let Some(id) = undeliverable.id {
            self.services.senders.failed(id.source, None, Some(&self.route.config.name));
        }
        if let Some(refusal) = &undeliverable.refusal {
            refusal.report(&self.route, &self.services.counters, queue);
        }
    }

    fn note_set_aside(&self, undeliverable: &UndeliverableMessage, name: &str) {
        self.note_refusal(undeliverable, Some(name));
        self.route.counters.set_aside();
        tracing::warn!(
            event = "message_set_aside", route = %self.route.config.name, queue = %name,
            source_machine = machine(undeliverable.id), message_id = shown(undeliverable.id), class = %undeliverable.class, reason = %undeliverable.reason,
            replay = %self.replay_command(name), "message failed, and is now in {name}: {}", undeliverable.reason
        );
    }

    fn submit(
        &self,
        undeliverable: &UndeliverableMessage,
        (to, quota): (QueueId, u64),
        answers: Vec<NewMessage>,
    ) -> impl Future<Output = Result<(), StoreError>> + use<> {
        let why = SetAside {
            origin: self.route.queue_name.clone(),
            class: undeliverable.class.0,
            reason: undeliverable.reason.clone(),
            at: self.services.clock.unix_now(),
        };
        let item =
            TransferItem { position: undeliverable.position, is_repeat: undeliverable.is_repeat, companions: answers };
        let from = self.route.queue;
        let transfer = Transfer { from, to, items: vec![item], reason: Reason::Set(why), quota, if_full: IfFull::Stop };
        let moved = self.services.store.transfer_with_marks(transfer, undeliverable.proof);
        async move { moved.await?.stopped.map_or(Ok(()), Err) }
    }

    /// Logs a failed move, and returns the fault for the route's state.
    fn note_failure(&self, undeliverable: &UndeliverableMessage, name: &str, error: &StoreError) -> Fault {
        tracing::warn!(
            event = "dead_letter_failed", route = %self.route.config.name, queue = %name,
            source_machine = machine(undeliverable.id), message_id = shown(undeliverable.id), reason = %error,
            replay = %self.replay_command(name), "cannot move a failed message; it stays in its queue and blocks the route"
        );
        let fault = match error {
            StoreError::QueueFull { .. } => Fault::new(
                FaultKind::Other,
                format!("{name} has no room for a failed message"),
                "replay its messages, or export and purge them, or raise its quota",
            ),
            error => store_fault(error),
        };
        Fault::quoting(&undeliverable.reason, |why| {
            fault.clone().because(format!("cannot forward a message ({why}), and cannot move it to {name}: {error}"))
        })
    }
}

/// Returns the source queue manager as a log field.
fn machine(id: Option<MessageId>) -> Option<DisplayValue<Guid>> {
    id.map(|id| tracing::field::display(id.source))
}

fn shown(id: Option<MessageId>) -> Option<DisplayValue<MessageId>> {
    id.map(tracing::field::display)
}
