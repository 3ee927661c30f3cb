//! The log queries in the manual use only names that the log has.

use test_support::event_docs::{events_of_document, glossary};

use crate::harness::log_examples::blocks;

const ALERT_FILES: [&str; 2] = ["config/journald/mqbridge-alerts.sh", "config/rsyslog/mqbridge.conf"];

/// The field and event names in the snippets for jq and the journal all exist, and so do those in
/// the example files for alerts.
#[test]
fn every_name_in_a_snippet_exists() {
    let (fields, events) = (glossary(), events_of_document());
    let mut known = 0;
    let files = ALERT_FILES.map(|file| ("sh".to_owned(), std::fs::read_to_string(file).unwrap()));
    for (kind, body) in blocks().into_iter().chain(files) {
        if kind != "sh" {
            continue;
        }
        for (prefix, is_upper) in [("MQBRIDGE_", true), ("event == \"", false), ("event=\"", false)] {
            for piece in body.split(prefix).skip(1) {
                let end = piece.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(piece.len());
                let name = piece[..end].to_ascii_lowercase();
                if prefix.starts_with("event") {
                    assert!(events.contains_key(&name), "{name} in {body}");
                } else {
                    assert!(fields.contains(&name), "{name} in {body}");
                    if let (true, "event", Some(value)) = (is_upper, name.as_str(), piece[end..].strip_prefix('=')) {
                        let end = value.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(value.len());
                        assert!(events.contains_key(&value[..end]), "{value}");
                    }
                }
                known += 1;
            }
        }
        // Find field paths such as `.route` at the start of a word.
        for word in body.split(|c: char| c.is_whitespace() || "{([,|'\"".contains(c)) {
            let Some(path) = word.strip_prefix('.') else { continue };
            let end = path.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(path.len());
            let name = &path[..end];
            if !name.is_empty() && name.starts_with(|c: char| c.is_ascii_lowercase()) {
                assert!(fields.contains(name), ".{name} in {body}");
                known += 1;
            }
        }
    }
    assert!(known > 20, "{known}");
}
