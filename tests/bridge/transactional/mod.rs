//! Receiving transactional messages: exactly once, in order, and with the outcome acknowledged to the sender. The tests
//! use an in-memory broker and fake machines on loopback addresses.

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
