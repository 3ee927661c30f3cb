//! Configuration reloads: unchanged routes are not interrupted, no message is lost, duplicated or reordered, and an
//! invalid configuration changes nothing. Some tests run the bridge in process with an in-memory broker, others run the
//! executable.

mod commands;
mod events;
mod fixture;
mod gate;
mod ports;
mod state;
mod under_load;
