//! Translates between AMQP headers and the headers that messaging frameworks keep in the MSMQ extension.
//!
//! The extension is untrusted input. If it cannot be parsed, it is forwarded unchanged with a header that gives the
//! reason; no message is lost, refused or held because of its form. Parsing stops at the end of the list, because
//! senders pass buffers with trailing zeros or stale bytes.

mod addresses;
mod body_fields;
mod dialect;
mod nservicebus;
mod packing;
mod rebus;
mod trace_context;
mod unpacking;

use std::collections::HashMap;

pub(super) use self::packing::Packer;
pub(super) use self::unpacking::{BodyState, unpack};
pub use self::unpacking::{OMITTED, UNPARSED};
use crate::config::{Framework, Unpack};

/// More headers than any framework writes. An extension with more is not unpacked.
pub const MAX_HEADERS: usize = 1024;

/// A framework's headers, in order. Keys are unique: a repeated key keeps its first position and its last value, as in
/// JSON parsers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FrameworkHeaders(Vec<(String, String)>);

impl FrameworkHeaders {
    /// Returns the value of `key`, which is case-sensitive.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.iter().find(|(present, _)| present == key).map(|(_, value)| value.as_str())
    }

    /// Adds a header unless its key is already present.
    pub(super) fn complete(&mut self, key: &str, value: &str) {
        if self.get(key).is_none() {
            self.0.push((key.to_owned(), value.to_owned()));
        }
    }

    /// Sets a header. One that is present keeps its position.
    fn set(&mut self, key: &str, value: String) {
        match self.0.iter_mut().find(|(present, _)| present == key) {
            Some((_, slot)) => *slot = value,
            None => self.0.push((key.to_owned(), value)),
        }
    }

    /// Returns whether there are no headers.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Iterates over the headers in order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(key, value)| (key.as_str(), value.as_str()))
    }
}

impl FromIterator<(String, String)> for FrameworkHeaders {
    fn from_iter<T: IntoIterator<Item = (String, String)>>(pairs: T) -> Self {
        let mut entries: Vec<(String, String)> = Vec::new();
        let mut places: HashMap<String, usize> = HashMap::new();
        for (key, value) in pairs {
            if let Some(entry) = places.get(&key).and_then(|place| entries.get_mut(*place)) {
                entry.1 = value;
            } else {
                places.insert(key.clone(), entries.len());
                entries.push((key, value));
            }
        }
        Self(entries)
    }
}

/// The reason why an extension cannot be parsed as framework headers. Never includes its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HeaderParseError {
    /// Invalid UTF-8 before the end of the list.
    #[error("invalid UTF-8 at byte {0}")]
    NotUtf8(usize),
    /// The extension ends before the list does.
    #[error("the header list is truncated")]
    CutOff,
    /// The XML is not well-formed.
    #[error("malformed XML at byte {0}")]
    Xml(u64),
    /// The XML is not a header list.
    #[error("the XML root element is not ArrayOfHeaderInfo")]
    Root,
    /// The XML has a document type declaration, which could define entities.
    #[error("XML document type declarations are not allowed")]
    DocumentType,
    /// A reference to an undefined entity or an invalid character.
    #[error("invalid XML entity or character reference at byte {0}")]
    Reference(u64),
    /// The elements are nested too deeply.
    #[error("the XML elements are nested too deeply")]
    TooDeep,
    /// More headers than [`MAX_HEADERS`].
    #[error("the list has more than {MAX_HEADERS} headers")]
    TooMany,
    /// Not JSON, or not an object.
    #[error("not a JSON object: error at line {line}, column {column}")]
    Json {
        /// The line of the error, counted from 1.
        line: usize,
        /// The byte in that line, counted from 1; 0 at its end.
        column: usize,
    },
}

/// Parses the headers in an extension of this framework. An empty or all-zero extension has no headers.
///
/// # Errors
/// Fails if the extension is not a header list of that framework.
pub fn read(framework: Framework, extension: &[u8]) -> Result<FrameworkHeaders, HeaderParseError> {
    content(extension).map_or_else(|| Ok(FrameworkHeaders::default()), |text| read_text(framework, text))
}

fn read_text(framework: Framework, text: &[u8]) -> Result<FrameworkHeaders, HeaderParseError> {
    match framework {
        Framework::NServiceBus => nservicebus::read(text),
        Framework::Rebus => rebus::read(text),
    }
}

/// Returns whether the headers have the reply address of a framework.
pub(in crate::bridge) fn has_reply_address(headers: &connector_api::Headers) -> bool {
    let dialects = [dialect::Dialect::NServiceBus, dialect::Dialect::Rebus];
    dialects.into_iter().filter_map(dialect::Dialect::reply_header).any(|key| headers.get(key).is_some())
}

/// Serializes headers as an extension in this framework's format.
pub fn write(framework: Framework, headers: &FrameworkHeaders) -> Vec<u8> {
    match framework {
        Framework::NServiceBus => nservicebus::write(headers),
        Framework::Rebus => rebus::write(headers),
    }
}

