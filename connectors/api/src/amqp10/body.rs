//! Reads the body of an AMQP 1.0 message from its sections.

use bytes::Bytes;

use super::{EncodedValue, Section, code};
use crate::IncomingMessage;

/// The type of a message whose body has its AMQP encoding. RabbitMQ sets it when it converts a message to 0-9-1.
pub const ENCODED: &str = "amqp-1.0";

/// The body sections of a message.
#[derive(Default)]
pub struct BodySections<'a> {
    first: &'a [u8],
    further: Vec<u8>,
    is_string: bool,
    is_encoded: bool,
}

impl<'a> BodySections<'a> {
    /// Adds a section, of which `encoded` is the whole encoding. Ignores those that are no part of the body.
    pub fn add(&mut self, section: Section, item: EncodedValue<'a>, encoded: &'a [u8]) {
        let is_bytes = matches!(item.code, code::BINARY8 | code::BINARY32 | code::NULL);
        let part = match section {
            Section::Data | Section::Value if is_bytes || item.text().is_some() => {
                self.is_string = !is_bytes;
                item.data
            }
            Section::Data | Section::Value | Section::Sequence => {
                self.is_encoded = true;
                encoded
            }
            _ => return,
        };
        if self.first.is_empty() { self.first = part } else { self.further.extend_from_slice(part) }
    }

    /// Gives `message` the bytes of a string or of binary data. Any other body keeps its encoding, and gets the type
    /// [`ENCODED`]. `payload` contains the sections. Returns whether the body is a string.
    pub fn finish(self, payload: &Bytes, message: &mut IncomingMessage) -> bool {
        message.body = if self.further.is_empty() {
            payload.slice_ref(self.first)
        } else {
            [self.first, &self.further].concat().into()
        };
        if self.is_encoded {
            message.kind = Some(ENCODED.to_owned());
        }
        self.is_string
    }
}

/// Returns whether the body of a message is a value that is neither a string nor binary, such as a map.
pub fn is_encoded(message: &IncomingMessage) -> bool {
    // A service may have copied the type to a message of its own.
    message.kind.as_deref() == Some(ENCODED) && EncodedValue::take_section(&mut &message.body[..]).is_some()
}

/// Corrects the content type of a string, which is UTF-8 whatever charset its publisher has copied there.
pub fn correct_charset(message: &mut IncomingMessage) {
    let Some((media_type, parameters)) = message.content_type.as_deref().and_then(|it| it.split_once(';')) else {
        return;
    };
    let parameters = parameters.to_ascii_lowercase();
    if parameters.contains("charset") && !parameters.contains("utf-8") {
        message.content_type = Some(format!("{media_type}; charset=utf-8"));
    }
}
