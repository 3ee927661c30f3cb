//! Reads a queue on a Windows machine (MS-MQRR), without I/O. `net::RemoteQueue` adds the socket.
//!
//! * A [`Connection`] is the client side of DCE/RPC over TCP (MS-RPCE): bytes go in, bytes and answers come out.
//! * A [`Call`] encodes the parameters of one method and decodes its answer: the endpoint mapper's `ept_map`, and
//!   open, start receive, end receive and close, and those of cursors.
//! * A [`SecurityContext`] logs in and seals. [`Ntlm`] is one; another crate can add Kerberos.

mod call;
mod connection;
mod error;
mod mapper;
mod ndr;
mod ntlm;
mod open;
mod pdu;
mod queue;
mod security;
mod status;
mod summary;

pub use call::Call;
pub use connection::{Answer, Connection, MAX_ANSWER_SIZE};
pub use error::RpcError;
pub use mapper::Endpoint;
pub use ntlm::Ntlm;
#[cfg(feature = "remote")]
pub(crate) use open::OpenRequest;
pub use pdu::Interface;
pub use queue::{Access, Cursor, EndReceive, QueueHandle, RemoteMessage};
pub use security::{Fragment, SecurityContext, SecurityError};
pub use status::Status;
pub use summary::PduSummary;

pub use crate::wire::queue_form::QueuedPacket;
#[cfg(test)]
pub(crate) mod tests;
