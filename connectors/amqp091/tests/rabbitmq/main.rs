//! The connector against real RabbitMQ nodes.
//!
//! Tests that leave their broker as they found it share one. Those that crash, freeze or block theirs take turns on
//! another.
#![cfg(test)]
#![allow(clippy::disallowed_methods, reason = "these tests run in real time")]

mod conformance;
mod events;
mod faults;
mod inlets;
mod limits;
mod peer;
mod raw;
mod refusals;
mod scripted;
mod tls;
mod under_load;
