//! Signatures, encryption and access control, tested with the published vectors, OpenSSL and generated messages.
#![cfg(test)]
#![allow(clippy::disallowed_methods, reason = "these tests run in real time")]

mod admission;
mod cache;
#[path = "../harness/mod.rs"]
mod harness;
mod openssl;
mod properties;
mod published;
mod refusals;
mod signature_layouts;
mod trust;
mod vectors;
