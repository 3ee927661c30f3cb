//! Parses the tables of events and fields in `docs/events.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::sync::LazyLock;

use serde_json::Value;

pub const DOCUMENT: &str = "docs/events.md";
/// The fields that the log can add to any line that has a GUID or a SID.
pub const NAMES: [&str; 3] = ["source_name", "sender_name", "queue_machine"];
pub const LEVELS: [&str; 5] = ["error", "warn", "info", "debug", "trace"];

/// The levels and fields of a log event, from the code or from the manual.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogEventSchema {
    pub levels: BTreeSet<String>,
    /// The fields that every line has.
    pub always: BTreeSet<String>,
    /// The optional fields.
    pub sometimes: BTreeSet<String>,
}

impl LogEventSchema {
    pub fn fields(&self) -> BTreeSet<String> {
        self.always.union(&self.sometimes).cloned().collect()
    }
}

/// Returns the events in all tables of [`DOCUMENT`] whose header starts with `| Event | Level | Fields |`.
pub fn events_of_document() -> BTreeMap<String, LogEventSchema> {
    let mut events = BTreeMap::new();
    for row in rows("| Event | Level | Fields |") {
        let cells: Vec<&str> = row.split('|').collect();
        let [_, names, levels, fields, ..] = cells.as_slice() else { panic!("{row}") };
        let levels: BTreeSet<_> = levels.split(',').map(|level| level.trim().to_owned()).collect();
        assert!(levels.iter().all(|level| LEVELS.contains(&level.as_str())), "{row}");
        let mut event = LogEventSchema { levels, ..LogEventSchema::default() };
        for (before, field) in quoted(fields) {
            let fields = if before.ends_with('(') { &mut event.sometimes } else { &mut event.always };
            assert!(fields.insert(field), "twice in {row}");
        }
        for (_, name) in quoted(names) {
            assert!(events.insert(name, event.clone()).is_none(), "a second row: {row}");
        }
    }
    events
}

/// Asserts that a line of the JSON log has the level and the fields of its event's row.
pub fn assert_documented(line: &Value) {
    static EVENTS: LazyLock<BTreeMap<String, LogEventSchema>> = LazyLock::new(events_of_document);
    let name = line["event"].as_str().unwrap();
    let faults = compare(name, line, &EVENTS[name]);
    assert!(faults.is_empty(), "{faults:?}: {line}");
}

/// Returns the differences between a log line and its documented row.
pub fn compare(name: &str, line: &Value, row: &LogEventSchema) -> Vec<String> {
    let mut faults = Vec::new();
    let level = line["level"].as_str().unwrap();
    if !row.levels.contains(level) {
        faults.push(format!("{name} is {level}"));
    }
    let ours = ["ts", "level", "event", "message"];
    let fields: BTreeSet<String> =
        line.as_object().unwrap().keys().filter(|field| !ours.contains(&field.as_str())).cloned().collect();
    for field in row.always.difference(&fields) {
        faults.push(format!("{name} may lack {field}: write it in parentheses"));
    }
    for field in fields.difference(&row.fields()).filter(|field| !NAMES.contains(&field.as_str())) {
        faults.push(format!("{name} has {field}"));
    }
    for (field, value) in line.as_object().unwrap() {
        if value.as_str() == Some("") {
            faults.push(format!("{name}: {field} is empty, and should be left out"));
        }
    }
    faults
}

/// Returns the field names that the glossary defines.
pub fn glossary() -> BTreeSet<String> {
    let names =
        |row: &String| quoted(row.split('|').nth(1).unwrap()).into_iter().map(|(_, name)| name).collect::<Vec<_>>();
    rows("| Field | Type |").iter().flat_map(names).collect()
}

/// Returns the rows of all tables with this header.
fn rows(head: &str) -> Vec<String> {
    let text = fs::read_to_string(crate::root().join(DOCUMENT)).unwrap();
    let mut rows = Vec::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        if line.starts_with(head) {
            rows.extend(lines.by_ref().skip(1).take_while(|line| line.starts_with('|')).map(str::to_owned));
        }
    }
    assert!(!rows.is_empty(), "no table {head}");
    rows
}

/// Returns each piece in backquotes, with the text before it.
fn quoted(text: &str) -> Vec<(&str, String)> {
    let pieces: Vec<&str> = text.split('`').collect();
    pieces.as_chunks::<2>().0.iter().map(|pair| (pair[0], pair[1].to_owned())).collect()
}
