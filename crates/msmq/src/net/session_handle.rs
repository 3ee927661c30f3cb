use std::fmt;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use tokio::sync::mpsc;

use super::Peer;
use crate::wire::Guid;

/// A handle for sending on an open session, incoming or outgoing. Cheap to clone; all clones share the session's
/// window.
#[derive(Clone)]
pub struct SessionHandle {
    to: mpsc::Sender<SendRequest>,
    peer: Peer,
    /// The queue manager that this side represents in the session.
    local: Guid,
    end: CloseReasonCell,
}

/// A message queued for sending on a session.
#[derive(Debug)]
pub struct SendRequest {
    /// The caller's identifier for the message.
    pub token: u64,
    /// The encoded packet, without a session header.
    pub packet: Bytes,
    /// Whether the message is recoverable or transactional.
    pub recoverable: bool,
    /// Whether the message is an `OrderAck` or `FinalAck`. The session first acknowledges everything settled so far.
    pub alone: bool,
    /// Receives the token once the peer has acknowledged the message.
    pub acknowledged: mpsc::UnboundedSender<u64>,
}

/// The shared cell for a session's close reason; empty while the session is open.
#[derive(Clone, Debug, Default)]
pub(super) struct CloseReasonCell(Arc<OnceLock<CloseReason>>);

#[derive(Debug)]
struct CloseReason {
    reason: String,
    idle: bool,
}

impl CloseReasonCell {
    /// Records the close reason. `idle` means that this side closed the session for inactivity.
    pub(super) fn set(&self, reason: String, idle: bool) {
        // Only the first reason is kept.
        let _ = self.0.set(CloseReason { reason, idle });
    }
}

/// The number of messages that can queue for a session's window.
pub(super) const WAITING: usize = 16;

impl SessionHandle {
    /// Creates a send handle and the receiver for the connection's task.
    pub(super) fn new(peer: Peer, end: CloseReasonCell) -> (Self, mpsc::Receiver<SendRequest>) {
        let (to, from) = mpsc::channel(WAITING);
        (Self { to, peer, local: Guid::NULL, end }, from)
    }

    /// Returns a copy with the queue manager identities from the handshake.
    pub(super) fn between(&self, local: Guid, peer: Peer) -> Self {
        Self { peer, local, ..self.clone() }
    }

    pub(super) const fn local(&self) -> Guid {
        self.local
    }

    /// Returns the remote machine.
    pub const fn peer(&self) -> Peer {
        self.peer
    }

    /// Returns the remote IP address.
    pub const fn ip(&self) -> IpAddr {
        self.peer.address.ip().to_canonical()
    }

    /// Returns whether the session is still open, as far as this side knows.
    pub fn is_open(&self) -> bool {
        !self.to.is_closed()
    }

    /// Resolves when the session has ended. Messages that are unacknowledged by then must be resent. Cancel safe.
    pub async fn closed(&self) {
        self.to.closed().await;
    }

    /// Returns the reason why the session ended.
    pub fn reason(&self) -> String {
        self.end.0.get().map_or_else(|| "the session has ended".to_owned(), |ending| ending.reason.clone())
    }

    /// Returns whether this side closed the session for inactivity.
    pub fn was_idle(&self) -> bool {
        self.end.0.get().is_some_and(|ending| ending.idle)
    }

    /// Queues a message in order, waiting for capacity. Returns the message if the session has ended. Cancel safe: a
    /// cancelled call queues nothing.
    pub async fn send(&self, send_request: SendRequest) -> Result<(), SendRequest> {
        self.to.send(send_request).await.map_err(|refused| refused.0)
    }
}

impl fmt::Debug for SessionHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SessionHandle").field("peer", &self.peer).field("open", &self.is_open()).finish_non_exhaustive()
    }
}
