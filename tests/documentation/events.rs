//! `docs/events.md` matches the events, levels and fields that the code logs. The tests tokenize the `tracing` calls
//! and parse the document's tables.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use proc_macro2::{Delimiter, TokenStream, TokenTree};
use test_support::event_docs::{DOCUMENT, LEVELS, LogEventSchema, NAMES, events_of_document, glossary};

use super::{pages, sources};

/// The source directories that contain log calls.
const ROOTS: [&str; 6] = [
    "src",
    "crates/msmq/src",
    "connectors/api/src",
    "connectors/amqp091/src",
    "connectors/amqp10/src",
    "connectors/entra/src",
];

const WARNINGS: &str = "src/telemetry/warnings.rs";

/// A call of one of `tracing`'s macros.
#[derive(Debug, PartialEq, Eq)]
struct TracingCall {
    level: String,
    event: Option<String>,
    fields: BTreeSet<String>,
}

#[test]
fn every_event_is_documented_with_its_levels_and_fields_and_nothing_else_is() {
    let (code, document) = (events_of_code(), events_of_document());
    let names = |events: &BTreeMap<String, LogEventSchema>| events.keys().cloned().collect::<BTreeSet<_>>();
    let (written, documented) = (names(&code), names(&document));
    let missing: Vec<_> = written.difference(&documented).collect();
    let gone: Vec<_> = documented.difference(&written).collect();
    assert!(missing.is_empty(), "not in {DOCUMENT}: {missing:?}");
    assert!(gone.is_empty(), "in {DOCUMENT}, and logged nowhere: {gone:?}");
    let mut faults = Vec::new();
    for (name, event) in &code {
        let row = &document[name];
        if event.levels != row.levels {
            faults.push(format!("{name}: levels {:?}, documented {:?}", event.levels, row.levels));
        }
        if event.fields() != row.fields() {
            faults.push(format!("{name}: fields {:?}, documented {:?}", event.fields(), row.fields()));
        }
        // A field that every call passes may still be absent from a line if it is an `Option`.
        if !row.always.is_subset(&event.always) {
            let wrong: Vec<_> = row.always.difference(&event.always).collect();
            faults.push(format!("{name}: {wrong:?} are not in every line: write them in parentheses"));
        }
    }
    assert!(faults.is_empty(), "{DOCUMENT} differs from the code:\n{}", faults.join("\n"));
}

#[test]
fn every_field_is_in_the_glossary_and_nothing_else_is() {
    let mut used = BTreeSet::new();
    for event in events_of_code().values() {
        used.extend(event.fields());
    }
    // Add the fields that the log formatter and rate limiter write.
    used.extend(["ts", "level", "event", "message", "suppressed", "message_ids"].map(str::to_owned));
    used.extend(NAMES.map(str::to_owned));
    assert_eq!(used, glossary());
}

/// Log consumers depend on these field names.
#[test]
fn well_known_log_fields_keep_their_names() {
    let known = glossary();
    for name in [
        "event",
        "route",
        "queue",
        "peer",
        "source_machine",
        "message_id",
        "sender_id",
        "class",
        "reason",
        "outcome",
        "attempt",
        "elapsed_ms",
    ] {
        assert!(known.contains(name), "{name}");
    }
}

/// Every example log line in the documentation matches the levels and fields of its event.
#[test]
fn every_line_of_the_log_in_a_document_has_its_fields_and_no_others() {
    let (events, mut faults, mut count) = (events_of_document(), Vec::new(), 0);
    for page in pages::all() {
        for block in &page.blocks {
            for (index, line) in block.text.lines().enumerate() {
                let Some(TextLogLine { level, event, fields }) = TextLogLine::read(line) else { continue };
                count += 1;
                let place = format!("{}:{}: {event}", page.name(), block.line + index);
                let Some(known) = events.get(&event) else {
                    faults.push(format!("{place}: there is no such event"));
                    continue;
                };
                let lacking: Vec<_> = known.always.difference(&fields).collect();
                // The rate limiter can add `suppressed` to any line.
                let unknown: Vec<_> =
                    fields.difference(&known.fields()).filter(|field| *field != "suppressed").cloned().collect();
                if !known.levels.contains(&level) || !lacking.is_empty() || !unknown.is_empty() {
                    faults.push(format!("{place}: at {level}, lacks {lacking:?}, has {unknown:?} besides"));
                }
            }
        }
    }
    assert!(count >= 10, "only {count} lines were found");
    assert!(faults.is_empty(), "{DOCUMENT} knows other events:\n{}", faults.join("\n"));
}

