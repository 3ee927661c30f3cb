//! What is genuine, what it contains, and what must not be believed: against the vectors, against OpenSSL, and for all
//! messages there can be.
#![cfg(test)]
#![allow(clippy::disallowed_methods, reason = "these tests run in real time")]

mod admission;
mod cache;
mod forms;
mod openssl;
mod properties;
mod published;
mod refusals;
mod trust;
mod vectors;
