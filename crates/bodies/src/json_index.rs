//! An index of the values in a JSON text, for reading them in any order.

use std::borrow::Cow;

use serde::de::IgnoredAny;

use crate::encode_error::BodyEncodeError;
use crate::limits;

#[derive(Debug)]
pub(crate) struct JsonIndex<'a> {
    json: &'a str,
    /// The values in document order. An object is followed by its alternating names and values, an array by its
    /// elements.
    values: Vec<ValueLocation>,
}

#[derive(Debug, Clone, Copy)]
struct ValueLocation {
    start: u32,
    /// The index of the first value after this one and its children.
    next: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Value<'a> {
    Object,
    Array,
    /// A string, including its quotes.
    String(&'a str),
    /// A number, `true`, `false` or `null`.
    Word(&'a str),
}

impl Value<'_> {
    pub(crate) const NULL: Self = Self::Word("null");
}

/// The name of an object's member, and the index of its value.
pub(crate) type Member<'a> = (Cow<'a, str>, usize);

impl<'a> JsonIndex<'a> {
    pub(crate) fn read(json: &'a str) -> Result<Self, BodyEncodeError> {
        // Validate first, so that the scan below can assume well-formed JSON.
        serde_json::from_str::<IgnoredAny>(json)
            .map_err(|error| BodyEncodeError::about_form(format!("it is not JSON: {error}")))?;
        if u32::try_from(json.len()).is_err() {
            return Err(BodyEncodeError::new("it is larger than 4 GiB"));
        }
        let mut values = Vec::<ValueLocation>::new();
        let mut open = Vec::<u32>::new();
        let mut at = 0;
        while let Some(byte) = json.as_bytes().get(at) {
            let number = values.len() as u32;
            match byte {
                b'{' | b'[' | b'"' | b'-' | b'0'..=b'9' | b'a'..=b'z' => {
                    values.push(ValueLocation { start: at as u32, next: number + 1 });
                }
                b'}' | b']' => {
                    if let Some(value) = open.pop() {
                        values[value as usize].next = number;
                    }
                }
                _ => {}
            }
            at += match byte {
                b'{' | b'[' => {
                    open.push(number);
                    if open.len() > limits::DEPTH {
                        return Err(BodyEncodeError::about_form(format!(
                            "its values are nested more than {} deep",
                            limits::DEPTH
                        )));
                    }
                    1
                }
                b'}' | b']' | b',' | b':' | b' ' | b'\t' | b'\r' | b'\n' => 1,
                _ => scalar(&json[at..]).len(),
            };
        }
        Ok(Self { json, values })
    }

    pub(crate) fn value(&self, value: usize) -> Value<'a> {
        let text = &self.json[self.values[value].start as usize..];
        match text.as_bytes().first() {
            Some(b'{') => Value::Object,
            Some(b'[') => Value::Array,
            Some(b'"') => Value::String(scalar(text)),
            _ => Value::Word(scalar(text)),
        }
    }

    /// Unlike [`Self::value`], this does not read a long string to its end.
    pub(crate) fn is_null(&self, value: usize) -> bool {
        self.json.as_bytes().get(self.values[value].start as usize) == Some(&b'n')
    }

    /// Returns the elements of an array, or the alternating names and values of an object.
    pub(crate) fn children(&self, parent: usize) -> impl Iterator<Item = usize> + '_ {
        let end = self.values[parent].next as usize;
        let mut next = parent + 1;
        std::iter::from_fn(move || {
            let child = (next < end).then_some(next)?;
            next = self.values[child].next as usize;
            Some(child)
        })
    }

    /// Returns the names and values of an object.
    pub(crate) fn members(&self, object: usize) -> Result<Vec<Member<'a>>, BodyEncodeError> {
        let mut members = Vec::new();
        let mut children = self.children(object);
        while let (Some(name), Some(value)) = (children.next(), children.next()) {
            if let Value::String(name) = self.value(name) {
                members.push((unescaped(name)?, value));
            }
        }
        Ok(members)
    }
}

/// Returns the string (with its quotes) or literal at the start of `text`.
fn scalar(text: &str) -> &str {
    let bytes = text.as_bytes();
    let mut end = 1;
    if bytes.first() == Some(&b'"') {
        while let Some(byte) = bytes.get(end) {
            end += match byte {
                b'\\' => 2,
                b'"' => return &text[..=end],
                _ => 1,
            };
        }
    }
    while bytes.get(end).is_some_and(|byte| !b",:]} \t\r\n".contains(byte)) {
        end += 1;
    }
    text.get(..end).unwrap_or(text)
}

/// Returns the text of a [`Value::String`].
pub(crate) fn unescaped(string: &str) -> Result<Cow<'_, str>, BodyEncodeError> {
    if let Some(text) = string.get(1..string.len().saturating_sub(1)).filter(|text| !text.contains('\\')) {
        return Ok(text.into());
    }
    serde_json::from_str(string)
        .map(Cow::Owned)
        .map_err(|_| BodyEncodeError::new("it has a string with an unpaired surrogate"))
}
