//! Reads XML as JSON.

use msmq_bodies::{JsonShape, OutputFormat, ReadOptions, decode_body};
use serde_json::Value;

pub(crate) const SHAPES: [JsonShape; 2] = [JsonShape::Literal, JsonShape::Stable];

pub(crate) fn options(shape: JsonShape, lists: &[&str]) -> ReadOptions {
    let mut options = ReadOptions { shape, ..ReadOptions::default() };
    for entry in lists {
        options.lists.add(entry).unwrap();
    }
    options
}

#[track_caller]
pub(crate) fn json_text(body: impl AsRef<[u8]>, shape: JsonShape, lists: &[&str]) -> String {
    let read = decode_body(body.as_ref(), 0, OutputFormat::Json, &options(shape, lists)).unwrap();
    String::from_utf8(read.body.into_owned()).unwrap()
}

#[track_caller]
pub(crate) fn json_value(body: impl AsRef<[u8]>, shape: JsonShape, lists: &[&str]) -> Value {
    serde_json::from_str(&json_text(body, shape, lists)).unwrap()
}

#[track_caller]
pub(crate) fn stable(body: impl AsRef<[u8]>) -> Value {
    json_value(body, JsonShape::Stable, &[])
}
