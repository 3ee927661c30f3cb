//! Decodes a message body for `decode --body` and `queue peek --body`.

use msmq_bodies::{BodyDecodeError, BodyFormat, OutputFormat, ReadOptions, decode_body};
use serde::{Deserialize, Serialize};

use super::preview::{BodyPreview, preview};

/// The most bytes shown. Escaped as JSON, this still fits into a line of the control socket.
const SHOWN_BYTES: usize = 1 << 20;
const RAW_BYTES: usize = 1024;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct ReadableBody {
    /// The body format, as in the header `msmq-body-form`.
    pub(crate) form: Option<String>,
    /// The body as text, or as JSON if it is .NET binary or has no text form.
    pub(crate) shown: Option<String>,
    /// The number of bytes cut from the end of `shown`.
    pub(crate) omitted_bytes: Option<usize>,
    /// Why the body could not be decoded.
    pub(crate) unread: Option<String>,
    /// The raw start of a body that could not be decoded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) raw: Option<BodyPreview>,
}

impl ReadableBody {
    pub(crate) fn of(body: &[u8], body_type: u32) -> Self {
        let options = ReadOptions::default();
        let decode = |wanted| decode_body(body, body_type, wanted, &options);
        let read = match decode(OutputFormat::Text) {
            Err(BodyDecodeError::Unsupported(_)) => decode(OutputFormat::Json),
            Ok(text) if text.form == Some(BodyFormat::DotnetBinary) => decode(OutputFormat::Json),
            text => text,
        };
        let read = match read {
            Ok(read) => read,
            Err(why) => return Self::unread(&why.to_string()),
        };
        let text = String::from_utf8_lossy(&read.body);
        let (shown, omitted) = text.split_at(text.floor_char_boundary(SHOWN_BYTES));
        Self {
            form: read.form.map(|form| form.to_string()),
            shown: Some(shown.to_owned()),
            omitted_bytes: Some(omitted.len()).filter(|bytes| *bytes > 0),
            ..Self::default()
        }
    }

    /// Like `of`, but adds a raw preview if the body cannot be decoded.
    pub(crate) fn or_raw(body: &[u8], body_type: u32) -> Self {
        let readable = Self::of(body, body_type);
        Self { raw: readable.unread.is_some().then(|| preview(body, body_type, RAW_BYTES)), ..readable }
    }

    pub(super) fn unread(why: &str) -> Self {
        Self { unread: Some(why.to_owned()), ..Self::default() }
    }
}
