//! Sessions, frame by frame: what each state accepts, what each rule does, in virtual time.
//!
//! One side is the session under test, the other one is the script, or [what the fuzzers found](corpus).
#![cfg(test)]

mod bad_input;
mod corpus;
mod handshake;
mod receiving;
mod script;
mod sending;
mod timers;
mod waiting;
