//! The connector against a scripted broker.
#![cfg(test)]
#![allow(clippy::disallowed_methods, reason = "these tests run in real time")]

mod delayed_exchange;
mod events;
mod isolation;
mod lost_connection;
mod on_demand;
mod other_releases;
#[expect(dead_code, reason = "the tests with a real broker use the rest")]
#[path = "../rabbitmq/peer.rs"]
mod peer;
mod time_limits;
