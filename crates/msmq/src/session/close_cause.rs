use std::time::Duration;

use crate::wire::{Guid, Malformed};

/// The reason why a session was closed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CloseCause {
    /// The peer sent a malformed packet.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// The peer sent a valid packet in the wrong state.
    #[error("unexpected {packet} packet while {state}")]
    Unexpected {
        /// The packet type.
        packet: &'static str,
        /// The session's state at the time.
        state: &'static str,
    },
    /// This side refused the session, because it was meant for another queue manager.
    #[error("refused: the session was meant for queue manager {wanted}, this is {own}")]
    WrongServer {
        /// The queue manager that the peer asked for.
        wanted: Guid,
        /// The local queue manager.
        own: Guid,
    },
    /// The peer refused the session.
    #[error("the peer refused the session")]
    Refused,
    /// The handshake was answered by an unexpected queue manager.
    #[error("the answer came from queue manager {got}, not from {wanted}")]
    WrongAnswer {
        /// The expected queue manager.
        wanted: Guid,
        /// The queue manager that answered.
        got: Guid,
    },
    /// The handshake answer names another client.
    #[error("the answer is for queue manager {got}, this is {own}")]
    WrongClient {
        /// The local queue manager.
        own: Guid,
        /// The client named in the answer.
        got: Guid,
    },
    /// The handshake took too long (Session Initialization Timer).
    #[error("the handshake took longer than {0:?}")]
    Initialization(Duration),
    /// Sent messages stayed unacknowledged while the peer was silent (Session Ack Wait Timer).
    #[error("{unacknowledged} messages stayed unacknowledged and the peer was silent for {waited:?}")]
    AckTimeout {
        /// The number of unacknowledged messages.
        unacknowledged: usize,
        /// The timeout that expired.
        waited: Duration,
    },
    /// No message was sent or received (Session Cleanup Timer).
    #[error("no message for {0:?}")]
    Idle(Duration),
    /// The two sides' message counts differ (MS-MQQB 3.1.5.5.5).
    #[error("the peer reports {theirs} {what} sent (modulo 65536), but {ours} were received")]
    Counts {
        /// `messages` or `recoverable messages`.
        what: &'static str,
        /// The peer's count of sent messages, modulo 2^16.
        theirs: u16,
        /// The local count of received messages, modulo 2^16.
        ours: u16,
    },
    /// The peer acknowledged a message that was never sent.
    #[error("the peer acknowledged {what} {number}, which was never sent")]
    FalseAck {
        /// `message` or `recoverable message`.
        what: &'static str,
        /// The acknowledged number, modulo 2^16.
        number: u16,
    },
    /// The peer ignored the window and sent more unacknowledged messages than 16-bit sequence numbers can distinguish
    ///
    #[error("the peer ignored the window: {0} received messages are not settled yet")]
    Overrun(usize),
    /// A local reason, such as a full store.
    #[error("{0}")]
    Local(String),
}

impl CloseCause {
    /// All values of [`CloseCause::word`].
    pub const WORDS: [&str; 13] = [
        "malformed",
        "unexpected",
        "wrong-server",
        "refused",
        "wrong-answer",
        "wrong-client",
        "handshake-timeout",
        "ack-timeout",
        "idle",
        "counts",
        "false-ack",
        "overrun",
        "local",
    ];

    /// Returns the stable metric label value.
    pub const fn word(&self) -> &'static str {
        match self {
            Self::Malformed(_) => "malformed",
            Self::Unexpected { .. } => "unexpected",
            Self::WrongServer { .. } => "wrong-server",
            Self::Refused => "refused",
            Self::WrongAnswer { .. } => "wrong-answer",
            Self::WrongClient { .. } => "wrong-client",
            Self::Initialization(_) => "handshake-timeout",
            Self::AckTimeout { .. } => "ack-timeout",
            Self::Idle(_) => "idle",
            Self::Counts { .. } => "counts",
            Self::FalseAck { .. } => "false-ack",
            Self::Overrun(_) => "overrun",
            Self::Local(_) => "local",
        }
    }

    /// Returns whether the two sides may number messages differently. An acknowledgment could then make the peer delete
    /// a message that never arrived.
    pub(super) const fn is_count_mismatch(&self) -> bool {
        matches!(self, Self::Counts { .. } | Self::FalseAck { .. })
    }
}
