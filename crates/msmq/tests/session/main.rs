//! The session state machine, tested frame by frame in virtual time.
//!
//! The peer is either a script or [the fuzz corpus](corpus).
#![cfg(test)]

mod bad_input;
mod corpus;
mod handshake;
mod receiving;
mod script;
mod sending;
mod timers;
mod waiting;
