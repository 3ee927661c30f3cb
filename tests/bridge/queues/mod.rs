//! The bridge's internal queues: setting messages aside, and operator commands, none of which may lose a message. The
//! tests use an in-memory broker.

mod aside;
mod commands;
mod conserving;
mod expiry;
mod explaining;
mod journal;
mod moving;
mod refusal_exchange;
mod unreadable;

use test_support::wait::{TIMEOUT, eventually, pass, until};
