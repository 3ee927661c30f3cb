//! mqbridge: an MSMQ queue manager for Linux that bridges to RabbitMQ.
//!
//! This crate is the program, and has no API besides [`main`]. ARCHITECTURE.md describes its modules. To speak MSMQ from
//! a program of your own, use the crate [`msmq`].

// The harness names this crate as the integration tests do.
#[cfg(test)]
extern crate self as mqbridge;

mod admin;
mod bridge;
mod commands;
mod config;
mod daemon;
mod directory;
mod features;
#[cfg(test)]
#[path = "../tests/harness/mod.rs"]
mod harness;
mod identity;
#[doc(hidden)]
pub mod internals;
mod protected_packet;
mod security;
mod store;
mod telemetry;
mod text;
mod version;

pub use commands::main;
