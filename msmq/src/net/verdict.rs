use std::pin::Pin;

use tokio::sync::mpsc;

use super::{Arrival, Peer};
use crate::session::{Receipt, Settled};
use crate::wire::{Guid, Unreadable};

/// What happens to the messages that come in. Implemented by the program that receives.
pub trait Reception: Send + Sync + 'static {
    /// A session has begun: its messages are received by what this gives.
    fn begin(&self) -> Box<dyn Intake>;

    /// Resolves when there is room for more: nothing is read from any connection before. Cancel safe.
    fn ready(&self) -> Pin<Box<dyn Future<Output = ()> + Send>>;

    /// Whether this program also answers as the queue manager `server`, which a caller asks for (MS-MQQB 3.1.5.3.1).
    fn stands_in_for(&self, _server: Guid) -> bool {
        false
    }
}

/// What happens to the messages of one session.
pub trait Intake: Send {
    /// A message came, after all those that came before. Must be quick: the verdict may be given later, from anywhere.
    fn receive(&mut self, arrival: Arrival, verdict: Verdict);

    /// A message came that is framed well and can't be read. Says whether it is taken, which its verdict then tells; if not, the
    /// session ends, and its sender sends it again. Must be as quick.
    fn receive_unreadable(&mut self, packet: Unreadable, peer: Peer, verdict: Verdict) -> bool {
        drop((packet, peer, verdict));
        false
    }
}

/// A message's fate, to be told exactly once. Dropped untold, it closes the session without an acknowledgment, so that
/// the sender sends the message again.
#[derive(Debug)]
#[must_use = "a verdict that is dropped closes the session"]
pub struct Verdict {
    told: Option<(Receipt, usize)>,
    to: mpsc::UnboundedSender<Told>,
}

/// Closes a session later, for what one of its messages was told. Cheap to keep: it does not keep the session.
#[derive(Clone, Debug)]
pub struct SessionEnd(mpsc::UnboundedSender<Told>);

impl SessionEnd {
    /// Closes it, so that the sender begins another one with the oldest message that it has.
    pub fn close(&self, why: String) {
        // A link that is gone has nothing left to close.
        let _ = self.0.send(Told::Hold(why));
    }

    /// Resolves when it is over. Cancel safe.
    pub async fn over(&self) {
        self.0.closed().await;
    }

    /// Whether it is over already.
    pub fn is_over(&self) -> bool {
        self.0.is_closed()
    }
}

/// A verdict on its way to the link.
#[derive(Debug)]
pub(super) enum Told {
    Settled { receipt: Receipt, size: usize, how: Settled },
    Hold(String),
}

impl Verdict {
    pub(super) const fn new(receipt: Receipt, size: usize, to: mpsc::UnboundedSender<Told>) -> Self {
        Self { told: Some((receipt, size)), to }
    }

    /// What can close the session of this message once the verdict is given.
    pub fn session_end(&self) -> SessionEnd {
        SessionEnd(self.to.clone())
    }

    /// It is safe, on disk or with its next holder, or known as a duplicate of one that is.
    pub fn stored(mut self) {
        self.settle(Settled::Stored);
    }

    /// It is refused, and that is on record.
    pub fn rejected(mut self) {
        self.settle(Settled::Rejected);
    }

    /// It can't be taken now: the session is closed and nothing is acknowledged, so that the sender keeps it.
    pub fn hold(mut self, why: String) {
        self.told = None;
        // A link that is gone has nothing left to close.
        let _ = self.to.send(Told::Hold(why));
    }

    fn settle(&mut self, how: Settled) {
        if let Some((receipt, size)) = self.told.take() {
            // A link that is gone can't acknowledge any more; the sender sends again, and the history knows it.
            let _ = self.to.send(Told::Settled { receipt, size, how });
        }
    }
}

impl Drop for Verdict {
    fn drop(&mut self) {
        if self.told.take().is_some() {
            let _ = self.to.send(Told::Hold("a message could not be judged".to_owned()));
        }
    }
}
