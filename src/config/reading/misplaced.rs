//! Finds the table that an unknown key belongs to. A line that is appended to a file lands in its last table.

use std::collections::{BTreeMap, BTreeSet};

use super::problem::{Problem, Severity, nearest};
use crate::text::Quoted;

/// A file may have hundreds of tables of one kind.
const TABLES_SHOWN: usize = 3;

/// The keys that the code has looked for in vain, with the headers of their tables. The top of a file has an empty header.
#[derive(Debug, Default)]
pub(in crate::config) struct UnsetKeys {
    all: TablesByKey,
    /// Only the tables that the file has.
    written: TablesByKey,
}

impl UnsetKeys {
    pub(in crate::config) fn insert(&mut self, header: &str, is_written: bool, key: &'static str) {
        self.all.insert(key, header);
        if is_written {
            self.written.insert(key, header);
        }
    }

    pub(super) fn merge(&mut self, other: Self) {
        for (key, headers) in other.all.0 {
            self.all.0.entry(key).or_default().extend(headers);
        }
    }
}

/// A search of all tables for each stray key would take quadratic time.
#[derive(Debug, Default)]
struct TablesByKey(BTreeMap<&'static str, BTreeSet<String>>);

impl TablesByKey {
    fn insert(&mut self, key: &'static str, header: &str) {
        self.0.entry(key).or_default().insert(header.to_owned());
    }

    /// Names the tables that lack `key`.
    fn places(&self, key: &str) -> Option<String> {
        let headers = self.0.get(key)?.iter().take(TABLES_SHOWN);
        let places: Vec<_> = headers.map(|header| if header.is_empty() { TOP } else { header }).collect();
        Some(places.join(" or "))
    }
}

const TOP: &str = "the top";

/// A key that may have been meant for another table.
#[derive(Debug)]
pub(in crate::config) struct StrayKey {
    pub(in crate::config) name: String,
    /// The header of the table that it is in.
    pub(in crate::config) header: String,
    pub(in crate::config) report: StrayReport,
}

#[derive(Debug)]
pub(in crate::config) enum StrayReport {
    /// The key is unknown. Holds the index of that error, and the keys that its table may have.
    Unknown(usize, Vec<&'static str>),
    /// Its table takes any name. Holds the warning, without a text.
    Name(Problem),
}

impl StrayKey {
    /// Points to a table of the key's own file. Returns `false` if there is none.
    pub(super) fn point_within(&self, unset: &UnsetKeys, problems: &mut Vec<Problem>) -> bool {
        let (places, is_certain) = match unset.written.places(&self.name) {
            Some(top) if top == TOP => ("the top of the file, above the first section".to_owned(), true),
            Some(places) => (places, true),
            None => match unset.all.places(&self.name) {
                Some(places) => (format!("a new section {places}"), false),
                None => return false,
            },
        };
        self.point_to(&places, is_certain, problems);
        true
    }

    /// Points to a table of another kind of `file`, if one has the key.
    pub(in crate::config) fn point_into(&self, file: &str, unset: &UnsetKeys, problems: &mut Vec<Problem>) {
        if let Some(places) = unset.all.places(&self.name) {
            self.point_to(&format!("{places} of {file}"), false, problems);
        }
    }

    /// Unless `is_certain`, the key may as well be a wrong guess at a key of its own table.
    fn point_to(&self, places: &str, is_certain: bool, problems: &mut Vec<Problem>) {
        let header = &self.header;
        let (index, valid) = match &self.report {
            StrayReport::Unknown(index, valid) => (*index, valid),
            StrayReport::Name(warning) => {
                let text = format!("is read as a name in {header}; if it is a key, move it to {places}");
                return problems.push(Problem { severity: Severity::Warning, text, ..warning.clone() });
            }
        };
        let Some(problem) = problems.get_mut(index) else { return };
        let here = if header.is_empty() { "at the top of the file".to_owned() } else { format!("in {header}") };
        let it = if places.starts_with(TOP) { "this line" } else { "it" };
        let otherwise = match nearest(&self.name, valid.iter().copied()) {
            _ if is_certain || valid.is_empty() => String::new(),
            Some(key) => format!(", or write {}", Quoted(key)),
            None => format!(", or write one of {}", valid.join(", ")),
        };
        problem.text = format!("unknown key {here}; move {it} to {places}{otherwise}");
    }
}
