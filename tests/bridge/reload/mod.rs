//! A configuration that changes while messages flow: what has not changed is not touched, and nothing is lost, doubled or
//! reordered; what is faulty changes nothing. In this process with a foreign system in memory, and the process as it is run.

mod commands;
mod events;
mod flowing;
mod gate;
mod ports;
mod setup;
mod standing;
