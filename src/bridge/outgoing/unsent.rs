//! Takes expired and invalid messages out of an outgoing queue.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::NO_CALLED_ADDRESS;
use super::courier::{Courier, READ_BYTES};
use super::expiry::deadline;
use super::transmitter::{MAX_IN_FLIGHT, Undeliverable};
use crate::bridge::deliveries::ledger::{Clearance, Outcome};
use crate::bridge::queue_names::PREFIX;
use crate::bridge::stored::read_packet;
use crate::mqqb::wire::MessageClass;
use crate::store::{SetAside, StoreError};

impl Courier {
    /// Looks at what has come since the last look, and at everything when something has expired.
    pub(super) async fn sweep(&mut self) {
        let shared = Arc::clone(&self.outgoing.0);
        let began = shared.clock.now();
        let at_everything = self.sweeps.is_due(shared.clock.unix_now(), began);
        if at_everything {
            self.watcher.rewind();
            self.sweeps.begin();
        }
        loop {
            let messages = match self.watcher.read(MAX_IN_FLIGHT, READ_BYTES).await {
                Ok(messages) if messages.is_empty() => break,
                Ok(messages) => messages,
                Err(StoreError::Unreadable { position, .. }) => {
                    self.watcher.skip(position);
                    continue;
                }
                // Whoever reads to send says so.
                Err(_) => return,
            };
            let now = shared.clock.unix_now();
            for stored in messages {
                let Ok(message) = read_packet(&stored.frame) else { continue };
                let row = (self.queue.id, stored.position);
                let is_sendable =
                    || shared.deliveries.with(|ledger, _| ledger.clearance(row, message.id()) == Clearance::Send);
                match Undeliverable::if_expired(&stored, &message, now).filter(|_| is_sendable()) {
                    Some(expired) => self.give_up(expired).await,
                    None => self.sweeps.saw(deadline(&message)),
                }
            }
        }
        if at_everything {
            self.sweeps.ended(began, shared.clock.now());
        }
    }

    /// Keeps a message as a dead letter or drops it, and tells its sender if that was requested.
    pub(super) async fn give_up(&mut self, undeliverable: Undeliverable) {
        let shared = Arc::clone(&self.outgoing.0);
        let Undeliverable { position, class, reason, message, keep } = undeliverable;
        let acknowledger = shared.acknowledger.get();
        let companion = message
            .as_ref()
            .zip(acknowledger)
            .and_then(|(message, acknowledger)| acknowledger.companion(message, class, NO_CALLED_ADDRESS));
        let companions: Vec<_> = companion.into_iter().collect();
        let id = message.as_ref().map(|message| message.id().to_string()).unwrap_or_default();
        let origin = self.queue.name.to_string();
        let is_transactional = message.as_ref().is_some_and(|message| message.transaction().is_some());
        let result = if keep {
            let why = SetAside {
                origin: format!("{PREFIX}{origin}"),
                class: class.0,
                reason: reason.clone(),
                at: shared.clock.unix_now(),
            };
            shared.keepsakes.bury(self.queue.id, position, is_transactional, why, companions).await
        } else {
            shared.store.remove_with(self.queue.id, vec![position], companions).await
        };
        match result {
            Ok(()) => {
                shared.deliveries.removed(
                    self.queue.id,
                    &[position],
                    if keep { Outcome::DeadLetter } else { Outcome::Removed },
                );
                if is_transactional {
                    self.queue.sequence().finish(position.arrival(), shared.clock.now());
                }
                self.queue.expired.fetch_add(1, Ordering::Relaxed);
                if class == MessageClass::NACK_REACH_QUEUE_TIMEOUT {
                    shared.counters.outward.expired();
                }
                tracing::warn!(
                    event = "message_not_sent", queue = %origin, message_id = %id, class = %class, reason = %reason,
                    outcome = if keep { "dead-letter" } else { "dropped" }, "a message was given up"
                );
            }
            // `bury` has logged it.
            Err(StoreError::QueueFull { .. }) => {
                shared.deliveries.with(|ledger, _| ledger.on_dead_in_place((self.queue.id, position)));
            }
            Err(error) => tracing::warn!(
                event = "dead_letter_failed", queue = %origin, message_id = %id, reason = %error,
                "a message that was given up could not be taken out of its queue and stays there"
            ),
        }
    }
}
