//! Tests of the connector against real RabbitMQ nodes.
//!
//! Tests that do not disrupt their broker share one. Those that crash, freeze or block it use another, one at a time.
#![cfg(test)]
#![allow(clippy::disallowed_methods, reason = "these tests run in real time")]

mod conformance;
mod events;
mod faults;
mod inlets;
mod isolation;
mod limits;
mod peer;
mod raw;
mod refusals;
mod streams;
mod tls;
mod under_load;
