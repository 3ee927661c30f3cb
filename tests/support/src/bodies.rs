//! Converts message bodies with the default settings.

use msmq_bodies::{
    BodyDecodeError, BodyEncodeError, DecodedBody, EncodedBody, OutputFormat, ReadOptions, WriteFormat, WriteOptions,
    decode_body, encode_body,
};

/// Decodes a body of this body type.
pub fn read(body: &[u8], body_type: u32, wanted: OutputFormat) -> Result<DecodedBody<'_>, BodyDecodeError> {
    decode_body(body, body_type, wanted, &ReadOptions::default())
}

/// Encodes a body that declares no charset.
pub fn write(body: &[u8], format: WriteFormat) -> Result<EncodedBody, BodyEncodeError> {
    write_declared(body, "text/plain", format)
}

/// Encodes a body of this content type.
pub fn write_declared(body: &[u8], content_type: &str, format: WriteFormat) -> Result<EncodedBody, BodyEncodeError> {
    encode_body(body, content_type, &WriteOptions::new(format))
}
