//! Passes order and final acknowledgments to the routes that resend messages in a sequence from the shared ledger.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::mpsc;

use crate::bridge::queues::outgoing::inbox::Acknowledgment;
use crate::mqqb::wire::{Guid, MessageClass, TxSequenceId};
use crate::net::SettlementHandle;

/// The acknowledgments that can wait for a route: a negative one for each open delivery, and some more.
const CAPACITY: usize = 1 << 17;

/// The destination machine and the sequence.
type Key = (Guid, TxSequenceId);

/// An acknowledgment, and the handle that settles it unless an outgoing queue has that.
pub(crate) type TakenAck = (Acknowledgment, Option<SettlementHandle>);

/// Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Takeovers(Arc<Mutex<BTreeMap<Key, Subscriber>>>);

#[derive(Debug)]
struct Subscriber {
    acknowledgments: mpsc::Sender<TakenAck>,
    /// Whether the sequence is this bridge's own, so that an outgoing queue may use it too.
    is_own: bool,
}

impl Takeovers {
    /// Subscribes to the order and negative final acknowledgments that `machine` sends for a sequence, until the receiver
    /// is dropped.
    pub(crate) fn subscribe(&self, machine: Guid, sequence: TxSequenceId, is_own: bool) -> mpsc::Receiver<TakenAck> {
        let ((acknowledgments, receiver), mut subscribers) = (mpsc::channel(CAPACITY), self.locked());
        subscribers.retain(|_, subscriber| !subscriber.acknowledgments.is_closed());
        subscribers.insert((machine, sequence), Subscriber { acknowledgments, is_own });
        receiver
    }

    /// Returns the handle, unless the acknowledgment belongs to a takeover alone.
    pub(super) fn offer(
        &self,
        acknowledgment: Acknowledgment,
        machine: Guid,
        verdict: SettlementHandle,
    ) -> Option<SettlementHandle> {
        let subscribers = self.locked();
        let is_positive = matches!(acknowledgment, Acknowledgment::Final { class: MessageClass::ACK_RECEIVE, .. });
        let subscriber = subscribers.get(&(machine, acknowledgment.sequence())).filter(|_| !is_positive);
        let Some((is_own, Ok(permit))) = subscriber.map(|it| (it.is_own, it.acknowledgments.try_reserve())) else {
            return Some(verdict);
        };
        let (taken, left) = if is_own { (None, Some(verdict)) } else { (Some(verdict), None) };
        permit.send((acknowledgment, taken));
        left
    }

    fn locked(&self) -> MutexGuard<'_, BTreeMap<Key, Subscriber>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
