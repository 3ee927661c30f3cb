//! Receiving transactional messages: exactly once, in order, and with the outcome acknowledged to the sender. The tests
//! use an in-memory broker and fake machines on loopback addresses.

mod ack_modes;
mod ack_requests;
mod classes;
mod clock;
mod counter_wraparound;
mod gaps;
mod names;
mod recovery;
mod refused;
mod sender_addresses;
mod sequencing;
mod under_load;

use test_support::wait::{TIMEOUT, eventually, until};
