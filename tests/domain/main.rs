//! The bridge with a private Active Directory domain controller (Samba) on loopback, which needs root.
#![cfg(test)]
#![allow(clippy::disallowed_methods, reason = "these tests run in real time")]

mod accounts;
mod foreign;
mod forest;
mod forest_fixture;
#[path = "../harness/mod.rs"]
mod harness;
mod helpers;
mod lookups;
mod machine;
mod provision;
mod registering;
mod rpc;
mod senders;
mod sending;
mod templates;
mod waiting;
mod windows_checks;
