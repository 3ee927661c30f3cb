#![doc = include_str!("../README.md")]
//!
//! # Modules
//!
//! [`net`] has sockets and a clock. The others have no I/O, no clock and no cryptography: time comes in as a [`Moment`],
//! randomness as bytes, so that a program may drive the protocol over any transport, and a test in virtual time.
//!
//! * [`net`]: opens, accepts and keeps sessions.
//! * [`wire`]: bytes to packets and back.
//! * [`session`]: one TCP session between two queue managers: handshake, window, acknowledgments.
//! * [`sequence`]: transactional messages: exactly once, in order.
//! * [`timers`]: the timers of MS-MQQB 3.1.2 that concern a session.

mod moment;
pub mod net;
pub mod sequence;
pub mod session;
pub mod timers;
pub mod wire;

pub use moment::Moment;
pub use net::{Sender, SenderError};
