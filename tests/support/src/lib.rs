//! Code that the workspace's tests, benchmarks and fuzz targets share: fixtures, fake peers, generators and oracles.
//!
//! The crate `testkit` starts real servers, such as RabbitMQ and Samba. The feature `connector` enables the modules
//! that depend on it and on `connector-api`. Helpers that depend on `mqbridge` are in `tests/harness`.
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

pub mod bodies;
pub mod body_encoders;
pub mod corpus;
pub mod event_docs;
pub mod event_log;
pub mod hex;
#[cfg(feature = "connector")]
pub mod inlet_load;
pub mod json_docs;
pub mod length_fields;
#[cfg(feature = "connector")]
pub mod machine;
pub mod management;
pub mod oracles;
pub mod packets;
pub mod pages;
#[cfg(unix)]
pub mod projected_volume;
pub mod queued_packet;
#[cfg(feature = "connector")]
pub mod receiver;
#[cfg(feature = "connector")]
pub mod relay;
#[cfg(feature = "virtual-time")]
pub mod remote_client;
pub mod remote_read;
pub mod seeds;
pub mod shell;
pub mod strategies;
pub mod thread_log;
#[cfg(feature = "connector")]
pub mod transactional_sender;
pub mod upgrade_fixtures;
#[cfg(feature = "connector")]
pub mod wait;

use std::path::Path;

/// Returns the root of the repository.
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap()
}
