//! Lookups in Active Directory, against a scripted LDAP server. The target `domain` has a real one.
#![cfg(test)]
#![allow(clippy::disallowed_methods, reason = "these tests run in real time")]

#[path = "../harness/mod.rs"]
mod harness;
mod ldap;
