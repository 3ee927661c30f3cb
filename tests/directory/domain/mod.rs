//! The bridge in a domain: a private Active Directory domain controller (Samba) on loopback.
//!
//! The tests are skipped if this machine cannot run one.

mod foreign;
mod helpers;
mod machine;
mod provision;
mod registering;
mod sending;
mod templates;
