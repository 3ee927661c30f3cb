//! The Windows side of remote reading (MS-MQRR), for tests and benchmarks.
//!
//! [`Queues`] is a queue manager without I/O or clock. [`RemoteReadServer`] serves it on loopback, with an endpoint
//! mapper, NTLM and packet privacy. It shares no code with the client in `msmq::remote`, so that each checks the other.

mod calls;
mod connection;
mod delay;
mod listener;
mod mapper;
mod ndr;
mod ntlm;
mod pdu;
mod queues;
mod script;
mod server;
mod session;
mod state;
#[cfg(test)]
mod tests;

pub use delay::loopback_round_trip;
pub use queues::{Access, Ack, Handle, Message, Queues, Share, Status};
pub use script::{Call, CallKind, Dialect, Fault, LoginRefusal, Refusal, Request, Rights};
pub use server::RemoteReadServer;

/// The account of a reader that has not logged in.
pub const ANONYMOUS: &str = "anonymous logon";

/// How the client broke the protocol.
type Violation = String;

fn require(holds: bool, violation: &str) -> Result<(), Violation> {
    if holds { Ok(()) } else { Err(violation.to_owned()) }
}
