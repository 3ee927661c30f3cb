//! Tests of the log and of systemd notifications: events match `docs/events.md`, and a message can be traced by ID as
//! in `docs/log.md`. The tests use in-memory brokers and the real executable.
#![cfg(test)]
#![allow(clippy::disallowed_methods, reason = "these tests run in real time")]

mod absent_senders;
mod bridge_events;
mod disk_events;
mod event_coverage;
#[path = "../harness/mod.rs"]
mod harness;
mod layout;
mod losses;
mod lost_state;
mod message_tracing;
mod process;
mod process_events;
mod pulling;
mod rare_events;
mod repairs;
mod route_levels;
mod senders;
mod snippets;
mod start;
mod systemd;
mod thread_log;
mod turned_away;
mod volume;

use test_support::wait::{TIMEOUT, eventually, until};
