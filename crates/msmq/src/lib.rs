#![doc = include_str!("../README.md")]
//!
//! # Modules
//!
//! Only [`net`] has sockets and a clock. The other modules have no I/O or clock: time is passed in as a
//! [`Moment`] and randomness as bytes, so that a program can drive the protocol over any transport, and a test can run
//! in virtual time.
//!
//! * [`net`]: opens, accepts and manages sessions over TCP.
//! * [`wire`]: encodes and decodes packets.
//! * [`session`]: one TCP session between two queue managers: handshake, window, acknowledgments.
//! * [`sequence`]: exactly-once, in-order delivery of transactional messages.
//! * [`acks`]: builds acknowledgment messages.
//! * [`timers`]: the session timers of MS-MQQB 3.1.2.
//! * `remote`, with the feature of that name: RPC, NTLM and the calls that read a queue on Windows. It is the only
//!   module with cryptography.

pub mod acks;
mod moment;
pub mod net;
#[cfg(feature = "remote")]
pub mod remote;
pub mod sequence;
pub mod session;
pub mod timers;
pub mod wire;

pub use moment::Moment;
pub use net::receiver::{Delivery, Receiver};
pub use net::{Sender, SenderError};
