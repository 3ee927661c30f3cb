//! Passes acknowledgments to the routes with a shared ledger: those of a sequence that they take over, and the final ones
//! for messages of other bridges. Several routes can send to one queue, so each one that is interested gets them.

use std::collections::BTreeMap;
use std::sync::Arc;

use msmq::net::{Peer, SettlementHandle};
use msmq::wire::{Guid, MessageClass, TxSequenceId};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::settlement::warn_if_negative;
use crate::bridge::services::peers::reachability::Machines;
use crate::bridge::tracking::queues::outgoing::inbox::Acknowledgment;

/// An acknowledgment, and a share of its settlement if it is a final one for another bridge.
pub(crate) type TakenAck = (Acknowledgment, Option<SharedVerdict>);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Interest {
    /// The final acknowledgments for messages that are not from this GUID.
    FinalAcksExcept(Guid),
    /// The order acknowledgments of another bridge's sequence.
    ForeignSequence(TxSequenceId),
    /// The order and negative final acknowledgments of a sequence that an outgoing queue may use too.
    OwnSequence(TxSequenceId),
}

/// Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Takeovers(Arc<Mutex<BTreeMap<u64, Subscriber>>>);

#[derive(Debug)]
struct Subscriber {
    machines: Machines,
    interest: Interest,
    acknowledgments: mpsc::Sender<TakenAck>,
}

/// Ends a subscription when it is dropped.
pub(crate) struct Subscription(Takeovers, u64);

impl Drop for Subscription {
    fn drop(&mut self) {
        self.0.0.lock().remove(&self.1);
    }
}

/// The acknowledgment is settled once every route has settled its share. If one drops it, Windows sends it again.
pub(crate) struct SharedVerdict(Option<Arc<Mutex<Option<SettlementHandle>>>>);

impl SharedVerdict {
    pub(crate) fn settle(mut self) {
        let last = self.0.take().and_then(Arc::into_inner).and_then(Mutex::into_inner);
        last.into_iter().for_each(SettlementHandle::rejected);
    }
}

impl Drop for SharedVerdict {
    fn drop(&mut self) {
        drop(self.0.take().and_then(|verdict| verdict.lock().take()));
    }
}

impl Takeovers {
    pub(crate) fn subscribe(&self, machines: Machines, interest: Interest, to: mpsc::Sender<TakenAck>) -> Subscription {
        let mut subscribers = self.0.lock();
        let number = subscribers.last_key_value().map_or(0, |(last, _)| last + 1);
        subscribers.insert(number, Subscriber { machines, interest, acknowledgments: to });
        Subscription(self.clone(), number)
    }

    /// Returns the handle, unless the acknowledgment is for another bridge and a route has taken it.
    pub(super) fn offer(&self, ack: Acknowledgment, peer: Peer, verdict: SettlementHandle) -> Option<SettlementHandle> {
        let (subscribers, mut is_foreign, mut relays) = (self.0.lock(), false, Vec::new());
        for subscriber in subscribers.values().filter(|it| it.machines.contains(peer.queue_manager)) {
            // A route that lags this far repeats its last message, and so gets another order acknowledgment.
            let pass_on = || drop(subscriber.acknowledgments.try_send((ack, None)));
            match (subscriber.interest, ack) {
                (Interest::FinalAcksExcept(own), Acknowledgment::Final { body, .. }) if body.message.source != own => {
                    relays.push(&subscriber.acknowledgments);
                }
                (Interest::ForeignSequence(sequence), Acknowledgment::Order { id, .. }) if id == sequence => {
                    is_foreign = true;
                    pass_on();
                }
                (_, Acknowledgment::Final { class: MessageClass::ACK_RECEIVE, .. }) => {}
                (Interest::OwnSequence(sequence), _) if ack.sequence() == sequence => pass_on(),
                _ => {}
            }
        }
        match ack {
            Acknowledgment::Order { .. } if is_foreign => verdict.rejected(),
            Acknowledgment::Final { body, class } if !relays.is_empty() => {
                warn_if_negative(body, class, peer);
                let shares = std::iter::repeat_n(Arc::new(Mutex::new(Some(verdict))), relays.len());
                for (route, share) in relays.into_iter().zip(shares) {
                    drop(route.try_send((ack, Some(SharedVerdict(Some(share))))));
                }
            }
            Acknowledgment::Order { .. } | Acknowledgment::Final { .. } => return Some(verdict),
        }
        None
    }
}
