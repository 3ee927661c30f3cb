//! Transactional messages from other machines: each once, in order, and its sender told what became of it. The foreign
//! system is in memory, the machines are on loopback addresses of their own; everything between is the bridge as it runs.

mod acknowledged;
mod asked;
mod busy;
mod classes;
mod clock;
mod names;
mod refused;
mod settings;
mod surviving;
mod whereabouts;
mod wrapping;

use test_support::wait::{TIMEOUT, eventually, until};
