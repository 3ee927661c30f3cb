//! Decodes .NET binary XML to text (MC-NBFX 2.2).

use std::borrow::Cow;
use std::ops::Range;

use super::Floats;
use super::dictionary::Dictionary;
use super::text::{self, prefix};
use crate::cursor::Cursor;
use crate::decode_error::{BodyDecodeError, excessive, malformed};
use crate::{limits, xml};

const END_ELEMENT: u8 = 0x01;
const COMMENT: u8 = 0x02;
const ARRAY: u8 = 0x03;
const START_LIST: u8 = 0xa4;
const END_LIST: u8 = 0xa6;
/// The bit of a text record that also ends its element.
const WITH_END: u8 = 1;
/// The text records that an array can hold (2.3.3).
const ARRAY_ITEMS: [u8; 10] = [0x8b, 0x8d, 0x8f, 0x91, 0x93, 0x95, 0x97, 0xaf, 0xb1, 0xb5];

pub(super) fn decode<'a>(
    cursor: Cursor<'a>,
    dictionary: &Dictionary<'a>,
    floats: Floats,
    limit: usize,
) -> Result<String, BodyDecodeError> {
    let mut decoder =
        Decoder { cursor, dictionary, floats, xml: String::new(), open: Vec::new(), limit, has_lists: false };
    while decoder.cursor.peek().is_some() {
        decoder.record()?;
        decoder.check_output_limit(0)?;
    }
    if !decoder.open.is_empty() {
        return malformed("its binary XML ends in the middle of an element");
    }
    Ok(decoder.xml)
}

struct Decoder<'d, 'a> {
    cursor: Cursor<'a>,
    dictionary: &'d Dictionary<'a>,
    floats: Floats,
    xml: String,
    /// The ranges in `xml` of the open elements' names.
    open: Vec<Range<usize>>,
    limit: usize,
    /// Whether the namespace of data contract lists has been declared.
    has_lists: bool,
}

