//! The header format of `NServiceBus`: a list of keys and values as written by .NET's `XmlSerializer`.
//!
//! ```text
//! <?xml version="1.0"?>
//! <ArrayOfHeaderInfo xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xmlns:xsd="http://www.w3.org/2001/XMLSchema">
//!   <HeaderInfo><Key>NServiceBus.MessageId</Key><Value>…</Value></HeaderInfo>
//! </ArrayOfHeaderInfo>
//! ```
//!
//! Parsing is as lenient as the framework's own: prefixes and attributes other than `xsi:nil` are ignored, unknown
//! elements are skipped, a missing value is empty, a header without a key is dropped, and character references may name
//! characters that XML forbids. Only the five predefined entities are known; a document type declaration is an error.

use std::fmt::Write as _;

use quick_xml::Reader;
use quick_xml::escape::resolve_predefined_entity;
use quick_xml::events::{BytesRef, BytesStart, Event};

use super::{FrameworkHeaders, HeaderParseError, MAX_HEADERS};

const LIST: &str = "ArrayOfHeaderInfo";
const ITEM: &str = "HeaderInfo";
const KEY: &str = "Key";
const VALUE: &str = "Value";

/// Maximum nesting depth. The format needs four levels; the rest allows for unknown elements.
const MAX_DEPTH: usize = 16;

/// The root element's name must appear within this many bytes, which allows for a declaration and a comment.
const ROOT_WITHIN: usize = 512;

/// Returns whether this looks like XML with the list's root element near the start.
pub(super) fn is_meant(text: &[u8]) -> bool {
    let beginning = text.get(..ROOT_WITHIN).unwrap_or(text);
    text.starts_with(b"<") && beginning.windows(LIST.len()).any(|bytes| bytes == LIST.as_bytes())
}

/// Parses the header list, ignoring any bytes after it.
pub(super) fn read(bytes: &[u8]) -> Result<FrameworkHeaders, HeaderParseError> {
    let (text, end) = match std::str::from_utf8(bytes) {
        Ok(text) => (text, HeaderParseError::CutOff),
        Err(error) => {
            let valid = error.valid_up_to();
            let text = bytes.get(..valid).and_then(|valid| std::str::from_utf8(valid).ok()).unwrap_or_default();
            (text, HeaderParseError::NotUtf8(valid))
        }
    };
    let mut reader = Reader::from_str(text);
    reader.config_mut().expand_empty_elements = true;
    let mut list = HeaderListParser::default();
    loop {
        let event = match reader.read_event() {
            Ok(event) => event,
            // If the text ends inside a tag, report the truncation rather than a syntax error.
            Err(_) if reader.buffer_position() as usize >= text.len() => return Err(end),
            Err(_) => return Err(HeaderParseError::Xml(reader.error_position())),
        };
        let at = reader.buffer_position();
        match event {
            Event::Start(element) => list.open(&element)?,
            Event::End(_) => {
                if list.close()? {
                    return Ok(list.pairs.into_iter().collect());
                }
            }
            Event::Text(part) => list.text(&part.xml10_content())?,
            Event::CData(part) => list.text(&part.xml10_content())?,
            Event::GeneralRef(reference) => {
                let mut character = [0; 4];
                let part = resolve(&reference, &mut character).ok_or(HeaderParseError::Reference(at))?;
                list.text(part)?;
            }
            Event::DocType(_) => return Err(HeaderParseError::DocumentType),
            Event::Eof => return Err(end),
            Event::Empty(_) | Event::Comment(_) | Event::Decl(_) | Event::PI(_) => {}
        }
    }
}

/// Resolves an entity or character reference. Characters that XML forbids are allowed, because .NET writes control
/// characters this way.
fn resolve<'a>(reference: &BytesRef<'_>, character: &'a mut [u8; 4]) -> Option<&'a str> {
    let Some(number) = reference.strip_prefix('#') else { return resolve_predefined_entity(reference) };
    let (digits, radix) = number.strip_prefix('x').map_or((number, 10), |digits| (digits, 16));
    // `from_str_radix` accepts a sign, but XML does not.
    let is_number = digits.chars().all(|digit| digit.is_digit(radix));
    let code = u32::from_str_radix(digits, radix).ok().filter(|_| is_number)?;
    char::from_u32(code).map(|code| &*code.encode_utf8(character))
}

