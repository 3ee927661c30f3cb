//! Helpers of both test targets.
#![allow(dead_code, reason = "each target uses a part")]

pub(crate) mod binary;
pub(crate) mod fixtures;
pub(crate) mod text;
pub(crate) mod wcf;
pub(crate) mod wcf_calls;
pub(crate) mod writing;
pub(crate) mod xml;

use msmq_bodies::OutputFormat;
use test_support::bodies::read;

pub(crate) fn converted(body: &[u8], body_type: u32, wanted: OutputFormat) -> String {
    String::from_utf8(read(body, body_type, wanted).unwrap().body.into_owned()).unwrap()
}

#[track_caller]
pub(crate) fn assert_unread(body: &[u8], body_type: u32, because: &str) {
    let why = read(body, body_type, OutputFormat::Json).map(|read| read.body.len()).expect_err(because).to_string();
    assert!(why.contains(because), "{why:?} lacks {because:?}");
}
