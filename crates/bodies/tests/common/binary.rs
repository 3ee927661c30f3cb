//! Reads bodies of `BinaryMessageFormatter`.

use msmq_bodies::{BodyDecodeError, JsonShape, OutputFormat, ReadOptions, decode_body};

pub(crate) fn json(body: &[u8], shape: JsonShape) -> Result<String, BodyDecodeError> {
    let options = ReadOptions { shape, ..ReadOptions::default() };
    let read = decode_body(body, 768, OutputFormat::Json, &options)?;
    Ok(String::from_utf8(read.body.into_owned()).unwrap())
}
