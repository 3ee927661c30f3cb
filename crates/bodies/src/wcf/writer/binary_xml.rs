//! Writes .NET binary XML (MC-NBFX 2.2), and refuses what is not well-formed.

use std::borrow::Cow;
use std::collections::HashSet;

use crate::xml::write::{
    SCHEMA_INSTANCE, XML, check_binding, check_space, invalid_name, is_name, split_name, undeclared,
};
use crate::{BodyEncodeError, limits};

pub(super) const SOAP: &str = "http://www.w3.org/2003/05/soap-envelope";
pub(super) const ADDRESSING: &str = "http://www.w3.org/2005/08/addressing";

/// The most namespace declarations in scope. It bounds the search for a prefix.
const DECLARATIONS: usize = 256;

const END_ELEMENT: u8 = 0x01;
const ONE_TEXT: u8 = 0x82;
const CHARS_8: u8 = 0x98;
const CHARS_16: u8 = 0x9a;
const CHARS_32: u8 = 0x9c;
/// The bit of a text record that also ends its element.
const WITH_END: u8 = 1;

/// The record types for the name of an element or attribute.
struct NameRecords {
    /// Without a prefix. It is followed by the types with a prefix, from the dictionary, and with both.
    short: u8,
    /// With the prefix `a`, and a name from the dictionary.
    letter_and_number: u8,
    /// With the prefix `a`.
    letter: u8,
}

const ELEMENT: NameRecords = NameRecords { short: 0x40, letter_and_number: 0x44, letter: 0x5e };
const ATTRIBUTE: NameRecords = NameRecords { short: 0x04, letter_and_number: 0x0c, letter: 0x26 };
/// Like [`NameRecords::short`], for a namespace.
const SHORT_XMLNS: u8 = 0x08;

/// A start tag.
pub(super) struct Tag<'a> {
    pub(super) prefix: Cow<'a, str>,
    pub(super) name: Cow<'a, str>,
    /// Prefixes and their namespaces. The default namespace has the empty prefix.
    pub(super) declarations: Vec<(Cow<'a, str>, Cow<'a, str>)>,
    /// Qualified names and their values.
    pub(super) attributes: Vec<(Cow<'a, str>, Cow<'a, str>)>,
}

impl<'a> Tag<'a> {
    pub(super) fn new(prefix: impl Into<Cow<'a, str>>, name: impl Into<Cow<'a, str>>) -> Self {
        Self { prefix: prefix.into(), name: name.into(), declarations: Vec::new(), attributes: Vec::new() }
    }

    pub(super) fn declare(&mut self, prefix: impl Into<Cow<'a, str>>, namespace: impl Into<Cow<'a, str>>) {
        self.declarations.push((prefix.into(), namespace.into()));
    }

    /// Returns the namespace that the tag itself gives to `prefix`.
    pub(super) fn declared(&self, prefix: &str) -> Option<&str> {
        self.declarations.iter().find(|(other, _)| other == prefix).map(|(_, namespace)| namespace.as_ref())
    }
}

pub(super) struct BinaryWriter {
    bytes: Vec<u8>,
    /// The prefixes in scope, and their namespaces.
    scope: Vec<(String, String)>,
    /// For each open element, the length of `scope` outside it.
    open: Vec<usize>,
    /// The part of `limit` that earlier envelopes have taken.
    used: usize,
    limit: usize,
}

