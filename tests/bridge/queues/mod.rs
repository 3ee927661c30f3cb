//! The bridge's internal queues: setting messages aside, and operator commands, none of which may lose a message. The
//! tests use an in-memory broker.

mod balance;
mod commands;
mod conservation;
mod control_characters;
mod expiry;
mod explain;
mod failed;
mod journal;
mod judged_once;
mod moving;
mod quotas;
mod refusal_exchange;
mod refused;
mod route_model;
mod set_aside;
mod unbound_keys;
mod unreadable;

use test_support::wait::{TIMEOUT, eventually, pass, until};
