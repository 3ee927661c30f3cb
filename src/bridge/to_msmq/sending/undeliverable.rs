//! Removes expired and invalid messages from an outgoing queue.
//!
//! A message that can't be removed, usually because its dead-letter queue is full, is *stranded*. Later messages pass it,
//! and its removal is tried again until it succeeds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::future::join_all;
use msmq::Moment;
use msmq::wire::MessageClass;

use super::SenderContext;
use super::sender::{OutgoingSender, READ_BYTES, TICK};
use super::transmitter::{MAX_IN_FLIGHT, Undeliverable};
use crate::bridge::services::balance::Account;
use crate::bridge::services::discard::{DiscardReason, MessageIdentity};
use crate::bridge::services::queue_names::{DEAD_LETTERS, PREFIX, TRANSACTIONAL_DEAD_LETTERS};
use crate::bridge::services::stored::{deadline, read_packet};
use crate::bridge::tracking::deliveries::tracker::{SendOutcome, SendPermission};
use crate::bridge::tracking::queues::outgoing::NO_CALLED_ADDRESS;
use crate::bridge::tracking::queues::outgoing::queue::OutgoingQueue;
use crate::store::{Origin, Position, QueueId, Reader, SetAside, StoreError, StoredMessage};

/// The stranded messages of one destination. After a restart, they are found again in the store.
#[derive(Default)]
pub(super) struct Stranded {
    groups: BTreeMap<Fate, BTreeSet<Position>>,
    /// Reads the queue `sent:`, in which a refused message has a reason.
    sent: Option<Reader>,
    pub(super) retry_at: Option<Moment>,
}

/// What stranded messages have in common. Those of one fate go to the same queue, so one attempt speaks for all.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Fate {
    Unsent { class: u16, reason: String, keep: bool, is_in_doubt: bool, is_transactional: bool },
    Refused { sent: QueueId },
}

impl Fate {
    fn of(row: &Undeliverable) -> Self {
        Self::Unsent {
            class: row.class.0,
            reason: row.reason.clone(),
            keep: row.keep,
            is_in_doubt: row.is_in_doubt,
            is_transactional: row.message.as_ref().is_some_and(|message| message.transaction().is_some()),
        }
    }
}

impl OutgoingSender {
    /// Dead-letters or drops undeliverable messages, and sends the negative acknowledgments that were requested.
    pub(super) async fn give_up(&mut self, mut rows: Vec<Undeliverable>) {
        let Self { context, queue, stranded, .. } = self;
        let _disposal = queue.disposal.lock().await;
        // An acknowledgment may have removed one meanwhile.
        rows.retain(|row| !matches!(context.store.message(queue.id, row.position), Ok(None)));
        let fates: Vec<_> = rows.iter().map(|row| (Fate::of(row), row.position)).collect();
        let results = join_all(rows.into_iter().map(|row| context.give_up_one(queue, row))).await;
        for ((fate, position), _) in fates.into_iter().zip(results).filter(|(_, result)| result.is_err()) {
            stranded.groups.entry(fate).or_default().insert(position);
            stranded.retry_at.get_or_insert_with(|| context.clock.now());
        }
    }

    /// Removes the stranded messages if an attempt is due. The caller holds the reader lock.
    pub(super) async fn retry_stranded(&mut self) {
        let has_refused = self.queue.may_have_refused.swap(false, Ordering::SeqCst);
        if !has_refused && self.stranded.retry_at.is_none_or(|due| self.context.clock.now() < due) {
            return;
        }
        let mut obstacle = self.find_refused().await.err();
        for (fate, positions) in &mut self.stranded.groups {
            let mut count = 1;
            while !positions.is_empty() && !self.context.drain.is_requested() {
                if let Err(error) = self.context.remove_stranded(&self.queue, fate, positions, count).await {
                    obstacle = Some(error);
                    break;
                }
                count = MAX_IN_FLIGHT;
            }
        }
        self.stranded.retry_at = obstacle.is_some().then(|| self.context.clock.now() + TICK);
        self.stranded.groups.retain(|_, positions| !positions.is_empty());
        *self.queue.stranded_by() = obstacle.filter(|_| !self.stranded.groups.is_empty());
    }

