use std::collections::HashMap;
use std::error::Error;
use std::fmt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize, Serializer};

use crate::text::{Escaped, Quoted};

/// More lines would push the first ones, which often cause the others, off the screen.
pub(crate) const PROBLEMS_SHOWN: usize = 50;

/// Returns the line that follows the shown ones of `count` problems, if there are more.
pub(crate) fn omitted(count: usize) -> Option<String> {
    (count > PROBLEMS_SHOWN).then(|| {
        format!(
            "and {} more; at most {PROBLEMS_SHOWN} problems are shown, and check --json lists all",
            count - PROBLEMS_SHOWN
        )
    })
}

/// An error or warning about the configuration.
///
/// Prints as one line: `config/routes/orders.toml:7: to.connector: there is no connector "rabit"; did you mean
/// "rabbit"?`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// Whether this is an error or a warning.
    pub severity: Severity,
    /// The file that has the problem.
    #[serde(serialize_with = "as_shown")]
    pub file: PathBuf,
    /// The line, starting at 1. `None` if there is none, as for a missing section.
    pub line: Option<u32>,
    /// The key, including its sections, such as `to.connector`.
    pub key: Option<String>,
    /// What is wrong, and how to fix it.
    pub text: String,
}

/// The severity of a [`Problem`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// The bridge doesn't start.
    Error,
    /// The bridge starts, but probably does not do what was intended.
    Warning,
}

/// Serializes a path lossily, because JSON can't represent names that are not Unicode.
fn as_shown<S: Serializer>(path: &Path, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&path.display())
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", Escaped(&self.file.to_string_lossy()))?;
        if let Some(line) = self.line {
            write!(f, ":{line}")?;
        }
        f.write_str(": ")?;
        if self.severity == Severity::Warning {
            f.write_str("warning: ")?;
        }
        if let Some(key) = &self.key {
            write!(f, "{}: ", Escaped(key))?;
        }
        write!(f, "{}", Escaped(&self.text))
    }
}

/// All errors and warnings of a configuration, in file order, so that they can be fixed in one pass.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Problems(Vec<Problem>);

impl Problems {
    /// Sorts by file, line and key; errors and warnings stay mixed, as they are in the files.
    pub(crate) fn sorted(mut found: Vec<Problem>, files: &[PathBuf]) -> Self {
        let ranks: HashMap<_, _> = files.iter().enumerate().rev().map(|(rank, file)| (file, rank)).collect();
        let rank = |problem: &Problem| ranks.get(&problem.file).copied().unwrap_or(usize::MAX);
        found.sort_by(|a, b| {
            (rank(a), &a.file, a.line, &a.key, a.severity).cmp(&(rank(b), &b.file, b.line, &b.key, b.severity))
        });
        found.dedup();
        Self(found)
    }

    /// Appends `others` to these problems.
    #[must_use]
    pub fn and(mut self, others: Self) -> Self {
        self.0.extend(others.0);
        self
    }

    /// Returns the errors, which prevent the bridge from starting.
    pub fn errors(&self) -> impl Iterator<Item = &Problem> {
        self.0.iter().filter(|problem| problem.severity == Severity::Error)
    }

    /// Returns the warnings.
    pub fn warnings(&self) -> impl Iterator<Item = &Problem> {
        self.0.iter().filter(|problem| problem.severity == Severity::Warning)
    }

    /// Returns all errors and warnings.
    pub fn iter(&self) -> impl Iterator<Item = &Problem> {
        self.0.iter()
    }

    /// Returns whether there are no errors.
    pub fn is_fine(&self) -> bool {
        self.errors().next().is_none()
    }
}

/// Prints one line for each problem, up to a limit. Warnings get the room that the errors leave.
impl fmt::Display for Problems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut errors = 0..self.errors().count().min(PROBLEMS_SHOWN);
        let mut warnings = errors.end..PROBLEMS_SHOWN;
        let shown = self.0.iter().filter(|problem| match problem.severity {
            Severity::Error => errors.next().is_some(),
            Severity::Warning => warnings.next().is_some(),
        });
        for (index, problem) in shown.enumerate() {
            if index > 0 {
                f.write_str("\n")?;
            }
            problem.fmt(f)?;
        }
        omitted(self.0.len()).map_or(Ok(()), |line| write!(f, "\n{line}"))
    }
}

impl Error for Problems {}

/// Returns a hint for `DOMAIN\name` or `private$\test` in double quotes, where TOML reads the backslash as an escape.
/// Returns `None` for other text.
pub(crate) fn with_backslash(text: &str) -> Option<String> {
    const ESCAPES: [(char, char, &str); 6] = [
        ('\u{8}', 'b', "backspace"),
        ('\t', 't', "tab"),
        ('\n', 'n', "line feed"),
        ('\u{c}', 'f', "form feed"),
        ('\r', 'r', "carriage return"),
        ('\u{1b}', 'e', "control character"),
    ];
    if text.starts_with(char::is_control) || text.ends_with(char::is_control) {
        return None;
    }
    let is_of_name = |letter: char| letter.is_alphanumeric() || "-_.$\\:=".contains(letter);
    let (mut meant, mut first) = (String::new(), None);
    for found in text.chars() {
        match ESCAPES.iter().find(|(control, ..)| *control == found) {
            Some((_, letter, what)) => {
                first = first.or(Some((letter, what)));
                meant.extend(['\\', *letter]);
            }
            None if is_of_name(found) => meant.push(found),
            None => return None,
        }
    }
    first.map(|(letter, what)| {
        format!("in double quotes \\{letter} is a {what}; write the name in single quotes: '{meant}'")
    })
}

/// Returns the closest valid name, if at most a third of its characters differ, ignoring case.
pub(crate) fn nearest<'a>(given: &str, valid: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let given = given.to_lowercase();
    valid
        .into_iter()
        .map(|name| (strsim::osa_distance(&given, &name.to_lowercase()), name))
        .filter(|(distance, name)| *distance <= (name.chars().count() / 3).max(1))
        .min()
        .map(|(_, name)| name)
}

/// Returns the suffix for an error about an invalid name: the closest valid name, or else the list of all.
pub(crate) fn suggestion<'a>(given: &str, valid: impl IntoIterator<Item = &'a str>, otherwise: &str) -> String {
    let mut valid: Vec<&str> = valid.into_iter().collect();
    valid.sort_unstable();
    match nearest(given, valid.iter().copied()) {
        Some(name) => format!("; did you mean {}?", Quoted(name)),
        None if valid.is_empty() => String::new(),
        None => format!("; {otherwise} {}", valid.join(", ")),
    }
}
