//! The files and tests named in `docs/development/conformance.md` exist, and it covers every MUST of the specification.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use test_support::pages::MarkdownPage;

/// The number of MUSTs in sections 2 and 3 of MS-MQQB. They occur in `SECTIONS` subsections.
const MUSTS: usize = 779;
const SECTIONS: usize = 110;

#[test]
fn every_must_has_a_row() {
    let sections = sections();
    let mut wrong = Vec::new();
    for section in &sections {
        let rows: usize = section.rows.iter().map(|row| row.musts).sum();
        if rows != section.musts {
            wrong.push(format!("{}: {} beside its name, {rows} in the rows", section.name, section.musts));
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
    assert_eq!(sections.len(), SECTIONS);
    assert_eq!(sections.iter().map(|section| section.musts).sum::<usize>(), MUSTS);
}

#[test]
fn the_summary_matches_the_rows() {
    let mut counted: BTreeMap<String, usize> = BTreeMap::new();
    for row in sections().into_iter().flat_map(|section| section.rows) {
        *counted.entry(row.kept).or_default() += row.musts;
    }
    let text = fs::read_to_string("docs/development/conformance.md").unwrap();
    let rows = text.lines().skip_while(|line| !line.starts_with("| Kept | MUST |")).skip(2);
    let told: BTreeMap<String, usize> = rows
        .take_while(|line| line.starts_with('|'))
        .map(|line| {
            let cells = cells(line);
            (cells[0].to_owned(), cells[1].parse().unwrap())
        })
        .collect();
    assert_eq!(counted, told);
}

#[test]
fn files_and_tests_that_are_named_exist() {
    let page = MarkdownPage::read(Path::new("docs/development/conformance.md"));
    let mut texts: BTreeMap<String, Option<String>> = BTreeMap::new();
    let mut wrong = Vec::new();
    let mut tests = 0;
    for (line, word) in page.code_words() {
        let (file, test) = word.split_once("::").map_or((word.as_str(), None), |(file, test)| (file, Some(test)));
        // Skip placeholders such as "src/…" in the introduction.
        if Path::new(file).extension().is_none_or(|end| end != "rs") || test == Some("…") {
            continue;
        }
        let text = texts.entry(file.to_owned()).or_insert_with(|| fs::read_to_string(file).ok());
        match (text, test) {
            (None, _) => wrong.push(format!("{line}: there is no {file}")),
            (Some(text), Some(test)) => {
                tests += 1;
                if !is_test(text, test) {
                    wrong.push(format!("{line}: {file} has no test {test}"));
                }
            }
            (Some(_), None) => {}
        }
    }
    assert!(tests > 300, "only {tests} tests were found");
    assert!(wrong.is_empty(), "docs/development/conformance.md:\n{}", wrong.join("\n"));
}

#[test]
fn satisfied_requirements_name_their_code_and_test() {
    let mut wrong = Vec::new();
    for section in sections() {
        for row in section.rows.iter().filter(|row| row.kept == "yes") {
            if !row.place.contains(".rs`") || (row.shown.is_empty() && section.name != "3.1.1.3 Queue Manager State") {
                wrong.push(format!("{}: {}", section.name, row.rule));
            }
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

struct ConformanceSection {
    name: String,
    musts: usize,
    rows: Vec<ConformanceRow>,
}

struct ConformanceRow {
    musts: usize,
    rule: String,
    kept: String,
    place: String,
    shown: String,
}

fn sections() -> Vec<ConformanceSection> {
    let mut sections: Vec<ConformanceSection> = Vec::new();
    for line in fs::read_to_string("docs/development/conformance.md").unwrap().lines() {
        let [section, musts, rule, code] = cells(line)[..] else { continue };
        let Ok(musts) = musts.parse() else { continue };
        if let Some(section) = section.strip_suffix(')') {
            let (name, musts) = section.rsplit_once(" (").unwrap();
            sections.push(ConformanceSection {
                name: name.to_owned(),
                musts: musts.parse().unwrap(),
                rows: Vec::new(),
            });
        }
        let kept = code.strip_prefix("**").map_or("yes", |marked| marked.split_once(":**").unwrap().0);
        let (place, shown) = code.split_once("<br>").unwrap_or((code, ""));
        let [rule, kept, place, shown] = [rule, kept, place, shown].map(str::to_owned);
        sections.last_mut().unwrap().rows.push(ConformanceRow { musts, rule, kept, place, shown });
    }
    sections
}

fn cells(line: &str) -> Vec<&str> {
    let row = line.strip_prefix('|').and_then(|row| row.strip_suffix('|')).unwrap_or_default();
    row.split('|').map(str::trim).collect()
}

/// Returns whether `text` defines a test function with this name.
fn is_test(text: &str, name: &str) -> bool {
    let Some(at) = text.find(&format!("fn {name}(")) else { return false };
    let before = &text[..at];
    let block = before.rfind("\n\n").map_or(before, |start| &before[start..]);
    block.contains("#[test]") || block.contains("#[tokio::test") || block.contains("proptest!") || is_property(before)
}

/// Returns whether `before` ends inside a `proptest!` block.
fn is_property(before: &str) -> bool {
    before.rfind("proptest! {").is_some_and(|at| !before[at..].contains("\n}\n"))
}
