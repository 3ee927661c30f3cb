//! What a test tells the server, and what the server records.

use super::Ack;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallKind {
    /// `ept_map`, on the mapper's port.
    Map,
    Open,
    /// `R_StartReceive` with the action to receive.
    Start,
    /// `R_StartReceive` with the action to peek.
    Peek,
    End,
    Close,
}

/// What goes wrong with one call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Closes the connection. The call is not executed.
    CutBefore,
    /// Executes the call, then closes the connection without an answer.
    CutAfter,
    /// Never answers, and keeps the connection and its handle until the client closes it. The call is not executed.
    Silence,
    /// Like `Silence`, after executing the call.
    SilenceAfter,
    /// Answers with a fault PDU that has this code. The call is not executed.
    Code(u32),
    /// Answers with this status, or with a fault to an open, which has no status. The call is not executed.
    Status(u32),
    /// Executes the call, and sends the first half of the answer's data, correctly sealed.
    Malformed,
    /// Executes the call, and extends the answer to 7 MiB.
    Oversized,
    /// Returns the first half of the packet as a section that is shorter than its full size. This fault waits for a start
    /// or peek that finds a message.
    TruncatedSection,
    /// Executes the call, and changes one bit of the last fragment's signature. No effect without a login.
    BadSignature,
    /// Executes the call, and answers in clear without a signature. No effect without a login.
    Unsigned,
}

/// How the client learns that its login failed. The last PDU of a login has no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoginRefusal {
    /// Answers the first call with a fault that has this code, then closes the connection.
    Fault(u32),
    /// Closes the connection at the first call.
    Close,
    /// Never answers the first call.
    Silence,
}

/// What an account may do with a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rights {
    None,
    Peek,
    PeekAndReceive,
}

/// A call that has reached the server, whether or not it was executed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// Counts the connections to both ports, from 1.
    pub connection: u64,
    /// The account in lower case, or [`ANONYMOUS`](super::ANONYMOUS).
    pub account: String,
    pub request: Request,
}

/// The arguments of a call. `name` is the direct name as it was sent, such as `OS:win01\private$\orders`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    Map,
    Open { name: String, access: u32, share_mode: u32, client: [u8; 16] },
    Start { request_id: u32, timeout_ms: u32 },
    Peek { timeout_ms: u32 },
    End { request_id: u32, ack: Ack },
    Close,
}

impl Request {
    pub const fn kind(&self) -> CallKind {
        match self {
            Self::Map => CallKind::Map,
            Self::Open { .. } => CallKind::Open,
            Self::Start { .. } => CallKind::Start,
            Self::Peek { .. } => CallKind::Peek,
            Self::End { .. } => CallKind::End,
            Self::Close => CallKind::Close,
        }
    }
}