    async fn find_refused(&mut self) -> Result<(), StoreError> {
        let Some(&sent) = self.queue.sent_queue.get() else { return Ok(()) };
        let reader = self.stranded.sent.get_or_insert_with(|| self.context.store.reader(sent));
        reader.skip_frames();
        loop {
            match reader.read(MAX_IN_FLIGHT, READ_BYTES).await {
                Ok(rows) if rows.is_empty() => return Ok(()),
                Ok(rows) => {
                    let refused = rows.iter().filter(|row| row.reason.is_some()).map(|row| row.position);
                    self.stranded.groups.entry(Fate::Refused { sent }).or_default().extend(refused);
                }
                Err(StoreError::Unreadable { position, .. }) => reader.skip(position),
                Err(error) => return Err(error),
            }
        }
    }

    /// Scans newly arrived messages for expiry, or the whole queue if a known deadline has passed.
    pub(super) async fn sweep(&mut self) {
        let context = Arc::clone(&self.context);
        let at_everything = self.sweeps.is_due(context.clock.unix_now(), context.clock.now());
        if at_everything {
            self.watcher.rewind();
            self.sweeps.begin();
        }
        loop {
            // Otherwise an operator could move or purge a message as it expires, and it would be counted twice.
            let _lock = self.queue.reader_lock.enter().await;
            self.retry_stranded().await;
            let messages = match self.watcher.read(MAX_IN_FLIGHT, READ_BYTES).await {
                Ok(messages) if messages.is_empty() => break,
                Ok(messages) => messages,
                Err(StoreError::Unreadable { position, .. }) => {
                    self.watcher.skip(position);
                    continue;
                }
                // The reader used for sending reports store errors.
                Err(_) => return,
            };
            let now = context.clock.unix_now();
            let mut expired = Vec::new();
            for stored in messages {
                let Ok(message) = read_packet(&stored.frame) else { continue };
                let row = (self.queue.id, stored.position);
                let is_sendable = || {
                    let clearance = context.deliveries.with(|tracker, _| tracker.clearance(row, message.id()));
                    // The message may be delivered, and only wait for its removal.
                    matches!(clearance, SendPermission::Send | SendPermission::ListFirst(_))
                        && !self.queue.is_settling()
                };
                match Undeliverable::if_expired(&stored, &message, now).filter(|_| is_sendable()) {
                    Some(row) => expired.push(row),
                    None => self.sweeps.saw(deadline(&message)),
                }
            }
            if !expired.is_empty() {
                self.give_up(expired).await;
            }
        }
        if at_everything {
            self.sweeps.ended(context.store.depth(self.queue.id), context.clock.now());
        }
    }
}

impl SenderContext {
    /// Tries to remove the first `count` of `positions`, and takes out those that have left their queue.
    async fn remove_stranded(
        &self,
        queue: &OutgoingQueue,
        fate: &Fate,
        positions: &mut BTreeSet<Position>,
        count: usize,
    ) -> Result<(), StoreError> {
        let _disposal = queue.disposal.lock().await;
        let from = if let Fate::Refused { sent } = fate { *sent } else { queue.id };
        let first: Vec<_> = positions.iter().copied().take(count).collect();
        let mut removals = Vec::new();
        let mut bytes = 0;
        for position in first {
            match self.store.message(from, position) {
                Ok(Some(stored)) => {
                    bytes += stored.frame.len();
                    removals.push(async move { self.remove_as(queue, fate, stored).await.map(|()| position) });
                }
                Ok(None) | Err(StoreError::Unreadable { .. }) => _ = positions.remove(&position),
                Err(error) => return Err(error),
            }
            if bytes >= READ_BYTES {
                break;
            }
        }
        for removed in join_all(removals).await {
            positions.remove(&removed?);
        }
        Ok(())
    }

    async fn remove_as(&self, queue: &OutgoingQueue, fate: &Fate, stored: StoredMessage) -> Result<(), StoreError> {
        match *fate {
            Fate::Unsent { class, ref reason, keep, is_in_doubt, .. } => {
                let row = Undeliverable::invalid(&stored, read_packet(&stored.frame).ok(), reason.clone());
                self.give_up_one(queue, Undeliverable { class: MessageClass(class), keep, is_in_doubt, ..row }).await
            }
            Fate::Refused { sent } => {
                let Some(why) = stored.reason else { return Ok(()) };
                let route = self.store.origin_of(sent, stored.position)?.route;
                let is_transactional = read_packet(&stored.frame).is_ok_and(|message| message.transaction().is_some());
                self.system_queues
                    .dead_letter((sent, stored.position), stored.frame.len(), is_transactional, why, Vec::new())
                    .await?;
                self.balances.kept(self.balances.failed(queue.id, route.as_deref()), 1);
                Ok(())
            }
        }
    }

