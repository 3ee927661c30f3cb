//! Turns copies in `sent:` into dead letters, unless their route keeps none.

use futures_util::future::join_all;
use msmq::net::Peer;
use msmq::wire::{MessageClass, MessageId};

use super::ArrivalChecks;
use crate::bridge::routes::outgoing_marks::OutgoingMarks;
use crate::bridge::services::discard::{DiscardReason, MessageIdentity};
use crate::bridge::services::queue_names::{DEAD_LETTERS, FINAL_PREFIX};
use crate::bridge::services::stored::read_id;
use crate::bridge::tracking::acks::settlement::{KEPT, refusal_reason};
use crate::bridge::tracking::queues::outgoing::queue::OutgoingQueue;
use crate::store::{Origin, Position, QueueId, SetAside, Store, StoreError};

const UNANSWERED: &str = "in doubt: the destination did not answer when it was sent, so its queue was probably missing \
                          or admitted no such sender";

#[derive(Clone, Copy, Debug)]
pub(super) enum Failure {
    Refused(MessageClass, Peer),
    /// A request around it has stayed unanswered, and a later one was answered.
    Unanswered,
}

struct FailedCopy {
    position: Position,
    failure: Failure,
    id: MessageId,
    bytes: usize,
    origin: Origin,
    /// Present if the message is discarded.
    discarded: Option<MessageIdentity>,
}

impl ArrivalChecks {
    /// Skips the copies that are gone, so it can be repeated after an error. The caller holds `disposal`.
    pub(super) async fn fail(
        &self,
        queue: &OutgoingQueue,
        sent: QueueId,
        failures: Vec<(Position, Failure)>,
    ) -> Result<(), StoreError> {
        let store = self.services.store.clone();
        let read_all = move || failures.into_iter().filter_map(|it| read(&store, sent, it).transpose()).collect();
        let copies: Result<Vec<_>, _> = tokio::task::spawn_blocking(read_all).await.map_err(|_| StoreError::Closed)?;
        join_all(copies?.into_iter().map(|copy| self.fail_one(queue, sent, copy))).await.into_iter().collect()
    }

    async fn fail_one(&self, queue: &OutgoingQueue, sent: QueueId, copy: FailedCopy) -> Result<(), StoreError> {
        let FailedCopy { position, failure, id, bytes, origin: Origin { route, foreign_id }, discarded } = copy;
        let (balances, route) = (&self.services.balances, route.as_deref());
        if let Some(message) = discarded {
            self.services.store.remove(sent, vec![position]).await?;
            balances.discard(balances.failed(queue.id, route), route, &message, DiscardReason::RefusedByDestination);
            return Ok(());
        }
        let (class, reason) = match failure {
            Failure::Refused(class, _) => (class, refusal_reason(class)),
            Failure::Unanswered => (MessageClass::NACK_DELETED, UNANSWERED.to_owned()),
        };
        // This origin tells a replay that Windows knows the id.
        let origin = format!("{FINAL_PREFIX}{}", queue.name);
        let why = SetAside { origin, class: class.0, reason, at: self.services.clock.unix_now() };
        match self.system_queues.dead_letter((sent, position), bytes, false, why.clone(), Vec::new()).await {
            Ok(_) => balances.kept(balances.failed(queue.id, route), 1),
            Err(StoreError::QueueFull { .. }) => self.outgoing.strand(queue, position, sent, why).await?,
            Err(error) => return Err(error),
        }
        let replay = self.system_queues.replay.of(route, DEAD_LETTERS);
        match failure {
            Failure::Refused(class, peer) => tracing::warn!(
                event = "message_not_delivered", route, queue = %queue.name, message_id = %id, foreign_id, class = %class, peer = %peer,
                source_machine = %peer.queue_manager, outcome = "dead-letter", replay,
                "a message has failed on Windows, because {}; {KEPT}",
                class.meaning()
            ),
            Failure::Unanswered => tracing::warn!(
                event = "message_in_doubt", route, queue = %queue.name, message_id = %id, foreign_id, replay,
                "a message was sent while Windows did not answer, so it has probably not reached its queue; the bridge \
                 has kept it -> replay it, unless the reader on Windows has it"
            ),
        }
        Ok(())
    }
}

fn read(
    store: &Store,
    sent: QueueId,
    (position, failure): (Position, Failure),
) -> Result<Option<FailedCopy>, StoreError> {
    let stored = match store.message(sent, position) {
        Ok(Some(stored)) => stored,
        // The store reports damage, and the row stays where it is.
        Ok(None) | Err(StoreError::Unreadable { .. }) => return Ok(None),
        Err(error) => return Err(error),
    };
    let (origin, bytes) = (store.origin_of(sent, position)?, stored.frame.len());
    let is_kept = OutgoingMarks::from_bits(stored.marks).keeps_failed;
    let discarded = (!is_kept)
        .then(|| MessageIdentity { foreign_id: origin.foreign_id.clone(), ..MessageIdentity::of_frame(&stored.frame) });
    Ok(read_id(&stored.frame).map(|id| FailedCopy { position, failure, id, bytes, origin, discarded }))
}
