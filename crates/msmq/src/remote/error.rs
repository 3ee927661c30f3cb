use super::{MAX_ANSWER_SIZE, SecurityError, Status};

/// Why a bind or a call failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RpcError {
    /// The answer breaks the rules of RPC or of the method.
    #[error("malformed answer: {0}")]
    Malformed(&'static str),
    /// The answer ends inside the named field.
    #[error("malformed answer: it ends inside {0}")]
    Truncated(&'static str),
    /// The answer has, or announces, more than [`MAX_ANSWER_SIZE`] bytes.
    #[error("the answer is larger than {} MiB", MAX_ANSWER_SIZE >> 20)]
    TooLarge,
    /// The server sent only a part of the message.
    #[error("the message was cut: the server sent {sent} of {full} bytes")]
    Cut {
        /// The size of the sections that arrived.
        sent: u64,
        /// Their full size.
        full: u64,
    },
    /// An answer on a connection with a login has no signature.
    #[error("the answer is not signed")]
    Unsigned,
    /// The security provider failed.
    #[error(transparent)]
    Security(#[from] SecurityError),
    /// The server answered the last token, or the first call after it, with a fault that refuses the login.
    #[error("login refused ({0}): check the user name and password, and that the account may log on over the network")]
    LoginRefused(Status),
    /// The server denies an anonymous client access.
    #[error("the server demands a login ({})", Status::ACCESS_DENIED)]
    LoginRequired,
    /// The server did not take up the login that the bind began.
    #[error("the server does not accept this kind of login: {0}")]
    LoginNotOffered(String),
    /// The server sent a `bind_nak` with this reason (MS-RPCE 2.2.2.5).
    #[error("the server rejected the connection: {} (reason {})", nak_reason(*.0), .0)]
    BindRejected(u16),
    /// The server does not have the interface, or not with NDR 2.0.
    #[error("the service on this port does not offer the RPC interface")]
    InterfaceRejected,
    /// The server sent a fault, or the method returned an error.
    #[error("the server answered with an error ({0})")]
    Failed(Status),
    /// The server asked the client to close the connection.
    #[error("the server is shutting the connection down")]
    Shutdown,
    /// The request was not sent.
    #[error("{0}")]
    InvalidRequest(&'static str),
}

const fn nak_reason(reason: u16) -> &'static str {
    match reason {
        1 | 2 => "it is short of resources",
        4 => "it found a protocol error",
        _ => "it names no cause",
    }
}
