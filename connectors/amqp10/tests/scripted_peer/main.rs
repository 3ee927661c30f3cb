//! The connector against a scripted peer, and with malformed input.
#![cfg(test)]
#![allow(clippy::disallowed_methods, reason = "these tests run in real time")]

#[path = "../brokers/client.rs"]
mod client;
mod faulty_broker;
mod isolation;
mod malformed;
mod scripted;
