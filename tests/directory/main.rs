//! Active Directory: lookups over LDAP, the bridge as a member of a Samba domain, and logins at its RPC server.
#![cfg(test)]
#![allow(clippy::disallowed_methods, reason = "these tests run in real time")]

mod domain;
mod ldap;
mod rpc;