/// Detects which framework wrote an extension, and returns it with the result of [`read`]. Returns `None` if the
/// extension does not look like a header list.
pub fn recognise(how: Unpack, extension: &[u8]) -> Option<(Framework, Result<FrameworkHeaders, HeaderParseError>)> {
    let text = content(extension)?;
    let framework = match how {
        Unpack::Only(framework) => framework,
        Unpack::Auto if nservicebus::is_meant(text) => Framework::NServiceBus,
        // Detecting Rebus requires parsing the extension.
        Unpack::Auto => return rebus::read_if_recognized(text).map(|headers| (Framework::Rebus, headers)),
    };
    Some((framework, read_text(framework, text)))
}

/// Strips the byte-order mark that some versions wrote, and leading whitespace. Returns `None` if only zeros and
/// whitespace remain.
fn content(extension: &[u8]) -> Option<&[u8]> {
    const MARK: &[u8] = b"\xEF\xBB\xBF";
    let text = extension.strip_prefix(MARK).unwrap_or(extension).trim_ascii_start();
    text.iter().any(|byte| *byte != 0 && !byte.is_ascii_whitespace()).then_some(text)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const BOTH: [Framework; 2] = [Framework::NServiceBus, Framework::Rebus];

    #[test]
    fn a_byte_order_mark_is_ignored_and_an_empty_buffer_has_no_headers() {
        for framework in BOTH {
            let headers: FrameworkHeaders = [("a".to_owned(), "1".to_owned())].into_iter().collect();
            let plain = write(framework, &headers);
            assert!(!plain.starts_with(b"\xEF\xBB\xBF"));
            for before in [b"\xEF\xBB\xBF".as_slice(), b"\r\n  ", b"\xEF\xBB\xBF\n"] {
                assert_eq!(read(framework, &[before, &plain].concat()).unwrap(), headers);
            }
            for empty in [b"".as_slice(), b"\xEF\xBB\xBF", &[0; 64], b" \r\n\0\0"] {
                assert_eq!(read(framework, empty).unwrap(), FrameworkHeaders::default(), "{empty:?}");
                assert_eq!(recognise(Unpack::Only(framework), empty), None);
            }
        }
    }

    /// An extension that is not meant as a header list is not reported as unparsed.
    #[test]
    fn auto_detects_the_framework_even_from_truncated_headers() {
        let utf16: Vec<u8> = "<ArrayOfHeaderInfo/>".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for (extension, framework) in [
            (b"<?xml version=\"1.0\"?>\r\n<ArrayOfHeaderInfo/>".as_slice(), Some(Framework::NServiceBus)),
            (b"\xEF\xBB\xBF<ArrayOfHeaderInfo><Head", Some(Framework::NServiceBus)),
            (b"<?xml version=\"1.0\"?><order><id>7</id></order>", None),
            (b"{\"rbs2-msg-id\":\"1\"}\0\0", Some(Framework::Rebus)),
            (b"{\"a\":\"b\",\"rebus-msg-id\":\"1\"}", Some(Framework::Rebus)),
            (b"{\"rbs2-msg-id\":\"1", Some(Framework::Rebus)),
            (b"{\"Content-Type\":\"application/vnd.masstransit+json\"}", Some(Framework::Rebus)),
            (b"{\"headers\":{\"rbs2-msg-id\":\"1\"}}", None),
            (b"{\"content_type\":\"text/xml\"}", None),
            (b"{}", None),
            (b"{C778CA24-7C5A-4060-80C0-AEEE428D53AE}", None),
            (b"\x30\x82\x01\x0A", None),
            (b"plain", None),
            (&utf16, None),
            (b"", None),
        ] {
            let recognised = recognise(Unpack::Auto, extension);
            let text = String::from_utf8_lossy(extension);
            assert_eq!(recognised.as_ref().map(|(framework, _)| *framework), framework, "{text}");
            if let Some((framework, headers)) = recognised {
                assert_eq!(headers, read(framework, extension), "{text}");
            }
        }
    }

    proptest! {
        #![proptest_config(test_support::seeds::properties(256))]

        #[test]
        fn headers_round_trip_regardless_of_trailing_bytes(
            pairs in prop::collection::vec((".{0,20}", ".{0,40}|[\\x00-\\x20<>&\"']{0,9}"), 0..8),
            behind in prop::collection::vec(any::<u8>(), 0..40),
        ) {
            let headers: FrameworkHeaders = pairs.into_iter().collect();
            for framework in BOTH {
                let written = write(framework, &headers);
                prop_assert_eq!(read(framework, &written), Ok(headers.clone()));
                prop_assert_eq!(read(framework, &[written, behind.clone()].concat()), Ok(headers.clone()));
            }
        }

        #[test]
        fn arbitrary_input_does_not_panic_and_parsed_headers_round_trip(
            start in prop::sample::select(vec!["", "<ArrayOfHeaderInfo>", "<ArrayOfHeaderInfo><HeaderInfo><Key>", "{\"rbs2-", "{"]),
            rest in prop_oneof![
                prop::collection::vec(any::<u8>(), 0..200),
                "[<>/&;#x\"{}:,\\[\\]a-cKeyHeaderInfo ]{0,200}".prop_map(String::into_bytes),
            ],
        ) {
            let extension = [start.as_bytes(), &rest].concat();
            for framework in BOTH {
                if let Ok(headers) = read(framework, &extension) {
                    prop_assert_eq!(read(framework, &write(framework, &headers)), Ok(headers));
                }
            }
            let _ = recognise(Unpack::Auto, &extension);
        }
    }
}
