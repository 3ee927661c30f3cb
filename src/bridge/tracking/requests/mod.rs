//! Matches replies from MSMQ with the requests of AMQP clients.
//!
//! A Windows service correlates its reply with either the request's id or the request's correlation id. Neither can hold
//! an AMQP `correlation-id` or `reply-to`, so the bridge records those under both values. [`RequestTable`] decides;
//! [`Requests`] shares it and does its I/O.

mod table;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use msmq::net::{Clock, Stop};
use msmq::wire::{MessageClass, MessageId, UserMessage};
use parking_lot::{Mutex, MutexGuard};

use self::table::{Forgotten, Limits, RequestTable};
use crate::bridge::tracking::ids::renumbering::renumber;
use crate::store::{CorrelationKey, RequestRecord, Requester, Store, StoreError};

const LIMITS: Limits = Limits { unanswered: 100_000, answered: 10_000 };
const TICK: Duration = Duration::from_secs(1);
const NO_CORRELATION: CorrelationKey = [0; MessageId::SIZE];

/// The request table of a running bridge. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Requests(Arc<Mutex<RequestTable>>);

/// A request that is not stored yet. Dropping it withdraws the request, unless [`Self::commit`] was called.
#[derive(Debug)]
pub(crate) struct PendingRequest {
    requests: Requests,
    record: RequestRecord,
    is_committed: bool,
}

impl Requests {
    /// Loads the table. The future expires requests and writes changes until `stop`.
    pub(crate) async fn load(
        store: &Store,
        clock: Clock,
        mut stop: Stop,
    ) -> Result<(Self, impl Future<Output = ()> + use<>), StoreError> {
        let (reader, store) = (store.clone(), store.clone());
        let records =
            tokio::task::spawn_blocking(move || reader.requests()).await.map_err(|_| StoreError::Closed)??;
        report_forgotten(records.iter().filter(|record| record.is_err()).count() as u64, "their records are damaged");
        let this = Self(Arc::new(Mutex::new(RequestTable::recover(records, LIMITS))));
        Ok((this.clone(), async move {
            tokio::select! {
                () = this.maintain(&store, clock) => {}
                () = stop.requested() => {}
            }
            let (_, notes) = this.table().take_changes();
            if !notes.is_empty() {
                // The store writes them before it closes. If it cannot, the records only stay longer.
                drop(store.note(notes));
            }
        }))
    }

    /// Returns a table without requests, which is not stored.
    pub(crate) fn empty() -> Self {
        Self(Arc::new(Mutex::new(RequestTable::recover(Vec::new(), LIMITS))))
    }

    /// Adds `message` as a request. A service may reply with either of its ids, so one that identifies the request of
    /// another client is replaced by `unique`, an id that no other message has. If `message` is itself a reply to
    /// Windows, its correlation id stays, because the requester there knows it by nothing else.
    pub(crate) fn add(
        &self,
        message: &mut UserMessage,
        requester: Requester,
        unique: MessageId,
        (is_by_reply_to, is_reply): (bool, bool),
        expires: u64,
    ) -> PendingRequest {
        let mut table = self.table();
        if table.is_taken(&message.id().to_wire(), &requester, is_by_reply_to) {
            renumber(message, unique);
        }
        let id = message.id().to_wire();
        let correlation = &mut message.properties.correlation_id;
        // The bridge's ids can be predicted, and a later request would get this one.
        let named = MessageId::from_wire(*correlation);
        let is_future_id = named.source == unique.source && named.ordinal > unique.ordinal;
        let is_taken = !is_reply && table.is_taken(correlation, &requester, is_by_reply_to);
        if *correlation == NO_CORRELATION || is_future_id || is_taken {
            *correlation = unique.to_wire();
        }
        let record = table.add([id, *correlation], requester, is_by_reply_to, expires);
        PendingRequest { requests: self.clone(), record, is_committed: false }
    }

    /// Lets a request also be found by the id with which it is sent again.
    pub(crate) fn add_id(&self, former: MessageId, id: MessageId) {
        self.table().add_key(&former.to_wire(), id.to_wire());
    }

    /// Returns the requester that a message from MSMQ replies to. `is_by_reply_to` describes its route.
    pub(crate) fn requester_of(&self, reply: &UserMessage, is_by_reply_to: bool) -> Option<Requester> {
        if reply.properties.correlation_id == NO_CORRELATION {
            return None;
        }
        let mut table = self.table();
        let record = table.find(&reply.properties.correlation_id)?;
        let (number, mut requester) = (record.number, record.requester.clone());
        if table.is_ambiguous(&reply.properties.correlation_id) {
            requester.reply_to = None;
        }
        // Acknowledgments, and events in other queues, are correlated in the same way, but the reply is still to come.
        if reply.properties.class == MessageClass::NORMAL && (is_by_reply_to || !record.is_by_reply_to) {
            table.mark_answered(number);
        }
        Some(requester)
    }

    async fn maintain(&self, store: &Store, clock: Clock) {
        loop {
            let Forgotten { expired, displaced } = self.table().expire(clock.unix_now());
            report_forgotten(expired, "no reply arrived within to.reply_timeout");
            report_forgotten(displaced, "too many requests are unanswered");
            let (changed, notes) = self.table().take_changes();
            // The store reports its own failures.
            if !notes.is_empty() && store.note(notes).await.is_err() {
                self.table().restore_changes(changed);
            }
            clock.sleep(TICK).await;
        }
    }

    fn table(&self) -> MutexGuard<'_, RequestTable> {
        self.0.lock()
    }
}

impl PendingRequest {
    /// Returns the record to store with the request. The request stays in the table from now on, because even a failed
    /// write may have reached the disk.
    pub(crate) const fn commit(&mut self) -> &RequestRecord {
        self.is_committed = true;
        &self.record
    }
}

impl Drop for PendingRequest {
    fn drop(&mut self) {
        if !self.is_committed {
            self.requests.table().remove(self.record.number);
        }
    }
}

fn report_forgotten(count: u64, reason: &str) {
    if count > 0 {
        tracing::warn!(
            event = "requests_forgotten",
            count,
            reason,
            "requests to MSMQ were forgotten; later replies to them cannot be matched"
        );
    }
}
