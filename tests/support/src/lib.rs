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

pub mod body_encoders;
#[cfg(feature = "bridge")]
pub mod bridge;
pub mod corpus;
pub mod event_docs;
pub mod event_log;
#[cfg(feature = "bridge")]
pub mod flaky_directory;
pub mod hex;
#[cfg(feature = "connector")]
pub mod inlet_load;
pub mod json_docs;
pub mod length_fields;
#[cfg(feature = "bridge")]
pub mod machine;
pub mod management;
#[cfg(feature = "bridge")]
pub mod memory_store;
pub mod oracles;
#[cfg(feature = "bridge")]
pub mod orders_route;
pub mod packets;
#[cfg(feature = "bridge")]
pub mod pki;
#[cfg(feature = "bridge")]
pub mod process;
#[cfg(feature = "bridge")]
pub mod projected_volume;
pub mod queued_packet;
#[cfg(feature = "bridge")]
pub mod receiver;
#[cfg(feature = "connector")]
pub mod relay;
pub mod remote_read;
pub mod seeds;
#[cfg(feature = "bridge")]
pub mod sender;
#[cfg(feature = "bridge")]
pub mod setup;
pub mod shell;
pub mod strategies;
pub mod thread_log;
#[cfg(feature = "bridge")]
pub mod transactional_sender;
#[cfg(feature = "bridge")]
pub mod upgrade_fixtures;
#[cfg(feature = "bridge")]
pub mod vectors;
#[cfg(feature = "connector")]
pub mod wait;

use std::path::Path;

/// Returns the root of the repository.
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap()
}
