//! Writes header values as text for brokers and clients that lack their types, and restores them.
//!
//! The bridge's own binary headers become plain Base64, because their names tell their type. Any other such value
//! begins with a tag. Each property thus describes itself, and applications may copy, change or drop any of them.

use std::borrow::Cow;

use base64ct::{Base64, Encoding};
use connector_api::Value;
use connector_api::amqp10::EncodedValue;

use super::expiry::LATEST_TIME;
use super::ids::parse_hex;
use crate::writer::{Writer, milliseconds};

const BINARY_HEADERS: [&str; 5] =
    ["msmq-extension", "msmq-signature", "msmq-sender-cert", "msmq-dest-symm-key", "msmq-signed-headers"];
/// Precedes the Base64 of bytes.
const BINARY_TAG: &str = "mqbridge:binary:";
/// Precedes the Base64 of a value's AMQP encoding.
const AMQP_TAG: &str = "mqbridge:amqp:";
/// Precedes text that would otherwise be restored as something else.
const TEXT_TAG: &str = "mqbridge:text:";

/// The types that application properties may have besides null, boolean, long, double and string.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PropertyTypes {
    pub(crate) binary: BinarySupport,
    pub(crate) has_timestamps: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BinarySupport {
    None,
    /// The broker accepts binary values, but may deliver them as text with `\xHH` escapes.
    MayEscape,
}

/// A value that a text stands for.
enum Restored<'a> {
    Text(&'a str),
    Bytes(Vec<u8>),
    Encoded(Vec<u8>),
}

impl PropertyTypes {
    /// JMS 2.0, 3.5.4.
    pub(crate) const JMS: Self = Self { binary: BinarySupport::None, has_timestamps: false };

    /// Returns the value to send for the header `name`.
    pub(crate) fn adapt<'a>(self, name: &str, value: &'a Value) -> Cow<'a, Value> {
        Cow::Owned(Value::Text(match value {
            Value::Text(text) if self.parse(name, text).is_some() => format!("{TEXT_TAG}{text}"),
            Value::Null | Value::Bool(_) | Value::Int(_) | Value::Float(_) | Value::Text(_) => {
                return Cow::Borrowed(value);
            }
            Value::Timestamp(seconds) if self.has_timestamps && milliseconds(*seconds) <= LATEST_TIME => {
                return Cow::Borrowed(value);
            }
            Value::Bytes(_) if self.binary == BinarySupport::MayEscape => return Cow::Borrowed(value),
            Value::Bytes(bytes) if BINARY_HEADERS.contains(&name) => Base64::encode_string(bytes),
            Value::Bytes(bytes) => format!("{BINARY_TAG}{}", Base64::encode_string(bytes)),
            Value::Timestamp(_) | Value::Decimal { .. } | Value::Table(_) | Value::List(_) => {
                let mut out = Writer(Vec::new());
                out.value(value);
                format!("{AMQP_TAG}{}", Base64::encode_string(&out.0))
            }
        }))
    }

    /// Returns the value that the text of the header `name` stands for; `None` if it is ordinary text. `convert` decodes
    /// a value within the limits of its message.
    pub(crate) fn restore(
        self,
        name: &str,
        text: &str,
        convert: impl FnOnce(EncodedValue<'_>) -> Value,
    ) -> Option<Value> {
        match self.parse(name, text)? {
            Restored::Text(text) => Some(Value::Text(text.to_owned())),
            Restored::Bytes(bytes) => Some(Value::Bytes(bytes.into())),
            Restored::Encoded(bytes) => {
                let mut rest = &bytes[..];
                EncodedValue::take(&mut rest).filter(|_| rest.is_empty()).map(convert)
            }
        }
    }

    fn parse<'a>(self, name: &str, text: &'a str) -> Option<Restored<'a>> {
        let base64 = |text| Base64::decode_vec(text).ok();
        if let Some(text) = text.strip_prefix(TEXT_TAG) {
            Some(Restored::Text(text))
        } else if let Some(text) = text.strip_prefix(BINARY_TAG) {
            base64(text).map(Restored::Bytes)
        } else if let Some(text) = text.strip_prefix(AMQP_TAG) {
            base64(text).map(Restored::Encoded)
        } else if !BINARY_HEADERS.contains(&name) {
            None
        } else if self.binary == BinarySupport::MayEscape {
            unescape(text).map(Restored::Bytes)
        } else {
            base64(text).map(Restored::Bytes)
        }
    }
}

/// Reverses `Binary.toString` of Proton-J, which keeps printable ASCII except the backslash. Returns `None` for text
/// that it cannot have written, and for text without escapes, which equals its bytes.
fn unescape(text: &str) -> Option<Vec<u8>> {
    let is_kept = |byte: u8| (b' '..=b'~').contains(&byte) && byte != b'\\';
    let (mut bytes, mut rest) = (Vec::with_capacity(text.len()), text);
    while let Some(&first) = rest.as_bytes().first() {
        let (byte, length) = if is_kept(first) {
            (first, 1)
        } else {
            (parse_hex(rest.strip_prefix("\\x")?.get(..2)?)?.pop().filter(|byte| !is_kept(*byte))?, 4)
        };
        bytes.push(byte);
        rest = &rest[length..];
    }
    (bytes.len() < text.len()).then_some(bytes)
}
