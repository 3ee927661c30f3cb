//! A streaming JSON writer with size and depth limits. It needs no tree of values.

use std::ops::Range;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;

use crate::decode_error::{BodyDecodeError, excessive};
use crate::limits;

#[derive(Debug)]
pub(crate) struct JsonWriter {
    text: Vec<u8>,
    limit: usize,
    /// Whether the next value must be preceded by a comma.
    follows: bool,
    /// The number of open brackets.
    depth: usize,
}

impl JsonWriter {
    pub(crate) fn new(limit: usize) -> Self {
        Self { text: Vec::new(), limit, follows: false, depth: 0 }
    }

    pub(crate) fn into_text(self) -> Vec<u8> {
        self.text
    }

    pub(crate) fn clear(&mut self) {
        self.text.clear();
        self.follows = false;
        self.depth = 0;
    }

    /// Returns the number of open brackets.
    pub(crate) fn depth(&self) -> usize {
        self.depth
    }

    pub(crate) fn position(&self) -> usize {
        self.text.len()
    }

    /// Writes again what was written between two positions: a value, or the members of an object.
    pub(crate) fn repeat(&mut self, written: Range<usize>) -> Result<(), BodyDecodeError> {
        let written = self.without_comma(written);
        if !written.is_empty() {
            self.room(written.len())?;
            self.text.extend_from_within(written);
        }
        Ok(())
    }

    /// Turns the simple value that was written since `start` into the name of a member, and returns that in quotes.
    pub(crate) fn make_key(&mut self, start: usize) -> &[u8] {
        let start = self.without_comma(start..self.text.len()).start;
        if self.text.get(start) != Some(&b'"') {
            self.text.insert(start, b'"');
            self.text.push(b'"');
        }
        self.text.push(b':');
        self.follows = false;
        &self.text[start..self.text.len() - 1]
    }

    fn without_comma(&self, written: Range<usize>) -> Range<usize> {
        let has_comma = !written.is_empty() && self.text.get(written.start) == Some(&b',');
        written.start + usize::from(has_comma)..written.end
    }

    /// Continues the non-empty object or array that was just closed.
    pub(crate) fn reopen(&mut self) {
        self.text.pop();
        self.depth += 1;
    }

    /// Opens an object or array. The depth limit also stops values that contain themselves.
    pub(crate) fn open(&mut self, bracket: char) -> Result<(), BodyDecodeError> {
        if self.depth == limits::DEPTH {
            return excessive(format!("its JSON would be nested more than {} deep", limits::DEPTH));
        }
        self.depth += 1;
        self.raw(bracket.encode_utf8(&mut [0; 4]))?;
        self.follows = false;
        Ok(())
    }

    pub(crate) fn close(&mut self, bracket: char) -> Result<(), BodyDecodeError> {
        self.depth = self.depth.saturating_sub(1);
        self.follows = false;
        self.raw(bracket.encode_utf8(&mut [0; 4]))
    }

    pub(crate) fn key(&mut self, parts: &[&str]) -> Result<(), BodyDecodeError> {
        match parts {
            [key] => self.string(key)?,
            parts => self.string(&parts.concat())?,
        }
        self.text.push(b':');
        self.follows = false;
        Ok(())
    }

    /// Writes text that is already JSON: a number, `true` or `null`.
    pub(crate) fn raw(&mut self, json: &str) -> Result<(), BodyDecodeError> {
        self.room(json.len())?;
        self.text.extend_from_slice(json.as_bytes());
        Ok(())
    }

    pub(crate) fn string(&mut self, text: &str) -> Result<(), BodyDecodeError> {
        self.room(text.len())?;
        // Writing to memory cannot fail.
        serde_json::to_writer(&mut self.text, text)
            .map_err(|error| BodyDecodeError::Unsupported(error.to_string().into()))
    }

    pub(crate) fn number(&mut self, number: impl Into<i128>) -> Result<(), BodyDecodeError> {
        self.raw(&number.into().to_string())
    }

    /// Writes the shortest digits that round-trip. NaN and infinities become strings, since JSON has no literals for
    /// them.
    pub(crate) fn double(&mut self, number: f64) -> Result<(), BodyDecodeError> {
        match not_finite(number) {
            Some(word) => self.string(word),
            None => self.raw(&serde_json::to_string(&number).unwrap_or_default()),
        }
    }

    pub(crate) fn single(&mut self, number: f32) -> Result<(), BodyDecodeError> {
        match not_finite(number.into()) {
            Some(word) => self.string(word),
            None => self.raw(&serde_json::to_string(&number).unwrap_or_default()),
        }
    }

    pub(crate) fn base64(&mut self, bytes: &[u8]) -> Result<(), BodyDecodeError> {
        self.string(&BASE64_STANDARD.encode(bytes))
    }

    fn room(&mut self, length: usize) -> Result<(), BodyDecodeError> {
        if self.follows {
            self.text.push(b',');
        }
        self.follows = true;
        if self.text.len() + length > self.limit {
            return excessive(format!("its JSON would be larger than {} bytes", self.limit));
        }
        Ok(())
    }
}

/// Returns .NET's name for NaN or an infinity; `None` for a finite number.
pub(crate) fn not_finite(number: f64) -> Option<&'static str> {
    match number {
        number if number.is_nan() => Some("NaN"),
        f64::INFINITY => Some("Infinity"),
        f64::NEG_INFINITY => Some("-Infinity"),
        _ => None,
    }
}