/// A parsed log line in the `text` format.
struct TextLogLine {
    level: String,
    event: String,
    fields: BTreeSet<String>,
}

impl TextLogLine {
    /// Parses `TIME LEVEL SENTENCE  event=EVENT FIELD=VALUE …`. Values with spaces are quoted.
    fn read(line: &str) -> Option<Self> {
        let (time, rest) = line.split_once(' ')?;
        let is_time = time.len() == "2026-11-30T19:26:48.820Z".len() && time.ends_with('Z') && time.contains('T');
        let (level, rest) = is_time.then(|| rest.trim_start().split_once(' ')).flatten()?;
        // A line in another layout has no known event.
        let rest = rest.split_once("  event=").map_or("?", |(_, rest)| rest);
        let (event, mut rest) = rest.split_once(' ').unwrap_or((rest, ""));
        let in_sentence: &[&str] = match event {
            "problem_opened" | "problem_continues" => &["cause", "effect", "remedy"],
            "problem_closed" => &["cause"],
            _ => &[],
        };
        let mut fields: BTreeSet<_> = in_sentence.iter().map(|field| (*field).to_owned()).collect();
        while let Some((name, value)) = rest.split_once('=').filter(|(name, _)| !name.contains(' ')) {
            fields.insert(name.to_owned());
            let mut is_quoted = false;
            let mut is_escaped = false;
            let end = value.find(|letter| {
                is_quoted ^= letter == '"' && !is_escaped;
                is_escaped = letter == '\\' && !is_escaped && is_quoted;
                letter == ' ' && !is_quoted
            });
            rest = value[end.unwrap_or(value.len())..].strip_prefix(' ').unwrap_or_default();
        }
        Some(Self { level: level.to_ascii_lowercase(), event: event.to_owned(), fields })
    }
}

#[test]
fn a_text_log_line_is_parsed() {
    let line = r#"2026-11-30T19:27:29.840Z  WARN the sentence has e=f  event=x a=b=c;d reason="a \"b c=\\" z=1"#;
    let TextLogLine { level, event, fields } = TextLogLine::read(line).unwrap();
    let fields: Vec<_> = fields.iter().map(String::as_str).collect();
    assert_eq!((level.as_str(), event.as_str(), fields), ("warn", "x", vec!["a", "reason", "z"]));
    assert!(TextLogLine::read("mqbridge status --json").is_none());
}

/// A message can be traced by its ID from end to end.
#[test]
fn every_message_lifecycle_event_has_the_message_id_and_its_route_or_destination() {
    let code = events_of_code();
    let life = [
        "message_stored",
        "message_duplicate",
        "message_refused",
        "message_held",
        "sequence_gap",
        "sequence_stale",
        "signature_verified",
        "message_published",
        "message_retried",
        "message_confirmed",
        "headers_unparsed",
        "message_set_aside",
        "message_dead_lettered",
    ];
    for name in life {
        for field in ["message_id", "route", "source_machine"] {
            assert!(code[name].always.contains(field), "{name} lacks {field}");
        }
    }
    // Several routes can share an outgoing queue, so these events have no route; `message_taken` links the ID to it.
    for name in ["message_sent", "message_not_sent", "message_delivered", "message_not_delivered"] {
        assert!(code[name].always.contains("message_id"), "{name}");
    }
    for field in ["route", "queue", "message_id", "foreign_id", "correlation_id"] {
        assert!(code["message_taken"].always.contains(field), "message_taken lacks {field}");
    }
}

