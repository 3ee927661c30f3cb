//! Active Directory as the directory: what is absent, what is not known, and that the two are never mixed up.
//!
//! Most tests have a server of their own that says what they want; those in `domain` ask a real domain controller (Samba),
//! and are skipped if this machine cannot run one.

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
