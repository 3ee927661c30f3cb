//! Converts the output of WCF's `netMsmqBinding` (MS-NMFMB): framed SOAP envelopes in binary XML or text.

mod binary_xml;
mod dictionary;
mod frame;
mod text;
pub(crate) mod writer;

use std::borrow::Cow;

use dictionary::Dictionary;
pub(crate) use frame::is_frame;
use frame::{Encoding, Frame};

use crate::cursor::Cursor;
use crate::decode_error::{BodyDecodeError, excessive, malformed};
use crate::{JsonShape, OutputFormat, ReadOptions, limits, xml};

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
    let mut envelopes = Envelopes::read(body, Floats::Guessed)?;
    let [open, separator, close] = match wanted {
        OutputFormat::Text => ["<Session>", "", "</Session>"],
        OutputFormat::Json => ["[", ",", "]"],
    };
    let (mut result, mut action, mut count) = (Vec::new(), None, 0);
    let mut copies = xml::CopyBudget::new(limit);
    while let Some(envelope) = envelopes.next()? {
        let document = xml::Document::read(&envelope)?;
        if count == 0 {
            action = self::action(&document);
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
    if count > 1 || (envelopes.is_session() && options.shape == JsonShape::Stable) {
        result.splice(..0, open.bytes());
        result.extend(close.bytes());
    }
    Ok((result, action))
}

/// Returns the SOAP action. One that is too long is omitted, because its beginning could be another operation's action.
pub(crate) fn action(envelope: &xml::Document) -> Option<String> {
    let is_usable = |action: &String| (1..=ACTION_LENGTH).contains(&action.len()) && !action.contains(char::is_control);
    xml::soap::action(envelope).filter(is_usable)
}

/// How to spell the record that .NET writes for a `float`, and also for a `double` that fits into one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Floats {
    /// As the type that it more likely has.
    Guessed,
    /// As a `double`, for a caller that knows the type.
    Wide,
}

/// Decodes the envelopes of a frame to XML, one at a time.
pub(crate) struct Envelopes<'a> {
    frame: Frame<'a>,
    dictionary: Dictionary<'a>,
    floats: Floats,
    /// The bytes that the remaining envelopes may have.
    room: usize,
    is_first: bool,
}

impl<'a> Envelopes<'a> {
    pub(crate) fn read(body: &'a [u8], floats: Floats) -> Result<Self, BodyDecodeError> {
        let room = limits::expanded_size(body.len());
        Ok(Self { frame: Frame::read(body)?, dictionary: Dictionary::default(), floats, room, is_first: true })
    }

    pub(crate) fn is_session(&self) -> bool {
        self.frame.is_session()
    }

    pub(crate) fn next(&mut self) -> Result<Option<Cow<'a, str>>, BodyDecodeError> {
        let is_first = std::mem::take(&mut self.is_first);
        let Some(envelope) = self.frame.next_envelope()? else {
            return if is_first { malformed("its WCF frame has no envelope") } else { Ok(None) };
        };
        let envelope = self.decode(envelope)?;
        self.room = self.room.saturating_sub(envelope.len());
        Ok(Some(envelope))
    }

    fn decode(&mut self, envelope: &'a [u8]) -> Result<Cow<'a, str>, BodyDecodeError> {
        let mut cursor = Cursor { body: envelope, at: 0 };
        match self.frame.encoding {
            Encoding::Text => return xml::decode(envelope),
            Encoding::Binary => {}
            Encoding::BinarySession => self.dictionary.read_table(&mut cursor)?,
        }
        binary_xml::decode(cursor, &self.dictionary, self.floats, self.room).map(Cow::Owned)
    }
}
