//! Changes the encoding of a published text to the one that its MSMQ body type implies.

use std::borrow::Cow;

use crate::activex::{ANSI_STRING, STRING, WIDE_STRING};
use crate::{BodyEncodeError, Charset, CodePage};

/// Encodes a body in `charset` as its body type requires: in UTF-16 for types 8 and 31, and in `code_page` for type 30.
/// Without a code page, only ASCII can become type 30. An XML declaration is changed to match. The result is borrowed
/// exactly if the body needs no change, as with all other body types.
///
/// ```
/// use msmq_bodies::{Charset, transcode};
///
/// assert_eq!(&*transcode("Käse".as_bytes(), Charset::UTF_8, 30, Some("1252".parse()?))?, b"K\xe4se");
/// assert!(transcode("Käse".as_bytes(), Charset::UTF_8, 30, None).is_err());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub fn transcode(
    body: &[u8],
    charset: Charset,
    body_type: u32,
    code_page: Option<CodePage>,
) -> Result<Cow<'_, [u8]>, BodyEncodeError> {
    let target = match body_type {
        ANSI_STRING if let Some(code_page) = code_page => code_page.charset(),
        // Any other charset may be the reader's own.
        ANSI_STRING if charset.is_wide() || charset == Charset::UTF_8 && !body.is_ascii() => Charset::ASCII,
        // A string from MSMQ has this charset, and must return as it came: it may be signed, or not be valid.
        STRING | WIDE_STRING if charset != Charset::UTF_16LE => Charset::UTF_16LE,
        _ => return Ok(body.into()),
    };
    let encoded = target.encode(&charset.decode(body)?)?;
    Ok(if encoded == body { body.into() } else { encoded.into() })
}
