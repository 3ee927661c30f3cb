//! The connector against a scripted broker.
#![cfg(test)]
#![allow(clippy::disallowed_methods, reason = "these tests run in real time")]

mod events;
mod lost_connection;
mod on_demand;
mod other_releases;
#[expect(dead_code, reason = "the tests with a real broker use the rest")]
#[path = "../rabbitmq/peer.rs"]
mod peer;
