//! Removes expired and invalid messages from an outgoing queue.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::future::join_all;

use super::SenderContext;
use super::sender::{OutgoingSender, READ_BYTES};
use super::transmitter::{MAX_IN_FLIGHT, Undeliverable};
use crate::bridge::deliveries::tracker::{SendOutcome, SendPermission};
use crate::bridge::queues::outgoing::NO_CALLED_ADDRESS;
use crate::bridge::queues::outgoing::queue::OutgoingQueue;
use crate::bridge::services::balance::Account;
use crate::bridge::services::discard::{DiscardReason, MessageIdentity};
use crate::bridge::services::queue_names::PREFIX;
use crate::bridge::services::stored::{deadline, read_packet};
use crate::mqqb::wire::MessageClass;
use crate::store::{SetAside, StoreError};

impl OutgoingSender {
    /// Scans newly arrived messages for expiry, or the whole queue if a known deadline has passed.
    pub(super) async fn sweep(&mut self) {
        let context = Arc::clone(&self.context);
        let began = context.clock.now();
        let at_everything = self.sweeps.is_due(context.clock.unix_now(), began);
        if at_everything {
            self.watcher.rewind();
            self.sweeps.begin();
        }
        loop {
            // Otherwise an operator could move or purge a message as it expires, and it would be counted twice.
            let _lock = self.queue.reader_lock.enter().await;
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
                    Some(expired) => self.context.give_up(&self.queue, vec![expired]).await,
                    None => self.sweeps.saw(deadline(&message)),
                }
            }
        }
        if at_everything {
            self.sweeps.ended(began, context.clock.now());
        }
    }
}

impl SenderContext {
    /// Dead-letters or drops undeliverable messages, and sends the negative acknowledgments that were requested.
    pub(super) async fn give_up(&self, queue: &OutgoingQueue, mut rows: Vec<Undeliverable>) {
        let _disposal = queue.disposal.lock().await;
        // An acknowledgment may have removed one meanwhile.
        rows.retain(|row| !matches!(self.store.message(queue.id, row.position), Ok(None)));
        join_all(rows.into_iter().map(|row| self.give_up_one(queue, row))).await;
    }

    async fn give_up_one(&self, queue: &OutgoingQueue, undeliverable: Undeliverable) {
        let Undeliverable { position, bytes, class, reason, message, keep, is_in_doubt } = undeliverable;
        // A message in doubt gets no negative acknowledgment, which would claim that it did not arrive.
        let acknowledger = (!is_in_doubt).then_some(&self.acknowledger);
        let companion = message
            .as_ref()
            .zip(acknowledger)
            .and_then(|(message, acknowledger)| acknowledger.companion(message, class, NO_CALLED_ADDRESS));
        let companions: Vec<_> = companion.into_iter().collect();
        let id = message.as_ref().map(|message| message.id().to_string()).unwrap_or_default();
        let origin = queue.name.to_string();
        let is_transactional = message.as_ref().is_some_and(|message| message.transaction().is_some());
        let result = if keep {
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
        match result {
            Ok(kept_in) => {
                let route = self.balances.sender_of(queue.id);
                let replay = kept_in.map(|name| self.system_queues.replay.of(route.as_deref(), name));
                if keep {
                    self.balances.kept(Account::Queue(queue.id), 1);
                } else {
                    let identity = message.as_deref().map(MessageIdentity::of).unwrap_or_default();
                    self.balances.discard(
                        Account::Queue(queue.id),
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
                    return tracing::warn!(
                        event = "message_in_doubt", queue = %origin, message_id = %id, replay,
                        "a transactional message from a restored store may have arrived already, and is moved to \
                         system$;deadxact; check the destination before you replay it"
                    );
                }
                queue.expired.fetch_add(1, Ordering::Relaxed);
                if class == MessageClass::NACK_REACH_QUEUE_TIMEOUT {
                    self.counters.outward.expired();
                }
                tracing::warn!(
                    event = "message_not_sent", queue = %origin, message_id = %id, class = %class, reason = %reason,
                    outcome = if keep { "dead-letter" } else { "dropped" }, replay,
                    "a message was not sent, because {reason}; {}",
                    kept_in.map_or_else(|| "it is discarded, as no dead letter was requested".to_owned(), |name| format!("it is kept in {name}"))
                );
            }
            // `dead_letter` has logged it.
            Err(StoreError::QueueFull { .. }) => {
                self.deliveries.with(|tracker, now| tracker.on_dead_in_place((queue.id, position), now));
            }
            Err(error) => tracing::warn!(
                event = "dead_letter_failed", queue = %origin, message_id = %id, reason = %error,
                "cannot remove an undeliverable message; it stays in its outgoing queue"
            ),
        }
    }
}
