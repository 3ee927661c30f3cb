//! The internal queues: where messages are set aside, what an operator does with them, and that none is lost by it. The
//! foreign system is in memory; everything else is the bridge as it runs.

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
