//! Tests of the log and of systemd notifications: events match `docs/events.md`, and a message can be traced by ID as
//! in `docs/following-a-message.md`. The tests use in-memory brokers and the real executable.
#![cfg(test)]
#![allow(clippy::disallowed_methods, reason = "these tests run in real time")]

mod capture;
mod event_coverage;
mod message_tracing;
mod process;
mod pulling;
mod rare_events;
mod snippets;
mod systemd;

use test_support::wait::{TIMEOUT, eventually, until};
