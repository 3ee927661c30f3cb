//! The strings that binary XML refers to by number.

use std::sync::LazyLock;

use crate::cursor::Cursor;
use crate::decode_error::{BodyDecodeError, excessive, malformed};
use crate::limits;

/// The static dictionary, which has the even numbers; one string per line (MC-NBFS 2.1).
static STATIC: LazyLock<Vec<&str>> = LazyLock::new(|| include_str!("dictionary.txt").lines().collect());

#[derive(Default)]
pub(super) struct Dictionary<'a> {
    /// The session's strings, which have the odd numbers (MC-NBFSE 2.1).
    session: Vec<&'a str>,
}

impl<'a> Dictionary<'a> {
    pub(super) fn read_table(&mut self, cursor: &mut Cursor<'a>) -> Result<(), BodyDecodeError> {
        let mut table = Cursor { body: cursor.text_bytes()?, at: 0 };
        while table.peek().is_some() {
            if self.session.len() == limits::NAMES {
                return excessive(format!("its WCF session has more than {} strings", limits::NAMES));
            }
            self.session.push(table.text()?);
        }
        Ok(())
    }

    /// Reads a dictionary number and returns its string.
    pub(super) fn string(&self, cursor: &mut Cursor) -> Result<&'a str, BodyDecodeError> {
        let number = cursor.varint()?;
        let strings = if number.is_multiple_of(2) { STATIC.as_slice() } else { self.session.as_slice() };
        match strings.get(number / 2) {
            Some(string) => Ok(string),
            None => malformed(format!("string {number} of its WCF dictionary is missing")),
        }
    }
}
