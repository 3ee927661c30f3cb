//! Durability of the store under disk failures, power loss and process crashes.
#![cfg(test)]
#![allow(clippy::disallowed_methods, reason = "these tests run in real time")]

mod crash;
mod deferred_writes;
mod dropping;
mod epochs;
mod failures;
mod guarantees;
#[path = "../harness/mod.rs"]
mod harness;
mod lifecycle;
mod model;
mod notes;
mod rot;
mod sequences;
mod transfers;
mod upgrade;
mod writer_liveness;
