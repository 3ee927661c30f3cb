//! Pulls messages from a queue on Windows into a route's queue (MS-MQRR).
//!
//! * `machine`: decides which call to make next, without I/O or clock.
//! * `task`: makes the calls. `offer` hands each message to the store.
//! * `login`: opens a queue. `accounts` keeps wrong credentials from locking an account.
//! * `probe`: peeks into a queue for commands.
//!
//! Admission is left to the forwarder: no sender has a copy of a pulled message, so even a refused one must be stored.

pub(crate) mod accounts;
pub(crate) mod login;
pub(crate) mod machine;
mod offer;
pub(crate) mod probe;
mod standby;
pub(crate) mod task;
