//! The LDAP directory, which must never confuse "absent" with "unavailable".
//!
//! Most tests use a scripted server. Those in `domain` query a real domain controller (Samba), and are skipped if this
//! machine cannot run one.

mod ber;
mod bridge;
mod cache;
mod commands;
mod configuration;
mod domain;
mod failover;
mod fake_domain;
mod login;
mod lookups;
mod malformed_responses;
mod mismatches;
mod outgoing;
mod queues;
mod rotation;
mod server;