impl<'a> Decoder<'_, 'a> {
    fn record(&mut self) -> Result<(), BodyDecodeError> {
        match self.cursor.byte()? {
            END_ELEMENT => self.end_element(),
            COMMENT => self.comment(),
            ARRAY => self.array(),
            record @ ..0x80 => {
                if self.open.len() == limits::DEPTH {
                    return excessive(format!("its elements are nested more than {} deep", limits::DEPTH));
                }
                let name = self.start_tag(record)?;
                self.open.push(name);
                Ok(())
            }
            record => {
                let text = match record & !WITH_END {
                    text::FLOAT if self.floats == Floats::Wide => text::wide(&mut self.cursor)?.into(),
                    text::FLOAT if self.is_in_float_item() => text::single(&mut self.cursor)?.into(),
                    record => self.text(record)?,
                };
                xml::push_text(&mut self.xml, &text);
                if record & WITH_END == 0 { Ok(()) } else { self.end_element() }
            }
        }
    }

    /// Returns whether the open element is an item of a `List<float>`.
    fn is_in_float_item(&self) -> bool {
        let name = self.open.last().and_then(|name| self.xml.get(name.clone()));
        self.has_lists && name.is_some_and(|name| name.ends_with(":float"))
    }

    /// Writes a start tag with its attributes, and returns the range of its name.
    fn start_tag(&mut self, record: u8) -> Result<Range<usize>, BodyDecodeError> {
        let name = match record {
            0x40 => ("", self.cursor.text()?),
            0x41 => (self.cursor.text()?, self.cursor.text()?),
            0x42 => ("", self.numbered()?),
            0x43 => (self.cursor.text()?, self.numbered()?),
            0x44..=0x5d => (prefix(record - 0x44)?, self.numbered()?),
            0x5e..=0x77 => (prefix(record - 0x5e)?, self.cursor.text()?),
            _ => return malformed(format!("its binary XML has an unexpected record of type {record:#04x}")),
        };
        self.xml.push('<');
        let start = self.xml.len();
        self.xml.push_str(&qualified(name)?);
        let name = start..self.xml.len();
        while let Some(0x04..=0x3f) = self.cursor.peek() {
            self.attribute()?;
            self.check_output_limit(0)?;
        }
        self.xml.push('>');
        Ok(name)
    }

    fn attribute(&mut self) -> Result<(), BodyDecodeError> {
        let record = self.cursor.byte()?;
        let name = match record {
            0x04 => ("", self.cursor.text()?),
            0x05 => (self.cursor.text()?, self.cursor.text()?),
            0x06 => ("", self.numbered()?),
            0x07 => (self.cursor.text()?, self.numbered()?),
            0x08 | 0x0a => ("", "xmlns"),
            0x09 | 0x0b => ("xmlns", self.cursor.text()?),
            0x0c..=0x25 => (prefix(record - 0x0c)?, self.numbered()?),
            _ => (prefix(record - 0x26)?, self.cursor.text()?),
        };
        let value = match record {
            0x08 | 0x09 => self.cursor.text()?.into(),
            0x0a | 0x0b => self.numbered()?.into(),
            _ => self.cursor.byte().and_then(|record| self.text(record))?,
        };
        self.has_lists |= value == xml::ARRAYS;
        xml::push_attribute(&mut self.xml, &qualified(name)?, &value);
        Ok(())
    }

    fn end_element(&mut self) -> Result<(), BodyDecodeError> {
        let Some(name) = self.open.pop() else { return malformed("its binary XML closes an element that is not open") };
        self.xml.push_str("</");
        self.xml.extend_from_within(name);
        self.xml.push('>');
        Ok(())
    }

    fn comment(&mut self) -> Result<(), BodyDecodeError> {
        let comment = self.cursor.text()?;
        if comment.contains("--") || comment.ends_with('-') {
            return malformed("its binary XML has a comment that XML does not allow");
        }
        self.xml.extend(["<!--", comment, "-->"]);
        Ok(())
    }

    /// Decodes an array record: one element, repeated for each value.
    fn array(&mut self) -> Result<(), BodyDecodeError> {
        let (start, record) = (self.xml.len(), self.cursor.byte()?);
        let name = self.start_tag(record)?;
        let tag = start..self.xml.len();
        let ([end, item], count) = (self.cursor.array()?, self.cursor.varint()?);
        if end != END_ELEMENT || !ARRAY_ITEMS.contains(&item) || count == 0 {
            return malformed("its binary XML has an invalid array");
        }
        for index in 0..count {
            if index > 0 {
                self.xml.extend_from_within(tag.clone());
            }
            let text = match item & !WITH_END {
                // .NET never narrows the items of an array.
                text::FLOAT => text::single(&mut self.cursor)?.into(),
                record => self.text(record)?,
            };
            self.xml.push_str(&text);
            self.open.push(name.clone());
            self.end_element()?;
            self.check_output_limit(0)?;
        }
        Ok(())
    }

    /// Reads a text record, or a list of them joined by spaces.
    fn text(&mut self, record: u8) -> Result<Cow<'a, str>, BodyDecodeError> {
        if record != START_LIST {
            return text::read(record, &mut self.cursor, self.dictionary);
        }
        let (mut list, mut escaped) = (String::new(), 0);
        loop {
            let record = self.cursor.byte()?;
            if record == END_LIST {
                list.pop();
                return Ok(list.into());
            }
            let item = text::read(record, &mut self.cursor, self.dictionary)?;
            // No character expands to more than `&quot;` when escaped.
            escaped += 6 * item.len() + 1;
            self.check_output_limit(escaped)?;
            list.extend([item.as_ref(), " "]);
        }
    }

    fn numbered(&mut self) -> Result<&'a str, BodyDecodeError> {
        self.dictionary.string(&mut self.cursor)
    }

    fn check_output_limit(&self, more: usize) -> Result<(), BodyDecodeError> {
        if self.xml.len() + more > self.limit {
            return excessive(format!("its XML would be larger than {} bytes", self.limit));
        }
        Ok(())
    }
}

/// Joins and validates a qualified name. Names cannot be escaped, so one that contains markup would inject elements.
fn qualified<'a>((prefix, local): (&str, &'a str)) -> Result<Cow<'a, str>, BodyDecodeError> {
    let name = if prefix.is_empty() { Cow::Borrowed(local) } else { [prefix, ":", local].concat().into() };
    if xml::is_name(&name) { Ok(name) } else { malformed("its binary XML has a name that XML does not allow") }
}
