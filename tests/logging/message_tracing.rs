//! Reproduces the two example messages of `docs/log.md` and compares their log lines with the document,
//! ignoring times, ports and durations.

use crate::harness::capture;
use crate::harness::log_examples::{DOCUMENT, INWARD, both_messages};

/// A parsed log line in text format.
#[derive(Debug, PartialEq, Eq)]
struct TextLogLine {
    level: String,
    event: String,
    fields: Vec<(String, String)>,
    sentence: String,
}

impl TextLogLine {
    fn parse(line: &str) -> Self {
        let (head, fields) = line.split_once("  event=").expect(line);
        let (time, rest) = head.split_once(' ').unwrap();
        let (level, sentence) = rest.trim_start().split_once(' ').unwrap();
        assert!(time.parse::<jiff::Timestamp>().is_ok(), "{line}");
        let mut words = fields.split(' ');
        let event = words.next().unwrap();
        let mut fields: Vec<(String, String)> = Vec::new();
        for word in words {
            match word.split_once('=') {
                Some((name, value)) if !name.contains('"') => fields.push((name.to_owned(), value.to_owned())),
                // This word continues a quoted value.
                _ => {
                    let value = &mut fields.last_mut().unwrap().1;
                    value.push(' ');
                    value.push_str(word);
                }
            }
        }
        Self { level: level.to_owned(), event: event.to_owned(), fields, sentence: sentence.to_owned() }
    }

    /// Masks the fields that vary between runs.
    fn essence(mut self) -> Self {
        for (name, value) in &mut self.fields {
            if ["peer", "elapsed_ms", "age_s"].contains(&name.as_str()) {
                value.clear();
            }
        }
        self
    }
}

/// Returns the example log lines in the document.
fn shown_in_document() -> Vec<String> {
    let text = std::fs::read_to_string(DOCUMENT).unwrap();
    let blocks = text.split("```").skip(1).step_by(2).filter_map(|block| block.strip_prefix("text\n"));
    blocks.flat_map(str::lines).map(str::to_owned).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_documented_log_lines_match_the_real_log() {
    let outward = both_messages().await;
    let lines = |id: &str| {
        let lines = capture::text().into_iter().filter(|line| line.contains(id)).collect::<Vec<_>>();
        let mut lines: Vec<_> = lines.iter().map(|line| TextLogLine::parse(line).essence()).collect();
        // Publishing does not wait for `message_stored` to be logged, so that line may come late.
        lines.sort_by_key(|line| line.event != "message_stored");
        // Collapse repeated publish attempts.
        while lines.len() > 4 && lines[1..3] == lines[3..5] {
            lines.drain(1..3);
        }
        lines
    };
    let happened: Vec<_> = lines(INWARD).into_iter().chain(lines(outward)).collect();
    let shown = shown_in_document();
    let documented: Vec<_> = shown.iter().map(|line| TextLogLine::parse(line).essence()).collect();
    assert_eq!(
        happened,
        documented,
        "{}",
        capture::text()
            .iter()
            .filter(|l| l.contains(INWARD) || l.contains(outward))
            .cloned()
            .collect::<Vec<_>>()
            .join("\n")
    );
}
