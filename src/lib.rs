//! mqbridge: an MSMQ queue manager for Linux that bridges to RabbitMQ.
//!
//! | Module | Responsibility |
//! | --- | --- |
//! | [`security`] | signatures, encryption and access lists |
//! | [`directory`] | users, machines and queues, from a file or Active Directory |
//! | [`identity`] | this queue manager's GUID, keys and certificate |
//! | [`store`] | the durable queues |
//! | [`bridge`] | admission, translation and forwarding in both directions |
//! | [`config`] | reading and validating the configuration |
//! | [`telemetry`] | log and counters |
//! | [`admin`] | control socket, metrics and status page |
//! | [`daemon`] | the process: startup, signals and reload |
//! | [`commands`] | the command line |

// The harness names this crate as the integration tests do.
#[cfg(test)]
extern crate self as mqbridge;

pub mod admin;
pub mod bridge;
pub mod commands;
pub mod config;
pub mod daemon;
pub mod directory;
mod features;
#[cfg(test)]
#[path = "../tests/harness/mod.rs"]
mod harness;
pub mod identity;
mod protected_packet;
pub mod security;
pub mod store;
pub mod telemetry;
mod version;

pub use commands::main;
