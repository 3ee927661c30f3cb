//! Learns whether Windows has taken non-transactional messages. [`Copies`] has the rules; this module does their I/O.
//!
//! After its session acknowledgment, a message moves to `sent:`. It stays there until an answer in the bridge's
//! administration queue releases it or makes it a dead letter.
//!
//! [`Copies`]: crate::bridge::tracking::queues::outgoing::copies::Copies

mod answers;
mod failing;
mod loading;
mod upkeep;

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use msmq::wire::{DirectName, Protocol, QueuePath};
use tokio::sync::Notify;

use crate::bridge::routes::admission::{ARRIVAL_ACKS, Admission};
use crate::bridge::routes::outgoing_marks::OutgoingMarks;
use crate::bridge::services::Services;
use crate::bridge::services::balance::Account;
use crate::bridge::services::stored::until_written;
use crate::bridge::tracking::deliveries::Deliveries;
use crate::bridge::tracking::queues::outgoing::OutgoingQueues;
use crate::bridge::tracking::queues::outgoing::copies::CopyState;
use crate::bridge::tracking::queues::outgoing::queue::OutgoingQueue;
use crate::bridge::tracking::queues::system::SystemQueues;
use crate::config::Acknowledge;
use crate::store::{Position, QueueId, StoreError};

pub(crate) struct ArrivalChecks {
    pub(crate) services: Arc<Services>,
    pub(crate) outgoing: OutgoingQueues,
    pub(crate) admission: Arc<Admission>,
    pub(crate) system_queues: SystemQueues,
    pub(crate) deliveries: Deliveries,
    /// The addresses in `queue_manager.listen`.
    pub(crate) listen: Vec<IpAddr>,
    /// Signals that `sent:` has grown.
    pub(crate) has_kept: Notify,
}

impl ArrivalChecks {
    /// Returns the administration queue for messages that leave from the address `local`. It has an address if possible,
    /// so that Windows needs no DNS. MS-MQMQ 2.1.2 names no notation for IPv6.
    pub(crate) fn administration_queue(&self, local: IpAddr) -> DirectName {
        let names = self.admission.names();
        // An address that several bridges share would lead the answers to any of them.
        let routes = self.admission.routes();
        let is_shared = routes.entries().iter().any(|route| route.config.from.acknowledge == Acknowledge::Confirmed);
        let outside = if is_shared { &[] } else { names.addresses() };
        let (protocol, address) = match answer_address(local, outside, &self.listen) {
            Some(address) => (Protocol::Tcp, address.to_string()),
            None => (Protocol::Os, names.name().to_owned()),
        };
        DirectName { protocol, address, queue: QueuePath::Private { name: ARRIVAL_ACKS.to_owned(), suffix: None } }
    }

