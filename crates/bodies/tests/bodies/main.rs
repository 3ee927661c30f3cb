//! Conversion of every body format, and resource limits for malicious bodies.
#![cfg(test)]

mod activex;
mod binary;
mod corpus;
mod limits;
mod manual;
mod memory;
mod mono;
mod text;
mod wcf;
mod writing;
mod xml;

use msmq_bodies::{OutputFormat, read};

fn converted(body: &[u8], body_type: u32, wanted: OutputFormat) -> String {
    String::from_utf8(read(body, body_type, wanted).unwrap().body.into_owned()).unwrap()
}

#[track_caller]
fn assert_unread(body: &[u8], body_type: u32, because: &str) {
    let why = read(body, body_type, OutputFormat::Json).map(|read| read.body.len()).expect_err(because).to_string();
    assert!(why.contains(because), "{why:?} lacks {because:?}");
}