#[test]
fn a_refusal_or_a_dead_letter_is_never_below_warn() {
    let code = events_of_code();
    for (name, event) in &code {
        let is_one = ["_refused", "dead_letter", "_set_aside", "_not_sent", "_not_delivered"]
            .iter()
            .any(|part| name.contains(part));
        let below = ["info", "debug", "trace"].iter().any(|level| event.levels.contains(*level));
        // A trace report is not an application message, so its loss may be logged at a lower level.
        assert!(!(is_one && below) || name == "report_not_sent", "{name}: {:?}", event.levels);
    }
}

/// Returns every event in the code, merged from all its call sites.
fn events_of_code() -> BTreeMap<String, LogEventSchema> {
    let mut calls = Vec::new();
    for file in sources(&ROOTS) {
        let text = fs::read_to_string(&file).unwrap();
        let tokens: TokenStream = text.parse().unwrap_or_else(|error| panic!("{}: {error}", file.display()));
        collect(&tokens.into_iter().collect::<Vec<_>>(), &file, &mut calls);
    }
    // Guard against a style change that makes the parser miss the calls.
    assert!(calls.len() > 100, "{}", calls.len());
    let mut events: BTreeMap<String, LogEventSchema> = BTreeMap::new();
    for (file, call) in calls {
        let name = call.event.unwrap_or_else(|| panic!("a line without `event` in {file}: {:?}", call.fields));
        let is_new = !events.contains_key(&name);
        let event = events.entry(name).or_default();
        let (in_both, in_one): (BTreeSet<_>, BTreeSet<_>) = if is_new {
            (call.fields, BTreeSet::new())
        } else {
            let both = event.always.intersection(&call.fields).cloned().collect();
            (both, event.always.symmetric_difference(&call.fields).cloned().collect())
        };
        event.levels.insert(call.level);
        event.always = in_both;
        event.sometimes.extend(in_one);
        event.sometimes.retain(|field| !event.always.contains(field));
    }
    // Also find events that the logger writes directly, without a macro.
    let by_hand: Vec<String> = sources(&ROOTS)
        .iter()
        .flat_map(|file| {
            let text = fs::read_to_string(file).unwrap();
            let names = text.split("event: \"").skip(1).map(|rest| rest.split('"').next().unwrap().to_owned());
            names.collect::<Vec<_>>()
        })
        .collect();
    assert_eq!(by_hand, ["log_lines_lost"]);
    let event = LogEventSchema {
        levels: BTreeSet::from(["warn".to_owned()]),
        always: BTreeSet::from(["lost".to_owned()]),
        sometimes: BTreeSet::new(),
    };
    events.insert("log_lines_lost".to_owned(), event);
    let table = fs::read_to_string(WARNINGS).unwrap();
    let copied = table.split("const ALERT_FIELDS").nth(1).unwrap().split_once("];").unwrap().0;
    let alert = LogEventSchema {
        levels: BTreeSet::from(["error".to_owned()]),
        always: BTreeSet::from(["warning".to_owned()]),
        sometimes: copied.split('"').skip(1).step_by(2).map(str::to_owned).collect(),
    };
    events.extend(table.split("=> \"").skip(1).map(|rest| (rest.split('"').next().unwrap().to_owned(), alert.clone())));
    events
}

#[test]
fn the_table_of_warnings_decides_for_each_whether_it_is_a_loss() {
    let table = fs::read_to_string(WARNINGS).unwrap();
    let rows: Vec<_> = table.lines().filter_map(|line| line.strip_prefix("    (\"")?.split('"').next()).collect();
    let warnings = events_of_code().into_iter().filter(|(_, event)| event.levels.contains("warn"));
    let warnings: Vec<_> = warnings.map(|(name, _)| name).collect();
    assert_eq!(rows, warnings, "{WARNINGS} needs one row for each warning, in alphabetical order");
}

/// Recursively collects the `tracing` calls in a token sequence, skipping test modules.
fn collect(tokens: &[TokenTree], file: &Path, calls: &mut Vec<(String, TracingCall)>) {
    let mut rest = tokens;
    while let Some((first, behind)) = rest.split_first() {
        if let Some(behind) = after_tests(rest) {
            rest = behind;
            continue;
        }
        if let Some((level, arguments)) = call(rest) {
            calls.push((file.display().to_string(), parse(level, arguments)));
        }
        if let TokenTree::Group(group) = first {
            collect(&group.stream().into_iter().collect::<Vec<_>>(), file, calls);
        }
        rest = behind;
    }
}