impl BinaryWriter {
    pub(super) fn new(used: usize, limit: usize) -> Self {
        Self { bytes: Vec::new(), scope: Vec::new(), open: Vec::new(), used, limit }
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns the namespace of a tag that is about to be written.
    pub(super) fn namespace_of<'s>(&'s self, tag: &'s Tag) -> Option<&'s str> {
        tag.declared(&tag.prefix).or_else(|| self.resolve(&tag.prefix))
    }

    /// Declares a prefix on `tag`, unless it already stands for this namespace.
    pub(super) fn require(&self, tag: &mut Tag, prefix: &'static str, namespace: &'static str) {
        if tag.declared(prefix).or_else(|| self.resolve(prefix)) != Some(namespace) {
            tag.declare(prefix, namespace);
        }
    }

    fn resolve(&self, prefix: &str) -> Option<&str> {
        match self.scope.iter().rfind(|(other, _)| other == prefix) {
            Some((_, namespace)) => Some(namespace),
            None if prefix == "xml" => Some(XML),
            None => prefix.is_empty().then_some(""),
        }
    }

    pub(super) fn start(&mut self, tag: &Tag) -> Result<(), BodyEncodeError> {
        if self.open.len() == limits::DEPTH {
            return Err(BodyEncodeError::new(format!("its elements are nested more than {} deep", limits::DEPTH)));
        }
        self.open.push(self.scope.len());
        self.enter(tag)?;
        self.name(&ELEMENT, &tag.prefix, &tag.name)?;
        let mut names = HashSet::new();
        for (name, value) in &tag.attributes {
            if !names.insert(name) {
                return Err(BodyEncodeError::new(format!("the attribute {name} occurs twice")));
            }
            check_space(name, value)?;
            let (prefix, local) = split_name(name);
            self.name(&ATTRIBUTE, prefix, local)?;
            if value == "1" {
                self.bytes.push(ONE_TEXT);
            } else {
                self.chars(value, 0)?;
            }
        }
        for (prefix, namespace) in &tag.declarations {
            self.prefixed(SHORT_XMLNS, prefix, namespace);
        }
        self.check_size(0)
    }

    /// Brings the tag's declarations into scope.
    fn enter(&mut self, tag: &Tag) -> Result<(), BodyEncodeError> {
        let outer = self.scope.len();
        if outer + tag.declarations.len() > DECLARATIONS {
            return Err(BodyEncodeError::new(format!("it has more than {DECLARATIONS} namespaces in scope")));
        }
        for (prefix, namespace) in &tag.declarations {
            check_binding(prefix, namespace)?;
            let is_valid = (prefix.is_empty() || is_local_name(prefix))
                && self.scope[outer..].iter().all(|(other, _)| other != prefix);
            if !is_valid {
                return Err(BodyEncodeError::new(format!("the declaration of the prefix {prefix:?} is invalid")));
            }
            self.scope.push((prefix.to_string(), namespace.to_string()));
        }
        Ok(())
    }

    /// Writes text before a child element.
    pub(super) fn text(&mut self, text: &str) -> Result<(), BodyEncodeError> {
        if text.is_empty() { Ok(()) } else { self.chars(text, 0) }
    }

    /// Writes the last text of an element, and ends it.
    pub(super) fn end(&mut self, text: &str) -> Result<(), BodyEncodeError> {
        self.scope.truncate(self.open.pop().unwrap_or_default());
        if text.is_empty() {
            self.bytes.push(END_ELEMENT);
            return Ok(());
        }
        self.chars(text, WITH_END)
    }

    fn name(&mut self, records: &NameRecords, prefix: &str, name: &str) -> Result<(), BodyEncodeError> {
        if !is_local_name(name) {
            return Err(invalid_name(name));
        }
        if !prefix.is_empty() && self.resolve(prefix).is_none() {
            return Err(undeclared(prefix));
        }
        if let &[letter @ b'a'..=b'z'] = prefix.as_bytes() {
            let first = if dictionary(name).is_some() { records.letter_and_number } else { records.letter };
            self.bytes.push(first + (letter - b'a'));
            self.string_or_number(name);
        } else {
            self.prefixed(records.short, prefix, name);
        }
        Ok(())
    }

    fn prefixed(&mut self, short: u8, prefix: &str, string: &str) {
        self.bytes.push(short + u8::from(!prefix.is_empty()) + 2 * u8::from(dictionary(string).is_some()));
        if !prefix.is_empty() {
            push_string(&mut self.bytes, prefix);
        }
        self.string_or_number(string);
    }

    fn string_or_number(&mut self, string: &str) {
        match dictionary(string) {
            Some(number) => push_varint(&mut self.bytes, number),
            None => push_string(&mut self.bytes, string),
        }
    }

    fn chars(&mut self, text: &str, end: u8) -> Result<(), BodyEncodeError> {
        self.check_size(text.len())?;
        let (record, width) = match text.len() {
            ..0x100 => (CHARS_8, 1),
            0x100..0x1_0000 => (CHARS_16, 2),
            _ => (CHARS_32, 4),
        };
        self.bytes.push(record | end);
        self.bytes.extend(text.len().to_le_bytes().into_iter().take(width));
        self.bytes.extend_from_slice(text.as_bytes());
        Ok(())
    }

    fn check_size(&self, more: usize) -> Result<(), BodyEncodeError> {
        // Lengths are signed 32-bit numbers.
        let limit = self.limit.min(i32::MAX as usize);
        if self.used + self.bytes.len() + more > limit {
            return Err(BodyEncodeError::new(format!("its WCF message would be larger than {limit} bytes")));
        }
        Ok(())
    }
}

fn is_local_name(name: &str) -> bool {
    is_name(name) && !name.contains(':')
}

/// Returns the numbers of the strings that most calls have (MC-NBFS 2.1).
fn dictionary(string: &str) -> Option<usize> {
    Some(match string {
        "mustUnderstand" => 0x00,
        "Envelope" => 0x02,
        SOAP => 0x04,
        ADDRESSING => 0x06,
        "Header" => 0x08,
        "Action" => 0x0a,
        "To" => 0x0c,
        "Body" => 0x0e,
        SCHEMA_INSTANCE => 0x372,
        "nil" => 0x376,
        _ => return None,
    })
}

pub(super) fn push_string(bytes: &mut Vec<u8>, string: &str) {
    push_varint(bytes, string.len());
    bytes.extend_from_slice(string.as_bytes());
}

/// Appends a number in groups of seven bits, the lowest first.
pub(super) fn push_varint(bytes: &mut Vec<u8>, mut number: usize) {
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}
