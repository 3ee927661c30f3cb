//! The operator's interface: the command line, the configuration, the directory of users and machines, the keys and the
//! log.
#![cfg(test)]
#![allow(clippy::disallowed_methods, reason = "these tests run in real time")]

mod captures;
mod command_line;
mod config;
mod directory;
mod encrypted_routes;
mod encrypting;
mod first_start;
mod first_use;
#[path = "../harness/mod.rs"]
mod harness;
mod identity;
mod import;
mod journal;
mod key_files;
mod key_rotation;
mod keys;
mod limits;
mod logs;
mod new;
mod overviews;
mod pipelines;
mod pulled_packets;
mod pulling;
mod receiving;
mod reference;
mod remedies;
mod report;
mod restore;
mod route_names;
mod senders;
mod vectors;
