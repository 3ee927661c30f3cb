//! The helpers for tests and benchmarks that depend on `mqbridge`.
//!
//! Each target includes them as its module `harness`. As a crate, they would be a dependency of the unit tests, and
//! Cargo would compile `mqbridge` once for them and then again for the tests.
#![allow(
    dead_code,
    unused_imports,
    unreachable_pub,
    clippy::disallowed_methods,
    clippy::expect_used,
    clippy::panic,
    clippy::print_stderr,
    clippy::unwrap_used,
    reason = "test helpers: each target uses only some, they fail by panicking, and they run in real time"
)]

pub mod blocking_machine;
pub mod bridge;
pub mod broker;
pub mod capture;
pub mod command;
pub mod domain_objects;
pub mod duplicates;
pub mod flaky_directory;
pub mod journal;
pub mod key_rotation;
pub mod log_examples;
pub mod lookups;
pub mod memory_store;
pub mod metrics;
pub mod moves;
pub mod oracles;
pub mod orders_route;
pub mod pki;
pub mod process;
pub mod pulled_orders;
pub mod queue_admin;
pub mod round_trip;
pub mod sender;
pub mod setup;
pub mod sites;
pub mod streaming_command;
pub mod terminal;
pub mod traffic;
pub mod transactional_receiver;
pub mod vectors;
pub mod virtual_host;