    async fn give_up_one(&self, queue: &OutgoingQueue, undeliverable: Undeliverable) -> Result<(), StoreError> {
        let Undeliverable { position, bytes, class, reason, message, keep, is_in_doubt } = undeliverable;
        // A message in doubt gets no negative acknowledgment, which would claim that it did not arrive.
        let acknowledger = (!is_in_doubt).then_some(&self.acknowledger);
        let companion = message
            .as_ref()
            .zip(acknowledger)
            .and_then(|(message, acknowledger)| acknowledger.companion(message, class, NO_CALLED_ADDRESS));
        let companions: Vec<_> = companion.into_iter().collect();
        let id = message.as_ref().map_or_default(|message| message.id().to_string());
        let origin = queue.name.to_string();
        let is_transactional = message.as_ref().is_some_and(|message| message.transaction().is_some());
        // A failure of the store also fails the removal, which reports it.
        let Origin { route, foreign_id } = self.store.origin_of(queue.id, position).unwrap_or_default();
        let is_kept_already = self.deliveries.with(|tracker, _| tracker.would_reject_again((queue.id, position)));
        let result = if keep && is_kept_already {
            let kept_in = if is_transactional { TRANSACTIONAL_DEAD_LETTERS } else { DEAD_LETTERS };
            self.store.remove(queue.id, vec![position]).await.map(|()| Some(kept_in))
        } else if keep {
            let why = SetAside {
                origin: format!("{PREFIX}{origin}"),
                class: class.0,
                reason: reason.clone(),
                at: self.clock.unix_now(),
            };
            self.system_queues
                .dead_letter((queue.id, position), bytes, is_transactional, why, companions)
                .await
                .map(Some)
        } else {
            self.store.remove_with(queue.id, vec![position], companions).await.map(|()| None)
        };
        match &result {
            Ok(kept_in) => {
                let replay = kept_in.map(|name| self.system_queues.replay.of(route.as_deref(), name));
                if keep && is_kept_already {
                    self.balances.withdrawn(Account::Queue(queue.id), 1);
                } else if keep {
                    self.balances.kept(self.balances.failed(queue.id, route.as_deref()), 1);
                } else {
                    let identity = message.as_deref().map_or_default(MessageIdentity::of);
                    let identity = MessageIdentity { foreign_id: foreign_id.clone(), ..identity };
                    self.balances.discard(
                        self.balances.failed(queue.id, route.as_deref()),
                        route.as_deref(),
                        &identity,
                        DiscardReason::Expired,
                    );
                }
                self.deliveries.removed(
                    queue.id,
                    &[position],
                    if keep { SendOutcome::DeadLetter } else { SendOutcome::Removed },
                );
                if is_transactional {
                    queue.sequence().finish(position.arrival(), self.clock.now());
                }
                if is_in_doubt {
                    tracing::warn!(
                        event = "message_in_doubt", route, queue = %origin, message_id = %id, foreign_id, replay,
                        "a transactional message from a restored store may have arrived already, and is moved to \
                         system$;deadxact; check the destination before you replay it"
                    );
                    return Ok(());
                }
                queue.expired.fetch_add(1, Ordering::Relaxed);
                if class == MessageClass::NACK_REACH_QUEUE_TIMEOUT {
                    self.counters.outward.expired();
                }
                tracing::warn!(
                    event = "message_not_sent", route, queue = %origin, message_id = %id, foreign_id, class = %class,
                    reason = %reason, outcome = if keep { "dead-letter" } else { "dropped" }, replay,
                    "a message was not sent, because {reason}; {}",
                    kept_in.map_or_else(
                        || "it is discarded, because no copy was requested -> send it again if it is needed".to_owned(),
                        |name| format!("it is now in {name} -> replay it if it is still needed")
                    )
                );
            }
            // `dead_letter` has logged it.
            Err(StoreError::QueueFull { .. }) => {
                self.deliveries.with(|tracker, now| tracker.on_dead_in_place((queue.id, position), now));
            }
            Err(error) => tracing::warn!(
                event = "dead_letter_failed", queue = %origin, message_id = %id, reason = %error,
                "cannot remove a failed message; it stays in its outgoing queue"
            ),
        }
        result.map(drop)
    }
}
