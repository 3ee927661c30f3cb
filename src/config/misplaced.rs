//! Finds the table that an unknown key belongs to. A line that is appended to a file lands in its last table.

use std::collections::{BTreeMap, BTreeSet};

use super::problem::{Problem, Quoted, Severity, nearest};

/// A file may have hundreds of tables of one kind.
const TABLES_SHOWN: usize = 3;

/// The keys that the code has looked for in vain, by the header of their table. The top of a file has an empty header.
#[derive(Debug, Default)]
pub(super) struct UnsetKeys(BTreeMap<String, Table>);

#[derive(Debug, Default)]
struct Table {
    is_written: bool,
    keys: BTreeSet<&'static str>,
}

impl UnsetKeys {
    pub(super) fn insert(&mut self, header: &str, is_written: bool, key: &'static str) {
        match self.0.get_mut(header) {
            Some(table) => drop(table.keys.insert(key)),
            None => drop(self.0.insert(header.to_owned(), Table { is_written, keys: [key].into() })),
        }
    }

    pub(super) fn merge(&mut self, other: Self) {
        for (header, table) in other.0 {
            self.0.entry(header).or_default().keys.extend(table.keys);
        }
    }

    /// Names the tables that lack `key` and pass `filter`.
    fn places(&self, key: &str, filter: impl Fn(&Table) -> bool) -> Option<String> {
        let tables = self.0.iter().filter(|(_, table)| table.keys.contains(key) && filter(table));
        let places: Vec<_> = tables.map(|(header, _)| if header.is_empty() { TOP } else { header }).collect();
        (!places.is_empty()).then(|| places.into_iter().take(TABLES_SHOWN).collect::<Vec<_>>().join(" or "))
    }
}

const TOP: &str = "the top";

/// A key that may have been meant for another table.
#[derive(Debug)]
pub(super) struct StrayKey {
    pub(super) name: String,
    /// The header of the table that it is in.
    pub(super) header: String,
    pub(super) report: StrayReport,
}

#[derive(Debug)]
pub(super) enum StrayReport {
    /// The key is unknown. Holds the index of that error, and the keys that its table may have.
    Unknown(usize, Vec<&'static str>),
    /// Its table takes any name. Holds the warning, without a text.
    Name(Problem),
}

impl StrayKey {
    /// Points to a table of the key's own file. Returns `false` if there is none.
    pub(super) fn point_within(&self, unset: &UnsetKeys, problems: &mut Vec<Problem>) -> bool {
        let (places, is_certain) = match unset.places(&self.name, |table| table.is_written) {
            Some(top) if top == TOP => ("the top of the file, above the first section".to_owned(), true),
            Some(places) => (places, true),
            None => match unset.places(&self.name, |_| true) {
                Some(places) => (format!("a new section {places}"), false),
                None => return false,
            },
        };
        self.point_to(&places, is_certain, problems);
        true
    }

    /// Points to a table of another kind of `file`, if one has the key.
    pub(super) fn point_into(&self, file: &str, unset: &UnsetKeys, problems: &mut Vec<Problem>) {
        if let Some(places) = unset.places(&self.name, |_| true) {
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
