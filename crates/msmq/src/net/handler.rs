use std::pin::Pin;

use tokio::sync::mpsc;

use super::{Peer, ReceivedMessage};
use crate::session::{Receipt, Settled};
use crate::wire::{Guid, UndecodableMessage};

/// The receiving application's handler for incoming sessions.
pub trait SessionHandler: Send + Sync + 'static {
    /// Creates the message handler for a new session.
    fn begin(&self) -> Box<dyn MessageHandler>;

    /// Resolves when the application can accept more messages. No connection is read until then. Cancel safe.
    fn ready(&self) -> Pin<Box<dyn Future<Output = ()> + Send>>;

    /// Returns whether this program also answers as the queue manager `server`, which a peer has asked for (MS-MQQB
    /// 3.1.5.3.1).
    fn stands_in_for(&self, _server: Guid) -> bool {
        false
    }
}

/// The handler for the incoming messages of one session.
pub trait MessageHandler: Send {
    /// Handles the next message, in arrival order. Must return quickly; the verdict may be settled later, from any
    /// task.
    fn receive(&mut self, arrival: ReceivedMessage, verdict: SettlementHandle);

    /// Handles a correctly framed message that cannot be decoded. Return `true` to accept it and settle the verdict
    /// later; on `false` the session closes and the sender resends it. Must return quickly.
    fn receive_unreadable(&mut self, packet: UndecodableMessage, peer: Peer, verdict: SettlementHandle) -> bool {
        drop((packet, peer, verdict));
        false
    }

    /// Announces messages that have arrived together. The handler may put off work until [`Self::end_burst`], which
    /// follows without a wait. A caller may also pass messages without a burst.
    fn begin_burst(&mut self) {}

    /// Ends what [`Self::begin_burst`] has begun.
    fn end_burst(&mut self) {}

    /// Returns the handler's own numbers for whatever it needs to settle the messages so far, such as their queues. If
    /// the session fails before any is settled, they appear in [`TurnedAway`](super::TurnedAway).
    fn dependencies(&self) -> Vec<u32> {
        Vec::new()
    }
}

/// The handle that settles one received message, exactly once. Dropping it unsettled closes the session without an
/// acknowledgment, so that the sender resends the message.
#[derive(Debug)]
#[must_use = "a verdict that is dropped closes the session"]
pub struct SettlementHandle {
    told: Option<(Receipt, usize)>,
    to: mpsc::UnboundedSender<SettlementNotice>,
}

/// A handle that can close a message's session later. It does not keep the session alive.
#[derive(Clone, Debug)]
pub struct SessionCloser(mpsc::UnboundedSender<SettlementNotice>);

impl SessionCloser {
    /// Closes the session, so that the sender reconnects and resends from its oldest message.
    pub fn close(&self, why: String) {
        // An error means that the session has already ended.
        let _ = self.0.send(SettlementNotice::Hold(why));
    }

    /// Resolves when the session has ended. Cancel safe.
    pub async fn over(&self) {
        self.0.closed().await;
    }

    /// Returns whether the session has ended.
    pub fn is_over(&self) -> bool {
        self.0.is_closed()
    }
}

/// A settlement or close request sent to the connection's task.
#[derive(Debug)]
pub(super) enum SettlementNotice {
    Settled { receipt: Receipt, size: usize, how: Settled },
    Hold(String),
}

impl SettlementHandle {
    pub(super) const fn new(receipt: Receipt, size: usize, to: mpsc::UnboundedSender<SettlementNotice>) -> Self {
        Self { told: Some((receipt, size)), to }
    }

    /// Returns a handle that can close this message's session after the verdict is settled.
    pub fn session_end(&self) -> SessionCloser {
        SessionCloser(self.to.clone())
    }

    /// Settles the message as safe: on disk, confirmed by the next hop, or a duplicate of such a message.
    pub fn stored(mut self) {
        self.settle(Settled::Stored);
    }

    /// Settles the message as refused. The refusal must already be recorded.
    pub fn rejected(mut self) {
        self.settle(Settled::Rejected);
    }

    /// Declines the message for now: closes the session without acknowledging it, so that the sender keeps it.
    pub fn hold(mut self, why: String) {
        self.told = None;
        // An error means that the session has already ended.
        let _ = self.to.send(SettlementNotice::Hold(why));
    }

    fn settle(&mut self, how: Settled) {
        if let Some((receipt, size)) = self.told.take() {
            // If the session has ended, the sender resends the message and duplicate detection catches it.
            let _ = self.to.send(SettlementNotice::Settled { receipt, size, how });
        }
    }
}

impl Drop for SettlementHandle {
    fn drop(&mut self) {
        if self.told.take().is_some() {
            let _ =
                self.to.send(SettlementNotice::Hold("a received message was dropped without being settled".to_owned()));
        }
    }
}
