//! The LDAP directory, which must never confuse "absent" with "unavailable".

mod ber;
mod bridge;
mod cache;
mod commands;
mod configuration;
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