    /// Moves messages that have their session acknowledgment to `sent:`. The move proceeds without being polled.
    pub(crate) fn keep(
        self: &Arc<Self>,
        queue: &Arc<OutgoingQueue>,
        positions: Vec<Position>,
    ) -> BoxFuture<'static, Result<(), StoreError>> {
        let (mut requests, mut journaled, copies) = (Vec::new(), Vec::new(), queue.copies());
        for copy in positions.iter().filter_map(|position| copies.in_transit(*position)) {
            requests.extend((copy.state == CopyState::Request).then_some((copy.position, OutgoingMarks::REQUEST)));
            journaled.extend(copy.is_journaled.then_some(copy.position));
        }
        drop(copies);
        let (this, queue) = (Arc::clone(self), Arc::clone(queue));
        let sent = queue.sent_queue.get().copied().unwrap_or(QueueId::ABSENT);
        if journaled.is_empty() {
            let shift = this.services.store.shift_marking(queue.id, positions.clone(), sent, requests);
            return async move { this.after_shift(&queue, positions, shift.await).await }.boxed();
        }
        // A task, because the caller may wait for the same lock without polling this.
        let journal_and_shift = tokio::spawn(async move {
            let _disposal = queue.disposal.lock().await;
            this.journal(&queue, &journaled).await;
            let shifted = this.services.store.shift_marking(queue.id, positions.clone(), sent, requests).await;
            this.after_shift(&queue, positions, shifted).await
        });
        journal_and_shift.map(|joined| joined.unwrap_or(Err(StoreError::Closed))).boxed()
    }

    /// Removes the messages that could not be moved. Unlike a move, that makes room on a full disk.
    async fn after_shift(
        &self,
        queue: &OutgoingQueue,
        positions: Vec<Position>,
        shifted: Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        match shifted {
            Ok(()) | Err(StoreError::Closed) => shifted,
            Err(error) => {
                warn_of_removal(queue, &error);
                self.release(queue, queue.id, &positions).await
            }
        }
    }

    /// Copies to the journal those messages that are still in the outgoing queue. The caller holds `disposal` until they
    /// have left it, so that none is copied twice.
    async fn journal(&self, queue: &OutgoingQueue, positions: &[Position]) {
        join_all(positions.iter().map(|position| self.system_queues.copy_to_journal(queue.id, *position))).await;
    }

    /// Removes messages from `from` as delivered. Retries until it succeeds or the store is closed.
    async fn release(&self, queue: &OutgoingQueue, from: QueueId, positions: &[Position]) -> Result<(), StoreError> {
        let remove = || self.remove_delivered(queue, vec![from], positions.to_vec());
        until_written(self.services.clock, remove(), remove, |error| warn_of_removal(queue, error)).await
    }

    /// Counts only the rows that were still there.
    async fn remove_delivered(
        &self,
        queue: &OutgoingQueue,
        from: Vec<QueueId>,
        positions: Vec<Position>,
    ) -> Result<(), StoreError> {
        let removed = self.services.store.remove_matching(from, positions, Box::new(|_, _| true)).await?;
        self.services.balances.delivered(Account::Queue(queue.id), removed.len());
        Ok(())
    }
}

fn warn_of_removal(queue: &OutgoingQueue, error: &StoreError) {
    tracing::warn!(
        event = "removal_failed", queue = %queue.name, reason = %error,
        "cannot remove acknowledged messages from the store; retrying"
    );
}

/// Chooses among the `outside` addresses, or else among those that the bridge listens on, and prefers `local`.
fn answer_address(local: IpAddr, outside: &[IpAddr], listen: &[IpAddr]) -> Option<Ipv4Addr> {
    let usable = |all: &[IpAddr]| all.iter().copied().filter_map(v4).filter(|it| !it.is_loopback()).collect();
    let mut choices: Vec<_> = usable(outside);
    if choices.is_empty() && !listen.iter().any(IpAddr::is_unspecified) {
        choices = usable(listen);
    }
    v4(local).filter(|local| choices.is_empty() || choices.contains(local)).or(choices.first().copied())
}

fn v4(address: IpAddr) -> Option<Ipv4Addr> {
    match address.to_canonical() {
        IpAddr::V4(address) => Some(address),
        IpAddr::V6(_) => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

    use super::*;

    #[test]
    fn answers_go_to_an_address_that_windows_can_reach() {
        let all = |list: &str| list.split_whitespace().map(|it| it.parse().unwrap()).collect::<Vec<_>>();
        for (local, outside, listen, expected) in [
            ("10.0.0.1", "", "::", Some("10.0.0.1")),
            ("::ffff:10.0.0.1", "fd00::1 127.0.0.1", "0.0.0.0 10.0.0.2", Some("10.0.0.1")),
            ("10.0.0.1", "192.0.2.1 10.0.0.1", "::", Some("10.0.0.1")),
            ("10.0.0.1", "192.0.2.1", "10.0.0.1", Some("192.0.2.1")),
            ("10.0.0.1", "", "10.0.0.2", Some("10.0.0.2")),
            ("fd00::1", "", "::", None),
        ] {
            let chosen = answer_address(local.parse().unwrap(), &all(outside), &all(listen));
            assert_eq!(chosen, expected.map(|it| it.parse().unwrap()), "{local}, {outside}, {listen}");
        }
    }
}
