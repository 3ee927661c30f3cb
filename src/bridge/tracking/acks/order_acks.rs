//! Order and final acknowledgments for transactional messages: batching, scheduling and addressing (MS-MQQB 3.1.1.6.2,
//! 3.1.7.17).

use std::collections::HashMap;
use std::sync::Arc;

use msmq::Moment;
use msmq::net::{Clock, Peer, Stop};
use msmq::sequence::{IncomingSequence, OrderAckSchedule, SequencePosition};
use msmq::wire::{DirectField, Guid, QueueField, UserMessage};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use tokio::sync::Notify;

use super::Acknowledger;
use crate::bridge::services::peers::return_addresses::{LatestSessionFlag, ReturnAddresses};
use crate::store::{InSequence, ReturnAddress, SequenceKey, Store, StoreError};
use crate::telemetry::Counters;

/// Computes the destination part of a session's sequence keys. Caches the last one, because most messages go to the
/// same queue.
#[derive(Debug, Default)]
pub(crate) struct DestinationKeys {
    last: Option<(QueueField, Guid, [u8; 16])>,
    /// Keeps the peer's return address registered; set by its first message.
    presence: Option<LatestSessionFlag>,
}

impl DestinationKeys {
    fn of(&mut self, message: &UserMessage) -> [u8; 16] {
        let (field, machine) = (&message.user.destination, message.user.queue_manager_address);
        if let Some((last_field, last_machine, key)) = &self.last
            && *last_machine == machine
            && is_same_name(last_field, field)
        {
            return *key;
        }
        let name = message.destination().map_or_default(|name| name.to_string().to_lowercase());
        let mut key = [0; 16];
        key.copy_from_slice(&Sha256::digest(name.as_bytes())[..16]);
        let field = match field {
            QueueField::Direct(DirectField { name, .. }) => {
                QueueField::Direct(DirectField { name: name.detached(), ..DirectField::default() })
            }
            field => field.clone(),
        };
        self.last = Some((field, machine, key));
        key
    }
}

impl DestinationKeys {
    /// Records the peer's address as the return address of its machine.
    pub(crate) fn note_machine(&mut self, addresses: &ReturnAddresses, peer: Peer) {
        if !self.presence.as_ref().is_some_and(LatestSessionFlag::is_latest) {
            self.presence = Some(addresses.heard(peer, self.presence.take()));
        }
    }
}

/// Compares two destinations, ignoring padding on the wire.
fn is_same_name(one: &QueueField, other: &QueueField) -> bool {
    match (one, other) {
        (QueueField::Direct(one), QueueField::Direct(other)) => one.name == other.name,
        (one, other) => one == other,
    }
}

/// Returns a message's sequence and position; `None` unless transactional.
pub(crate) fn in_sequence(message: &UserMessage, peer: Peer, keys: &mut DestinationKeys) -> Option<InSequence> {
    let header = message.transaction()?;
    let destination = keys.of(message);
    let source = message.id().source;
    // The source can be forged, so the peer's address is used only if the peer is that source.
    let from = if peer.queue_manager == source {
        ReturnAddress { ip: peer.address.ip().to_canonical(), direct: is_direct(message) }
    } else {
        ReturnAddress::UNKNOWN
    };
    Some(InSequence { key: SequenceKey { source, destination }, place: SequencePosition::of(header), from })
}

/// Whether the message was sent to a direct name (`DirectFormatSession`).
pub(crate) const fn is_direct(message: &UserMessage) -> bool {
    matches!(message.user.destination, QueueField::Direct(_))
}

/// Pending order acknowledgments. Cheap to clone. They need not survive a crash: the sender resends in its next session
/// and is acknowledged again.
#[derive(Clone, Debug)]
pub(crate) struct OrderAcks(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    due: Mutex<HashMap<SequenceKey, PendingOrderAck>>,
    /// Signals that the map is no longer empty.
    changed: Notify,
    clock: Clock,
    counters: Arc<Counters>,
}

#[derive(Clone, Copy, Debug)]
struct PendingOrderAck {
    schedule: OrderAckSchedule,
    last: IncomingSequence,
    from: ReturnAddress,
    /// The foreign computer that the sequence is addressed to.
    computer: Option<Guid>,
}

impl OrderAcks {
    pub(crate) fn new(clock: Clock, counters: Arc<Counters>) -> Self {
        Self(Arc::new(Shared { due: Mutex::default(), changed: Notify::new(), clock, counters }))
    }

    /// Schedules an order acknowledgment for this sequence up to `last`.
    pub(crate) fn note(&self, sequence: &InSequence, computer: Option<Guid>, last: IncomingSequence) {
        let key = sequence.key;
        if last.number == 0 {
            return;
        }
        let now = self.0.clock.now();
        let mut due = self.0.due.lock();
        let is_first = due.is_empty();
        let from = sequence.from;
        let entry = due.entry(key).or_insert_with(|| PendingOrderAck {
            schedule: OrderAckSchedule::new(now),
            last,
            from,
            computer,
        });
        // Calls come from several threads and may be out of order, so never move backwards.
        if entry.last.id != last.id || entry.last.number < last.number {
            entry.last = last;
        }
        (entry.from, entry.computer) = (from, computer);
        entry.schedule.on_message(now);
        drop(due);
        // An existing deadline is never later than the new one, so only the first entry wakes the task.
        if is_first {
            self.0.changed.notify_one();
        }
    }

    /// Sends order acknowledgments when they are due, and all remaining ones when the bridge stops.
    pub(crate) async fn run(self, store: Store, acknowledger: Acknowledger, mut stop: Stop) {
        loop {
            let next = self.0.due.lock().values().filter_map(|due| due.schedule.due()).min();
            tokio::select! {
                () = self.0.changed.notified(), if next.is_none() => continue,
                () = self.0.clock.sleep_until(next.unwrap_or_default()), if next.is_some() => {}
                () = stop.requested() => {
                    self.send(None, &store, &acknowledger);
                    return;
                }
            }
            self.send(Some(self.0.clock.now()), &store, &acknowledger);
        }
    }

    fn send(&self, now: Option<Moment>, store: &Store, acknowledger: &Acknowledger) {
        let mut ready = Vec::new();
        self.0.due.lock().retain(|key, due| {
            let is_ready = now.is_none_or(|now| due.schedule.due().is_none_or(|at| at <= now));
            if is_ready {
                ready.push((*key, *due));
            }
            !is_ready
        });
        for (key, PendingOrderAck { last, from, computer, .. }) in ready {
            let Some(message) = acknowledger.order_ack(key.source, computer, last, from) else { continue };
            let shared = Arc::clone(&self.0);
            store.submit_with_reserve(message, move |outcome: Result<(), StoreError>| match outcome {
                Ok(()) => shared.counters.outward.order_ack(),
                Err(error) => tracing::warn!(
                    event = "order_ack_not_stored", source_machine = %key.source, reason = %error,
                    "cannot store an order acknowledgment; the sender will resend and be acknowledged then"
                ),
            });
        }
    }
}
