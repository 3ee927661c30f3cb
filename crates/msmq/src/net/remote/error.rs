use std::fmt;
use std::time::Duration;

use crate::remote::{RpcError, SecurityError, Status};

/// Why a queue on another machine could not be read. The text names the host, the port, the step and the cause.
#[derive(Clone, Debug)]
pub struct RemoteError {
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) step: Step,
    pub(super) cause: Cause,
}

/// The classes of [`RemoteError`] that call for different reactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum RemoteErrorKind {
    /// The name did not resolve, nothing accepted the connection, the server was silent, or the connection was lost.
    Unreachable,
    /// The endpoint mapper does not know the interface, or the service on the port does not have it.
    NotRunning,
    /// The credentials were judged and refused. Another attempt may lock the account.
    LoginRefused,
    /// The connection ended or stayed silent after the login's last token. It may have counted as a failed login.
    LoginUnanswered,
    /// The credentials were not judged: the security provider failed, the server does not offer it or offers too little
    /// security, or the server demands a login from an anonymous client.
    LoginUnavailable,
    /// The account lacks a right.
    AccessDenied,
    /// The queue does not exist, or was deleted.
    QueueNotFound,
    /// Another reader has the queue open, and one of the two wants it alone.
    SharingViolation,
    /// An answer was malformed, unsigned, badly signed, too large or cut.
    Protocol,
    /// Any other fault or status.
    Other,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Resolve,
    Map,
    Connect,
    Bind,
    Open,
    StartReceive,
    Peek,
    CreateCursor,
    CloseCursor,
    EndReceive,
    Close,
    Call,
}

impl Step {
    /// Returns whether the answer to the step's call ends with a status.
    pub(super) const fn returns_status(self) -> bool {
        !matches!(self, Self::Open | Self::Call)
    }
}

#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum Cause {
    #[error(transparent)]
    Transport(#[from] Transport),
    #[error("{0} after the login was sent; the server may have refused it")]
    LoginUnanswered(Transport),
    #[error(transparent)]
    Rpc(#[from] RpcError),
}

#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum Transport {
    #[error("{0}")]
    Connect(String),
    #[error("the connection was lost ({0})")]
    Lost(String),
    #[error("the server closed the connection")]
    Closed,
    #[error("no answer for {0:?}")]
    Silent(Duration),
    #[error("the answer was not complete in {0:?}")]
    Slow(Duration),
    #[error("the connection was closed when an earlier call failed or was cancelled")]
    Unusable,
}

impl RemoteError {
    /// Returns the code that the server answered with, if it did.
    pub const fn status(&self) -> Option<Status> {
        match &self.cause {
            Cause::Rpc(RpcError::Failed(status) | RpcError::LoginRefused(status)) => Some(*status),
            _ => None,
        }
    }

    /// Returns the class of the error.
    pub fn kind(&self) -> RemoteErrorKind {
        use RemoteErrorKind as Kind;
        let error = match &self.cause {
            Cause::Transport(_) => return Kind::Unreachable,
            Cause::LoginUnanswered(_) => return Kind::LoginUnanswered,
            Cause::Rpc(error) => error,
        };
        match error {
            RpcError::Shutdown => Kind::Unreachable,
            RpcError::Failed(Status::NOT_REGISTERED) => Kind::NotRunning,
            RpcError::InterfaceRejected if self.step != Step::Map => Kind::NotRunning,
            RpcError::LoginRefused(_) | RpcError::Security(SecurityError::Refused(_)) => Kind::LoginRefused,
            RpcError::LoginRequired
            | RpcError::LoginNotOffered(_)
            | RpcError::Security(SecurityError::Unavailable(_)) => Kind::LoginUnavailable,
            RpcError::Failed(Status::ACCESS_DENIED) => Kind::AccessDenied,
            RpcError::Failed(status) if status.means_missing_right() => Kind::AccessDenied,
            RpcError::Failed(status) if status.means_missing_queue() => Kind::QueueNotFound,
            RpcError::Failed(status) if status.means_queue_in_use() => Kind::SharingViolation,
            RpcError::Malformed(_)
            | RpcError::Truncated(_)
            | RpcError::TooLarge
            | RpcError::Cut { .. }
            | RpcError::Unsigned
            | RpcError::Security(SecurityError::Signature(_)) => Kind::Protocol,
            RpcError::Failed(_)
            | RpcError::BindRejected(_)
            | RpcError::InterfaceRejected
            | RpcError::InvalidRequest(_) => Kind::Other,
        }
    }
}

impl fmt::Display for RemoteError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port, step, cause } = self;
        write!(f, "{host} port {port}, {step}: ")?;
        match cause {
            Cause::Rpc(RpcError::Failed(status @ Status::NOT_REGISTERED)) => {
                write!(f, "Message Queuing is not running on {host} ({status})")
            }
            Cause::Rpc(RpcError::Failed(status)) if status.means_missing_right() => {
                write!(f, "access denied ({status}); the account needs Receive Message and Peek Message on the queue")
            }
            Cause::Rpc(RpcError::Failed(status)) if status.means_missing_queue() => {
                write!(f, "the queue does not exist ({status})")
            }
            Cause::Rpc(RpcError::Failed(status)) if status.means_queue_in_use() => {
                write!(f, "another program reads this queue ({status})")
            }
            cause => cause.fmt(f),
        }
    }
}

impl std::error::Error for RemoteError {}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Resolve => "resolving the host name",
            Self::Map => "asking the endpoint mapper",
            Self::Connect => "connecting",
            Self::Bind => "logging in",
            Self::Open => "opening the queue",
            Self::StartReceive => "starting a receive",
            Self::Peek => "peeking",
            Self::CreateCursor => "creating a cursor",
            Self::CloseCursor => "closing the cursor",
            Self::EndReceive => "ending a receive",
            Self::Close => "closing the queue",
            Self::Call => "making a call",
        })
    }
}