/// If the tokens start with `#[cfg(test)] mod … { … }`, returns the tokens after it.
fn after_tests(tokens: &[TokenTree]) -> Option<&[TokenTree]> {
    let [hash, TokenTree::Group(attribute), ..] = tokens else { return None };
    if !is_punct(hash, '#') || attribute.to_string().replace(' ', "") != "[cfg(test)]" {
        return None;
    }
    let is_body = |token: &TokenTree| matches!(token, TokenTree::Group(group) if group.delimiter() == Delimiter::Brace);
    let end = tokens.iter().position(|token| is_body(token) || is_punct(token, ';'))?;
    tokens.get(end + 1..)
}

/// If the tokens start with a call such as `tracing::warn!(…)`, returns its level and arguments.
fn call(tokens: &[TokenTree]) -> Option<(&'static str, TokenStream)> {
    let [TokenTree::Ident(path), a, b, TokenTree::Ident(level), bang, TokenTree::Group(arguments), ..] = tokens else {
        return None;
    };
    let level = LEVELS.into_iter().find(|known| level == known)?;
    let is_call = path == "tracing" && is_punct(a, ':') && is_punct(b, ':') && is_punct(bang, '!');
    is_call.then(|| (level, arguments.stream()))
}

fn parse(level: &str, arguments: TokenStream) -> TracingCall {
    let tokens: Vec<TokenTree> = arguments.into_iter().collect();
    let mut found = TracingCall { level: level.to_owned(), event: None, fields: BTreeSet::new() };
    for argument in tokens.split(|token| is_punct(token, ',')) {
        match argument {
            [] => {}
            [TokenTree::Ident(name), equals, TokenTree::Literal(value)] if name == "event" && is_punct(equals, '=') => {
                found.event = Some(value.to_string().trim_matches('"').to_owned());
            }
            // A field is written as `name = value`, or as the shorthand `name`.
            [TokenTree::Ident(name), equals, ..] if is_punct(equals, '=') => {
                found.fields.insert(name.to_string().trim_start_matches("r#").to_owned());
            }
            [TokenTree::Ident(name)] => {
                found.fields.insert(name.to_string());
            }
            // The message literal ends the fields; only format arguments follow.
            [TokenTree::Literal(_), ..] => break,
            other => panic!("not understood in a call of tracing: {:?}", TokenStream::from_iter(other.to_vec())),
        }
    }
    found
}

fn is_punct(token: &TokenTree, character: char) -> bool {
    matches!(token, TokenTree::Punct(punct) if punct.as_char() == character)
}

#[test]
fn tracing_calls_are_found_in_any_syntactic_position() {
    let text = r#"
        //! tracing::warn!(event = "in_documentation");
        fn f() {
            if x { tracing::info!(event = "a", b, c = %d.e(1, 2), f = ?g, r#type = "x", "sentence {} {h}", i, h = 3); }
            match y { Err(error) => tracing::debug!(event = "k", reason = "a, b = \"c\"",), _ => {} }
            let s = "tracing::warn!(event = \"in_text\")"; // tracing::warn!(event = "in_comment")
            tracing::enabled!(tracing::Level::DEBUG);
        }
        #[cfg(test)]
        mod tests { fn g() { tracing::warn!(event = "in_tests"); } }
        fn h() { tracing::error!(event = "last", "x") }
    "#;
    let mut calls = Vec::new();
    let tokens: TokenStream = text.parse().unwrap();
    collect(&tokens.into_iter().collect::<Vec<_>>(), Path::new("x"), &mut calls);
    let found: Vec<_> = calls
        .iter()
        .map(|(_, call)| {
            let fields: Vec<_> = call.fields.iter().map(String::as_str).collect();
            (call.level.as_str(), call.event.as_deref().unwrap(), fields.join(" "))
        })
        .collect();
    assert_eq!(
        found,
        [("info", "a", "b c f type".to_owned()), ("debug", "k", "reason".to_owned()), ("error", "last", String::new())]
    );
}
