//! Code that the workspace's tests, benchmarks and fuzz targets share: fixtures, fake peers, generators and oracles.
//!
//! The crate `testkit` starts real servers, such as RabbitMQ and Samba. The features `connector` and `bridge` enable the
//! modules that depend on `connector-api` and on `mqbridge`.
#![allow(
    missing_docs,
    clippy::disallowed_methods,
    clippy::expect_used,
    clippy::missing_panics_doc,
    clippy::new_without_default,
    clippy::panic,
    clippy::print_stderr,
    clippy::return_self_not_must_use,
    clippy::should_implement_trait,
    clippy::unwrap_used,
    reason = "test helpers: they fail by panicking, run in real time, and are not a published API"
)]

#[cfg(feature = "bridge")]
pub mod blocking_machine;
pub mod body_encoders;
#[cfg(feature = "bridge")]
pub mod bridge;
#[cfg(feature = "bridge")]
pub mod broker;
#[cfg(feature = "bridge")]
pub mod capture;
pub mod corpus;
#[cfg(feature = "bridge")]
pub mod domain_objects;
#[cfg(feature = "bridge")]
pub mod duplicates;
pub mod event_docs;
pub mod event_log;
#[cfg(feature = "bridge")]
pub mod flaky_directory;
pub mod hex;
#[cfg(feature = "connector")]
pub mod inlet_load;
#[cfg(feature = "bridge")]
pub mod journal;
pub mod json_docs;
#[cfg(feature = "bridge")]
pub mod key_rotation;
pub mod length_fields;
#[cfg(feature = "bridge")]
pub mod log_examples;
#[cfg(feature = "bridge")]
pub mod machine;
pub mod management;
#[cfg(feature = "bridge")]
pub mod memory_store;
#[cfg(feature = "bridge")]
pub mod metrics;
pub mod oracles;
#[cfg(feature = "bridge")]
pub mod orders_route;
pub mod packets;
pub mod pages;
#[cfg(feature = "bridge")]
pub mod pki;
#[cfg(feature = "bridge")]
pub mod process;
#[cfg(feature = "bridge")]
pub mod projected_volume;
#[cfg(feature = "bridge")]
pub mod pulled_orders;
pub mod queued_packet;
#[cfg(feature = "bridge")]
pub mod receiver;
#[cfg(feature = "connector")]
pub mod relay;
#[cfg(feature = "virtual-time")]
pub mod remote_client;
pub mod remote_read;
#[cfg(feature = "bridge")]
pub mod round_trip;
pub mod seeds;
#[cfg(feature = "bridge")]
pub mod sender;
#[cfg(feature = "bridge")]
pub mod setup;
pub mod shell;
pub mod strategies;
#[cfg(feature = "bridge")]
pub mod streaming_command;
#[cfg(feature = "bridge")]
pub mod terminal;
pub mod thread_log;
#[cfg(feature = "bridge")]
pub mod traffic;
#[cfg(feature = "bridge")]
pub mod transactional_receiver;
#[cfg(feature = "bridge")]
pub mod transactional_sender;
#[cfg(feature = "bridge")]
pub mod upgrade_fixtures;
#[cfg(feature = "bridge")]
pub mod vectors;
#[cfg(feature = "bridge")]
pub mod virtual_host;
#[cfg(feature = "connector")]
pub mod wait;

use std::path::Path;

/// Returns the root of the repository.
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap()
}
