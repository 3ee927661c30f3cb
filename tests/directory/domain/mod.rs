//! The bridge in a domain: a private Active Directory domain controller (Samba) on loopback.
//!
//! Where this machine can run none, the tests say on standard error that they were left out.

mod foreign;
mod machine;
mod provision;
mod registering;
mod sending;
mod world;
