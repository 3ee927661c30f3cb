//! What an operator sees of a running bridge: each event as docs/events.md has it, one message followed by its identifier as
//! docs/following-a-message.md has it, and what systemd is told. Foreign systems are in memory; the process is the real one.
#![cfg(test)]
#![allow(clippy::disallowed_methods, reason = "these tests run in real time")]

mod capture;
mod following;
mod happening;
mod notified;
mod process;
mod snippets;
mod trouble;

use test_support::wait::{TIMEOUT, eventually, until};
