//! A session without a connection, for messages that do not arrive over TCP.

use std::sync::Arc;

use tokio::sync::mpsc;

use super::handler::SettlementNotice;
use super::{MessageHandler, Peer, ReceivedMessage, SessionHandler, SettlementHandle};
use crate::session::{Receipt, Settled};
use crate::wire::{Frame, Malformed, UserMessage};

/// Hands messages to a [`SessionHandler`] in order, and reports how each one is settled. Dropping it ends the session.
pub struct LocalSession {
    reception: Arc<dyn SessionHandler>,
    intake: Box<dyn MessageHandler>,
    peer: Peer,
    submitted: u64,
    verdicts: mpsc::UnboundedSender<SettlementNotice>,
    settlements: mpsc::UnboundedReceiver<SettlementNotice>,
    /// Why the reception has closed the session.
    closed: Option<String>,
}

/// Why a [`LocalSession`] does not take or settle a message.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LocalSessionError {
    /// The packet is not a valid user message. The session stays open.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// The reception has closed the session. Submit all unsettled messages again on a new one.
    #[error("the session was closed: {0}")]
    Closed(String),
}

impl LocalSession {
    /// Begins a session whose messages count as sent by `peer`.
    pub fn new(reception: Arc<dyn SessionHandler>, peer: Peer) -> Self {
        let (verdicts, settlements) = mpsc::unbounded_channel();
        Self { intake: reception.begin(), reception, peer, submitted: 0, verdicts, settlements, closed: None }
    }

    /// Submits a message once the reception has capacity, and returns its number, counted from 1.
    ///
    /// There is no window: the caller must limit the number of unsettled messages.
    pub async fn submit(&mut self, frame: Frame) -> Result<u64, LocalSessionError> {
        self.check_open()?;
        let message = Box::new(UserMessage::decode(&frame)?);
        self.reception.ready().await;
        self.submitted += 1;
        let verdict = SettlementHandle::new(Receipt::local(self.submitted), frame.bytes().len(), self.verdicts.clone());
        self.intake.receive(ReceivedMessage { message, frame, peer: self.peer }, verdict);
        Ok(self.submitted)
    }

    /// Waits for the next message to be settled, and returns its number. Messages may settle out of order. Cancel safe.
    pub async fn settled(&mut self) -> Result<(u64, Settled), LocalSessionError> {
        loop {
            self.check_open()?;
            match self.settlements.recv().await {
                Some(SettlementNotice::Settled { receipt, how, .. }) => return Ok((receipt.number(), how)),
                Some(SettlementNotice::Hold(reason)) => self.closed = Some(reason),
                None => self.closed = Some("no message can be settled any more".to_owned()),
            }
            self.settlements.close();
        }
    }

    fn check_open(&self) -> Result<(), LocalSessionError> {
        self.closed.clone().map_or(Ok(()), |reason| Err(LocalSessionError::Closed(reason)))
    }
}
