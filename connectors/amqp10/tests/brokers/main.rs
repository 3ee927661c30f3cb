//! The connector against RabbitMQ and Qpid Proton. `cargo xtask test` leaves modules out by their names.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "a failed expectation is a failed test")]
#![allow(clippy::disallowed_methods, reason = "it runs beside real peers, in real time")]

mod client;
#[path = "../../../api/tests/shared/load.rs"]
mod load;
mod malformed;
mod on_proton;
mod on_rabbitmq4;
mod rig;
mod scripted;
