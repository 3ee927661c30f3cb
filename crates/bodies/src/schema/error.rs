//! The errors of reading a schema, and of converting a body by it.

use std::borrow::Cow;
use std::fmt::Display;

use crate::{BodyDecodeError, BodyEncodeError};

/// The error for a schema that is malformed, incomplete, or uses what is not supported.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{file}{}: {problem}", line.map_or_default(|line| format!(", line {line}")))]
pub struct InvalidSchema {
    pub(super) file: String,
    pub(super) line: Option<u32>,
    pub(super) problem: String,
}

/// The error when a schema cannot convert a body faithfully. The text is a phrase for a log or a header, such as
/// "Order.Lines\[0\].Count is missing". It quotes no value, but may quote a name from the body.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct SchemaMismatch {
    text: String,
    redacted: String,
}

impl SchemaMismatch {
    /// Returns the text without any part of the body. It still names the member, as the schema does.
    pub fn redacted(&self) -> &str {
        &self.redacted
    }
}

/// A [`SchemaMismatch`] that still collects its path on the way out of the recursion.
#[derive(Debug)]
pub(super) enum Failure {
    Member { path: String, problem: Cow<'static, str>, quoted_name: Option<String>, advice: Option<&'static str> },
    Decode(BodyDecodeError),
    Encode(BodyEncodeError),
}

impl Failure {
    /// `problem` follows the name of the member, and must have no part of the body.
    pub(super) fn new(problem: impl Into<Cow<'static, str>>) -> Self {
        Self::Member { path: String::new(), problem: problem.into(), quoted_name: None, advice: None }
    }

    /// Like [`Self::new`], with a name from the body.
    pub(super) fn quoting(problem: &'static str, name: &str) -> Self {
        const LONGEST: usize = 100;
        let quoted_name = Some(name.chars().take(LONGEST).collect());
        Self::Member { path: String::new(), problem: problem.into(), quoted_name, advice: None }
    }

    /// Adds the likely reason or a remedy, unless the failure has one.
    pub(super) fn advising(mut self, text: &'static str) -> Self {
        if let Self::Member { advice, .. } = &mut self {
            advice.get_or_insert(text);
        }
        self
    }

    pub(super) fn in_member(self, name: &str) -> Self {
        self.within(format_args!(".{name}"))
    }

    pub(super) fn in_item(self, index: usize) -> Self {
        self.within(format_args!("[{index}]"))
    }

    fn within(mut self, step: impl Display) -> Self {
        if let Self::Member { path, .. } = &mut self {
            *path = format!("{step}{path}");
        }
        self
    }
}

impl From<BodyDecodeError> for Failure {
    fn from(error: BodyDecodeError) -> Self {
        Self::Decode(error)
    }
}

impl From<BodyEncodeError> for Failure {
    fn from(error: BodyEncodeError) -> Self {
        Self::Encode(error)
    }
}

impl From<Failure> for SchemaMismatch {
    fn from(failure: Failure) -> Self {
        let (text, may_quote) = match failure {
            Failure::Member { path, problem, quoted_name, advice } => {
                let subject = subject(&path);
                let name = quoted_name.map_or_default(|name| format!(": {name:?}"));
                let advice = advice.map_or_default(|advice| format!("; {advice}"));
                let text = format!("{subject} {problem}{name}{advice}");
                return Self { text, redacted: format!("{subject} {problem}{advice}") };
            }
            Failure::Decode(BodyDecodeError::Excessive(limit)) => (limit.into_owned(), false),
            Failure::Decode(BodyDecodeError::Malformed(why) | BodyDecodeError::Unsupported(why)) => {
                (why.to_string(), matches!(why, Cow::Owned(_)))
            }
            Failure::Encode(error) => (error.to_string(), error.may_quote_body()),
        };
        let redacted = if may_quote { "it is malformed".to_owned() } else { text.clone() };
        Self { text, redacted }
    }
}

/// Returns the end of a path, which must fit into a header.
fn subject(path: &str) -> Cow<'_, str> {
    const LONGEST: usize = 300;
    match path.trim_start_matches('.') {
        "" => "it".into(),
        path if path.len() > LONGEST => format!("…{}", &path[path.ceil_char_boundary(path.len() - LONGEST)..]).into(),
        path => path.into(),
    }
}

/// Limits the work for one body. Its size does not, because each object costs as much as its class has members.
pub(super) struct Effort(usize);

impl Effort {
    pub(super) const fn new() -> Self {
        Self(crate::limits::SCHEMA_STEPS)
    }

    pub(super) fn charge(&mut self, steps: usize) -> Result<(), Failure> {
        let exceeded = || BodyDecodeError::Excessive("it has too many objects for classes of this size".into());
        self.0 = self.0.checked_sub(steps).ok_or_else(exceeded)?;
        Ok(())
    }
}
