//! Converts the output of WCF's `netMsmqBinding` (MS-NMFMB): framed SOAP envelopes in binary XML or text.

mod binary_xml;
mod dictionary;
mod frame;
mod text;
pub(crate) mod writer;

use std::borrow::Cow;

use crate::cursor::Cursor;
use crate::decode_error::{BodyDecodeError, excessive, malformed};
use crate::{OutputFormat, limits, xml};
use dictionary::Dictionary;
use frame::{Encoding, Frame};

pub(crate) use frame::is_frame;

/// Returns the envelope as XML, or its body as JSON. Several envelopes of a session are wrapped in one element or
/// array.
pub(crate) fn read(
    body: &[u8],
    wanted: OutputFormat,
    _options: &crate::ReadOptions,
) -> Result<(Vec<u8>, Option<String>), BodyDecodeError> {
    let limit = limits::result_size(body.len());
    let mut frame = Frame::read(body)?;
    let mut dictionary = Dictionary::default();
    let [open, separator, close] = match wanted {
        OutputFormat::Text => ["<Session>", "", "</Session>"],
        OutputFormat::Json => ["[", ",", "]"],
    };
    let (mut result, mut count, mut room) = (Vec::new(), 0, limit);
    while let Some(envelope) = frame.next_envelope()? {
        let envelope = decode(envelope, frame.encoding, &mut dictionary, room)?;
        room = room.saturating_sub(envelope.len());
        let document = xml::Document::read(&envelope)?;
        if count > 0 {
            result.extend_from_slice(separator.as_bytes());
        }
        match wanted {
            OutputFormat::Text => result.extend_from_slice(document.without_prolog().as_bytes()),
            OutputFormat::Json if count == 0 => result = xml::soap_body(&document, limit)?,
            OutputFormat::Json => result.append(&mut xml::soap_body(&document, limit)?),
        }
        if result.len() > limit {
            return excessive(format!("its envelopes would be larger than {limit} bytes"));
        }
        count += 1;
    }
    match count {
        0 => malformed("its WCF frame has no envelope"),
        1 => Ok((result, None)),
        _ => {
            result.splice(..0, open.bytes());
            result.extend(close.bytes());
            Ok((result, None))
        }
    }
}

fn decode<'a>(
    envelope: &'a [u8],
    encoding: Encoding,
    dictionary: &mut Dictionary<'a>,
    limit: usize,
) -> Result<Cow<'a, str>, BodyDecodeError> {
    let mut cursor = Cursor { body: envelope, at: 0 };
    match encoding {
        Encoding::Text => return xml::decode(envelope),
        Encoding::Binary => {}
        Encoding::BinarySession => dictionary.read_table(&mut cursor)?,
    }
    binary_xml::decode(cursor, dictionary, limit).map(Cow::Owned)
}
