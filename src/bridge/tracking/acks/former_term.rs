//! Completes the messages that another bridge has taken over from this one. Only this bridge has their copies.

use std::sync::Arc;

use msmq::net::Peer;
use msmq::sequence::SequenceNumbering;
use msmq::wire::UserHeader;

use super::received::AckReceiver;
use crate::bridge::services::balance::Account;
use crate::bridge::services::stored::read_user_flags;
use crate::bridge::tracking::deliveries::tracker::EntryNumber;
use crate::bridge::tracking::queues::outgoing::inbox::{Acknowledgment, PendingAck, Verdict};
use crate::store::RowKey;

impl AckReceiver {
    /// Treats rows as an order acknowledgment would: they wait in `sent:` if they have asked for a final one.
    pub(crate) fn keep_copies(self: &Arc<Self>, rows: Vec<(RowKey, EntryNumber)>) {
        let this = Arc::clone(self);
        self.spawn(async move {
            for rows in rows.chunk_by(|((one, _), _), ((other, _), _)| one == other) {
                let queue = rows.first().and_then(|((queue, _), _)| this.outgoing.by_number(queue.number()));
                let Some(queue) = queue else { continue };
                let _disposal = queue.disposal.lock().await;
                let (name, positions) =
                    (queue.name.to_string(), rows.iter().map(|((_, at), _)| *at).collect::<Vec<_>>());
                let sent = queue.sent_queue.get().copied();
                let needs_no_copy = move |_, packet: &[u8]| {
                    let journals = UserHeader::POSITIVE_SOURCE_JOURNAL | UserHeader::NEGATIVE_SOURCE_JOURNAL;
                    sent.is_none() || read_user_flags(packet).is_some_and(|flags| flags & journals == 0)
                };
                let complete = || async {
                    let removal =
                        this.store.remove_matching(vec![queue.id], positions.clone(), Box::new(needs_no_copy));
                    this.balances.delivered(Account::Queue(queue.id), removal.await?.len());
                    this.store.shift_all(queue.id, positions.clone(), sent.unwrap_or(queue.id)).await
                };
                this.persist(&name, complete(), complete, &mut None).await;
                this.deliveries.with(|tracker, _| tracker.on_copies_kept(rows));
            }
        });
    }

    /// Applies acknowledgments that another bridge has received from `peer`. Applying one again has no effect.
    pub(crate) fn apply_relayed(self: &Arc<Self>, acknowledgments: Vec<Acknowledgment>, peer: Peer) {
        for acknowledgment in acknowledgments {
            if let Some(queue) = self.outgoing.by_number(SequenceNumbering::queue_of(acknowledgment.sequence()))
                && queue.enqueue(PendingAck::Transactional(acknowledgment), peer, Verdict(None))
            {
                self.spawn(Arc::clone(self).settle(queue));
            }
        }
    }
}
