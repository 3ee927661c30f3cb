//! Writes bodies from text.

use msmq_bodies::{BodyEncodeError, Lists, WriteFormat, WriteOptions, encode_body};

pub(crate) fn lists(entries: &[&str]) -> Lists {
    let mut lists = Lists::default();
    for entry in entries {
        lists.add(entry).unwrap();
    }
    lists
}

pub(crate) fn written(text: &str, format: WriteFormat, entries: &[&str]) -> Result<Vec<u8>, BodyEncodeError> {
    let mut options = WriteOptions::new(format);
    options.lists = lists(entries);
    encode_body(text.as_bytes(), "text/plain", &options).map(|written| written.body)
}

#[track_caller]
pub(crate) fn assert_refused(result: Result<Vec<u8>, BodyEncodeError>, because: &str) {
    let why = result.map(|body| body.len()).expect_err(because).to_string();
    assert!(why.contains(because), "{why:?} lacks {because:?}");
}

pub(crate) const XML: WriteFormat = WriteFormat::Xml;

pub(crate) const LISTS: [&str; 8] = [
    "Lines/Line",
    "Order/Spare/Line",
    "Tags/string",
    "Counts/long",
    "Matrix/ArrayOfInt",
    "Boxes/ArrayOfLine",
    "Boxes/ArrayOfLine/Line",
    "Note[]",
];
