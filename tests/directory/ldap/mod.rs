//! The LDAP directory, which must never confuse "absent" with "unavailable".
//!
//! Most tests use a scripted server. Those in `domain` query a real domain controller (Samba), and are skipped if this
//! machine cannot run one.

mod answers;
mod ber;
mod bridge;
mod cache;
mod commands;
mod configuration;
mod domain;
mod failover;
mod harm;
mod login;
mod otherwise;
mod outward;
mod queues;
mod rotation;
mod server;
mod world;
