//! Tests of the log and of systemd notifications: events match `docs/events.md`, and a message can be traced by ID as
//! in `docs/following-a-message.md`. The tests use in-memory brokers and the real executable.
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
