//! Durability of the store under disk failures, power loss and process crashes.
#![cfg(test)]
#![allow(clippy::disallowed_methods, reason = "these tests run in real time")]

mod crash;
mod dropping;
mod failures;
mod late;
mod life;
mod lives;
mod model;
mod notes;
mod promises;
mod pulse;
mod rot;
mod sequences;
mod transfers;
mod upgrade;
