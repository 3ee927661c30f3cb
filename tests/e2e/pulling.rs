//! The program pulls from a queue on a simulated Windows machine, and publishes to RabbitMQ. `cargo xtask test` skips the
//! module of a missing tool by its name.

mod applications;
mod commands;
mod crashes;
mod delivery;
pub(crate) mod fixture;
mod status;
