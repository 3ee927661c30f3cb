//! What a test tells the server, and what the server records.

use super::{Ack, Status};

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
    CreateCursor,
    CloseCursor,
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

/// How the server answers where the specification leaves a choice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dialect {
    /// The answer to a start or peek that finds no message.
    pub empty: Refusal,
    /// The code for a queue that another reader has open.
    pub busy: u32,
    /// The code for a missing right.
    pub denied: u32,
    /// The answer to a start on a handle that has a lock; `None` permits it.
    pub second_lock: Option<Refusal>,
    /// Whether the name of a journal or dead-letter queue must repeat its suffix. If not, it must not.
    pub suffix_in_name: bool,
    /// Whether a client that claims to be in a workgroup is denied access (MS-MQRR note 19).
    pub denies_workgroup: bool,
}

impl Default for Dialect {
    fn default() -> Self {
        Self {
            empty: Refusal::Status(Status::IO_TIMEOUT.0),
            busy: Status::SHARING_VIOLATION.0,
            denied: Status::ACCESS_DENIED.0,
            second_lock: None,
            suffix_in_name: false,
            denies_workgroup: false,
        }
    }
}

/// The form of an error code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    Status(u32),
    Fault(u32),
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

/// The arguments of a call. `name` is the direct name as it was sent, such as `OS:win01\private$\orders`, and
/// `suffix` is `m_SuffixAndFlags`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    Map,
    Open { name: String, suffix: u8, access: u32, share_mode: u32, client: [u8; 16], is_workgroup: bool },
    Start { request_id: u32, timeout_ms: u32 },
    Peek { timeout_ms: u32 },
    PeekAtCursor { cursor: u32, is_next: bool },
    CreateCursor,
    CloseCursor { cursor: u32 },
    End { request_id: u32, ack: Ack },
    Close,
}

impl Request {
    pub const fn kind(&self) -> CallKind {
        match self {
            Self::Map => CallKind::Map,
            Self::Open { .. } => CallKind::Open,
            Self::Start { .. } => CallKind::Start,
            Self::Peek { .. } | Self::PeekAtCursor { .. } => CallKind::Peek,
            Self::CreateCursor => CallKind::CreateCursor,
            Self::CloseCursor { .. } => CallKind::CloseCursor,
            Self::End { .. } => CallKind::End,
            Self::Close => CallKind::Close,
        }
    }
}
