//! Converts the output of WCF's `netMsmqBinding` (MS-NMFMB): framed SOAP envelopes in binary XML or text.

mod binary_xml;
mod dictionary;
mod frame;
mod text;
pub(crate) mod writer;

use std::borrow::Cow;

use crate::cursor::Cursor;
use crate::decode_error::{BodyDecodeError, excessive, malformed};
use crate::{JsonShape, OutputFormat, ReadOptions, limits, xml};
use dictionary::Dictionary;
use frame::{Encoding, Frame};

pub(crate) use frame::is_frame;

/// The maximum length of a SOAP action. It becomes a header, and all headers must fit into one AMQP frame.
const ACTION_LENGTH: usize = 1024;

/// Returns the envelope as XML or its body as JSON, and the SOAP action. The envelopes of a session are wrapped in one
/// element or array, and its action is that of the first call.
pub(crate) fn read(
    body: &[u8],
    wanted: OutputFormat,
    options: &ReadOptions,
) -> Result<(Vec<u8>, Option<String>), BodyDecodeError> {
    let limit = limits::expanded_size(body.len());
    let mut frame = Frame::read(body)?;
    let mut dictionary = Dictionary::default();
    let [open, separator, close] = match wanted {
        OutputFormat::Text => ["<Session>", "", "</Session>"],
        OutputFormat::Json => ["[", ",", "]"],
    };
    let (mut result, mut action, mut count) = (Vec::new(), None, 0);
    let (mut room, mut copies) = (limit, xml::CopyBudget::new(limit));
    while let Some(envelope) = frame.next_envelope()? {
        let envelope = decode(envelope, frame.encoding, &mut dictionary, room)?;
        room = room.saturating_sub(envelope.len());
        let document = xml::Document::read(&envelope)?;
        if count == 0 {
            action = xml::soap::action(&document).filter(|action| is_usable(action));
        } else {
            result.extend_from_slice(separator.as_bytes());
        }
        let mut json = || xml::soap::body(&document, limit, &mut copies, options);
        match wanted {
            OutputFormat::Text => result.extend_from_slice(document.without_prolog().as_bytes()),
            OutputFormat::Json if count == 0 => result = json()?,
            OutputFormat::Json => result.append(&mut json()?),
        }
        if result.len() > limit {
            return excessive(format!("its envelopes would be larger than {limit} bytes"));
        }
        count += 1;
    }
    if count == 0 {
        return malformed("its WCF frame has no envelope");
    }
    if count > 1 || (frame.is_session() && options.shape == JsonShape::Stable) {
        result.splice(..0, open.bytes());
        result.extend(close.bytes());
    }
    Ok((result, action))
}

/// An action that is too long is omitted, because its beginning could be another operation's action.
fn is_usable(action: &str) -> bool {
    (1..=ACTION_LENGTH).contains(&action.len()) && !action.contains(char::is_control)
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
