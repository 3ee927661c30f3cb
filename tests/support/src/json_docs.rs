//! Compares the `--json` output of commands with the table of fields in `docs/command-line.md`.

use std::collections::BTreeSet;

use serde_json::Value;

const DOCUMENT: &str = "docs/command-line.md";

/// A documented field, and the names of its nested fields.
#[derive(Debug, PartialEq, Eq)]
struct DocumentedField {
    name: String,
    within: BTreeSet<String>,
}

/// Returns the commands that the table lists.
pub fn commands() -> BTreeSet<String> {
    rows().into_iter().map(|(command, _)| command).collect()
}

/// Asserts that the output has exactly the fields in the command's row, with the nested fields given in parentheses.
/// `condition` selects an alternative list of fields that follows a semicolon in the row.
pub fn compare(command: &str, condition: &str, printed: &Value) {
    let (_, cell) = rows().into_iter().find(|(name, _)| name == command).unwrap_or_else(|| panic!("no row {command}"));
    let (always, others) = cell.split_once(';').unwrap_or((&cell, ""));
    let mut expected = fields(always);
    if !condition.is_empty() {
        let other = others.split(';').find(|other| other.contains(condition)).unwrap_or_else(|| panic!("{cell}"));
        if !other.contains(" also ") {
            expected.clear();
        }
        expected.extend(fields(other));
    }
    let objects = match (always.trim_start().starts_with("a list"), printed) {
        (true, Value::Array(objects)) => objects.iter().collect(),
        (false, object) => vec![object],
        (true, other) => panic!("{command} prints no list: {other}"),
    };
    assert!(!objects.is_empty(), "{command} has printed nothing to compare");
    let names: BTreeSet<_> = expected.iter().map(|field| field.name.clone()).collect();
    for object in objects {
        assert_eq!(keys(object), names, "{command} {condition}: {object}");
        for DocumentedField { name, within } in expected.iter().filter(|field| !field.within.is_empty()) {
            let inner = &object[name];
            for inner in inner.as_array().map_or(std::slice::from_ref(inner), Vec::as_slice) {
                // For a field that is not an object, the parentheses hold a description.
                if inner.is_object() {
                    assert_eq!(&keys(inner), within, "{command}, {name}: {inner}");
                }
            }
        }
    }
}

fn keys(object: &Value) -> BTreeSet<String> {
    object.as_object().unwrap_or_else(|| panic!("no object: {object}")).keys().cloned().collect()
}

fn rows() -> Vec<(String, String)> {
    let text = std::fs::read_to_string(DOCUMENT).unwrap();
    let table = text.lines().skip_while(|line| *line != "| Command | Object |").skip(2);
    let rows: Vec<_> = table
        .take_while(|line| line.starts_with('|'))
        .map(|line| {
            let cells: Vec<_> = line.trim_matches('|').split(" | ").map(str::trim).collect();
            let [command, object] = cells.as_slice() else { panic!("{line}") };
            (command.trim_matches('`').to_owned(), (*object).to_owned())
        })
        .collect();
    assert!(rows.len() > 20, "{rows:?}");
    rows
}

/// Parses the fields of a table cell: names in backquotes, each followed by its nested fields in parentheses. Deeper
/// levels are ignored.
fn fields(cell: &str) -> Vec<DocumentedField> {
    let mut fields: Vec<DocumentedField> = Vec::new();
    let mut depth = 0;
    for (index, piece) in cell.split('`').enumerate() {
        if index % 2 == 0 {
            depth += piece.matches('(').count();
            depth -= piece.matches(')').count();
            continue;
        }
        match (depth, fields.last_mut()) {
            // A command-line option that the sentence mentions, not a field.
            (0, _) if piece.starts_with("--") => {}
            (0, _) => fields.push(DocumentedField { name: piece.to_owned(), within: BTreeSet::new() }),
            (1, Some(field)) => {
                field.within.insert(piece.to_owned());
            }
            _ => {}
        }
    }
    fields
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_is_parsed_into_nested_fields() {
        let read = fields("`a`, `b` (`c` (`d`), `e`), with `--x` also `f`");
        let read: Vec<_> = read.iter().map(|field| (field.name.as_str(), field.within.len())).collect();
        assert_eq!(read, [("a", 0), ("b", 2), ("f", 0)]);
    }
}
