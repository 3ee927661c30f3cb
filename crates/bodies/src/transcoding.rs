//! Changes the encoding of a published text to the one that its MSMQ body type implies.

use std::borrow::Cow;

use encoding_rs::UTF_16LE;

use crate::activex::{self, ANSI_STRING, STRING, WIDE_STRING};
use crate::xml::encoding::declared_as;
use crate::{BodyEncodeError, Charset, CodePage};

/// Encodes a body in `charset` as its body type requires: in `code_page` for type 30, and in UTF-16 for types 8 and 31.
/// An XML declaration is changed to match. The result is borrowed exactly if the body needs no change, as with all
/// other body types.
///
/// ```
/// use msmq_bodies::{Charset, CodePage, transcode};
///
/// assert_eq!(&*transcode("Käse".as_bytes(), Charset::UTF_8, 30, CodePage::default())?, b"K\xe4se");
/// # Ok::<(), msmq_bodies::BodyEncodeError>(())
/// ```
pub fn transcode(
    body: &[u8],
    charset: Charset,
    body_type: u32,
    code_page: CodePage,
) -> Result<Cow<'_, [u8]>, BodyEncodeError> {
    // A string from MSMQ has this charset, and must return as it came: it may be signed, or not be valid.
    let is_native = charset == Charset::new(UTF_16LE);
    let encoded = match body_type {
        ANSI_STRING => code_page.encode(&declared_as(&charset.decode(body)?, code_page.xml_name()))?,
        STRING | WIDE_STRING if !is_native => activex::write_text(&declared_as(&charset.decode(body)?, "utf-16")),
        _ => return Ok(body.into()),
    };
    Ok(if encoded == body { body.into() } else { encoded.into() })
}
