//! The bridge and its manual with the programs around it, such as Prometheus and journald. Some need root.
#![cfg(test)]
#![allow(clippy::disallowed_methods, reason = "these tests run in real time")]

mod alerting;
#[path = "../harness/mod.rs"]
mod harness;
mod journald;
mod jq;
mod key_memory;
mod key_reload;
mod manual_pages;
mod nat;
mod other_user;
mod powershell;
mod prometheus;
mod seccomp;
