//! Reads text in a code page.

use msmq_bodies::{BodyDecodeError, CodePage, OutputFormat, ReadOptions, decode_body};

pub(crate) fn code_page(name: &str) -> CodePage {
    name.parse().unwrap()
}

pub(crate) fn read_in(
    page: &str,
    body: &[u8],
    body_type: u32,
    wanted: OutputFormat,
) -> Result<String, BodyDecodeError> {
    let options = ReadOptions { code_page: Some(code_page(page)), ..ReadOptions::default() };
    decode_body(body, body_type, wanted, &options).map(|read| String::from_utf8(read.body.into_owned()).unwrap())
}