/// The parser state for a header list.
#[derive(Default)]
struct HeaderListParser {
    pairs: Vec<(String, String)>,
    /// Number of open elements.
    depth: usize,
    /// The open `HeaderInfo` element, if any.
    item: Option<HeaderInfoElement>,
    /// The open child of that element, if any.
    part: Option<HeaderInfoChild>,
}

#[derive(Default)]
struct HeaderInfoElement {
    is_nil: bool,
    key: Option<String>,
    value: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum HeaderInfoChild {
    Key,
    Value,
    Nil,
}

impl HeaderListParser {
    fn open(&mut self, element: &BytesStart<'_>) -> Result<(), HeaderParseError> {
        let name = element.local_name();
        let name = name.as_ref();
        match (self.depth, &mut self.item) {
            (0, _) if name != LIST => return Err(HeaderParseError::Root),
            (1, _) if name == ITEM => {
                self.item = Some(HeaderInfoElement { is_nil: is_nil(element), ..HeaderInfoElement::default() });
            }
            (2, Some(item)) if name == KEY || name == VALUE => {
                self.part = Some(match name {
                    _ if is_nil(element) => HeaderInfoChild::Nil,
                    KEY => {
                        item.key = Some(String::new());
                        HeaderInfoChild::Key
                    }
                    _ => {
                        item.value.clear();
                        HeaderInfoChild::Value
                    }
                });
            }
            _ => {}
        }
        self.depth += 1;
        if self.depth > MAX_DEPTH { Err(HeaderParseError::TooDeep) } else { Ok(()) }
    }

    /// Handles an end tag. Returns `true` at the end of the list.
    fn close(&mut self) -> Result<bool, HeaderParseError> {
        self.depth = self.depth.saturating_sub(1);
        match self.depth {
            0 => return Ok(true),
            1 => {
                if let Some(HeaderInfoElement { is_nil: false, key: Some(key), value }) = self.item.take() {
                    if self.pairs.len() == MAX_HEADERS {
                        return Err(HeaderParseError::TooMany);
                    }
                    self.pairs.push((key, value));
                }
            }
            2 => self.part = None,
            _ => {}
        }
        Ok(false)
    }

