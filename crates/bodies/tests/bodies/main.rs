//! Conversion of every body format, and resource limits for malicious bodies.
#![cfg(test)]

mod activex;
mod binary;
#[path = "../common/mod.rs"]
mod common;
mod corpus;
mod limits;
mod manual;
mod memory;
mod mono;
mod schema;
mod schema_calls;
mod text;
mod wcf;
mod writing;
mod xml;
