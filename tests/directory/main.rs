//! Active Directory: lookups over LDAP, and the bridge as a member of a Samba domain.
#![cfg(test)]
#![allow(clippy::disallowed_methods, reason = "these tests run in real time")]

mod domain;
mod ldap;