    fn text(&mut self, text: &str) -> Result<(), HeaderParseError> {
        if self.depth == 0 && !text.trim_ascii().is_empty() {
            return Err(HeaderParseError::Root);
        }
        // Ignore text in elements nested inside a key or value.
        if self.depth == 3
            && let (Some(item), Some(part)) = (&mut self.item, self.part)
        {
            match part {
                HeaderInfoChild::Key => item.key.get_or_insert_default().push_str(text),
                HeaderInfoChild::Value => item.value.push_str(text),
                HeaderInfoChild::Nil => {}
            }
        }
        Ok(())
    }
}

/// Checks for `xsi:nil="true"`, .NET's null. Skips the check for duplicate attributes, whose memory use the sender
/// would control.
fn is_nil(element: &BytesStart<'_>) -> bool {
    let mut attributes = element.attributes();
    attributes.with_checks(false).flatten().any(|attribute| {
        attribute.key.local_name().as_ref() == "nil" && matches!(attribute.value.as_ref().trim_ascii(), "true" | "1")
    })
}

/// Serializes the list as .NET does, but without a byte-order mark, which older versions of the framework refuse.
pub(super) fn write(headers: &FrameworkHeaders) -> Vec<u8> {
    let mut xml = String::from(concat!(
        r#"<?xml version="1.0"?><ArrayOfHeaderInfo xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" "#,
        r#"xmlns:xsd="http://www.w3.org/2001/XMLSchema">"#
    ));
    for (key, value) in headers.iter() {
        xml.push_str("<HeaderInfo><Key>");
        escape(key, &mut xml);
        xml.push_str("</Key><Value>");
        escape(value, &mut xml);
        xml.push_str("</Value></HeaderInfo>");
    }
    xml.push_str("</ArrayOfHeaderInfo>");
    xml.into_bytes()
}

/// Escapes markup, characters that a parser would normalize (carriage returns), and characters that XML forbids.
fn escape(text: &str, xml: &mut String) {
    for character in text.chars() {
        match character {
            '&' => xml.push_str("&amp;"),
            '<' => xml.push_str("&lt;"),
            '>' => xml.push_str("&gt;"),
            '\t' | '\n' => xml.push(character),
            // Writing to a string does not fail.
            '\0'..='\x1F' | '\x7F'..='\u{9F}' | '\u{2028}' | '\u{FFFE}' | '\u{FFFF}' => {
                let _ = write!(xml, "&#x{:X};", u32::from(character));
            }
            _ => xml.push(character),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(xml: &[u8]) -> Result<Vec<(String, String)>, HeaderParseError> {
        read(xml).map(|headers| headers.iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
    }

    fn owned(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    /// Wraps items in the declaration, namespaces and line endings that .NET's serializer writes.
    fn list(items: &str) -> Vec<u8> {
        format!(
            "<?xml version=\"1.0\"?>\r\n<ArrayOfHeaderInfo xmlns:xsi=\"http://www.w3.org/2001/XMLSchema-instance\" \
             xmlns:xsd=\"http://www.w3.org/2001/XMLSchema\">\r\n{items}</ArrayOfHeaderInfo>"
        )
        .into_bytes()
    }

    #[test]
    fn all_headers_written_by_an_endpoint_are_parsed() {
        let xml = list(
            "  <HeaderInfo>\r\n    <Key>NServiceBus.MessageId</Key>\r\n    <Value>6ab1a4bd-3d3c-4d3c-9b1a-ac1600d7c2bd</Value>\r\n  \
             </HeaderInfo>\r\n  <HeaderInfo>\r\n    <Key>NServiceBus.EnclosedMessageTypes</Key>\r\n    <Value>Shop.PlaceOrder, \
             Shop, Version=1.0.0.0, Culture=neutral, PublicKeyToken=null</Value>\r\n  </HeaderInfo>\r\n  <HeaderInfo>\r\n    \
             <Key>CorrId</Key>\r\n    <Value>6ab1a4bd-3d3c-4d3c-9b1a-ac1600d7c2bd\\0</Value>\r\n  </HeaderInfo>\r\n",
        );
        let expected = owned(&[
            ("NServiceBus.MessageId", "6ab1a4bd-3d3c-4d3c-9b1a-ac1600d7c2bd"),
            (
                "NServiceBus.EnclosedMessageTypes",
                "Shop.PlaceOrder, Shop, Version=1.0.0.0, Culture=neutral, PublicKeyToken=null",
            ),
            ("CorrId", r"6ab1a4bd-3d3c-4d3c-9b1a-ac1600d7c2bd\0"),
        ]);
        assert_eq!(pairs(&xml).unwrap(), expected);
    }

    /// Each form that senders are known to produce, with its expected headers.
    #[test]
    fn input_that_nservicebus_accepts_is_accepted() {
        for (items, expected) in [
            ("", &[] as &[(&str, &str)]),
            ("<HeaderInfo><Key>a</Key></HeaderInfo>", &[("a", "")]),
            ("<HeaderInfo><Key>a</Key><Value/></HeaderInfo>", &[("a", "")]),
            ("<HeaderInfo><Key>a</Key><Value xsi:nil=\"true\" /></HeaderInfo>", &[("a", "")]),
            (
                "<HeaderInfo><Value>1</Value></HeaderInfo><HeaderInfo><Key>b</Key><Value>2</Value></HeaderInfo>",
                &[("b", "2")],
            ),
            ("<HeaderInfo><Key xsi:nil='1'/><Value>1</Value></HeaderInfo>", &[]),
            ("<HeaderInfo xsi:nil=\"true\"><Key>a</Key></HeaderInfo>", &[]),
            ("<HeaderInfo><Value>1</Value><Key>a</Key></HeaderInfo>", &[("a", "1")]),
            (
                "<HeaderInfo><Key>a</Key><Value>1</Value></HeaderInfo><HeaderInfo><Key>b</Key></HeaderInfo>\
                 <HeaderInfo><Key>a</Key><Value>2</Value></HeaderInfo>",
                &[("a", "2"), ("b", "")],
            ),
            (
                "<HeaderInfo><Key>a&amp;b</Key><Value>&lt;&#x41;&#66;&gt;&quot;&apos;</Value></HeaderInfo>",
                &[("a&b", "<AB>\"'")],
            ),
            ("<HeaderInfo><Key>a</Key><Value>x&#x19;y&#x0;z</Value></HeaderInfo>", &[("a", "x\u{19}y\0z")]),
            ("<HeaderInfo><Key>a</Key><Value>x\u{1}y</Value></HeaderInfo>", &[("a", "x\u{1}y")]),
            ("<HeaderInfo><Key>a</Key><Value> <![CDATA[<b> & ]]>c </Value></HeaderInfo>", &[("a", " <b> & c ")]),
            ("<HeaderInfo><Key>a</Key><Value>one\r\ntwo&#xD;</Value></HeaderInfo>", &[("a", "one\ntwo\r")]),
            (
                "<HeaderInfo><Key>a</Key><Value>1<Inner>no</Inner>2</Value><More>x</More></HeaderInfo><Other><Key>b</Key></Other>",
                &[("a", "12")],
            ),
            (
                "<!-- <HeaderInfo> --><n:HeaderInfo xmlns:n='x'><n:Key>a</n:Key><n:Value>1</n:Value></n:HeaderInfo>",
                &[("a", "1")],
            ),
        ] {
            assert_eq!(pairs(&list(items)).unwrap(), owned(expected), "{items}");
        }
    }

    #[test]
    fn an_invalid_header_list_gives_a_specific_error() {
        let laughs =
            b"<!DOCTYPE l [<!ENTITY a \"ha\"><!ENTITY b \"&a;&a;&a;\">]><ArrayOfHeaderInfo>&b;</ArrayOfHeaderInfo>";
        for (xml, why) in [
            (b"<?xml version=\"1.0\"?><Arr".to_vec(), HeaderParseError::CutOff),
            (list("<HeaderInfo><Key>a</Key>").split_off(10)[..60].to_vec(), HeaderParseError::Root),
            (b"<ArrayOfHeaderInfo><HeaderInfo><Key>a</Key><Value>1".to_vec(), HeaderParseError::CutOff),
            (b"<ArrayOfHeaderInfo><HeaderInfo><Key>a</Key><Value>\xFF</Value>".to_vec(), HeaderParseError::NotUtf8(50)),
            (
                b"<ArrayOfHeaderInfo><HeaderInfo></Key></HeaderInfo></ArrayOfHeaderInfo>".to_vec(),
                HeaderParseError::Xml(31),
            ),
            (b"<HeaderInfos/>".to_vec(), HeaderParseError::Root),
            (b"plain text".to_vec(), HeaderParseError::Root),
            (laughs.to_vec(), HeaderParseError::DocumentType),
            (b"<ArrayOfHeaderInfo>&nbsp;</ArrayOfHeaderInfo>".to_vec(), HeaderParseError::Reference(25)),
            (b"<ArrayOfHeaderInfo>&#xD800;</ArrayOfHeaderInfo>".to_vec(), HeaderParseError::Reference(27)),
            (list(&"<a>".repeat(100)), HeaderParseError::TooDeep),
            (list(&"<HeaderInfo><Key>a</Key></HeaderInfo>".repeat(MAX_HEADERS + 1)), HeaderParseError::TooMany),
        ] {
            assert_eq!(pairs(&xml), Err(why), "{}", String::from_utf8_lossy(&xml[..xml.len().min(100)]));
        }
        assert!(pairs(&list(&"<HeaderInfo><Key>a</Key></HeaderInfo>".repeat(MAX_HEADERS))).is_ok());
    }

    #[test]
    fn headers_are_written_in_the_format_nservicebus_expects() {
        let headers = owned(&[("NServiceBus.ExceptionInfo.Message", "a<b> & \u{19}\r\n"), ("é", "")]);
        let xml = String::from_utf8(write(&headers.into_iter().collect())).unwrap();
        let expected = "<?xml version=\"1.0\"?><ArrayOfHeaderInfo xmlns:xsi=\"http://www.w3.org/2001/XMLSchema-instance\" \
                        xmlns:xsd=\"http://www.w3.org/2001/XMLSchema\"><HeaderInfo><Key>NServiceBus.ExceptionInfo.Message</Key>\
                        <Value>a&lt;b&gt; &amp; &#x19;&#xD;\n</Value></HeaderInfo><HeaderInfo><Key>é</Key><Value></Value>\
                        </HeaderInfo></ArrayOfHeaderInfo>";
        assert_eq!(xml, expected);
    }
}
