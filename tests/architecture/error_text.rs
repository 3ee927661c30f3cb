//! A fault is classified by its type. Only the adapter of a library or a peer may read an error's text, because it has
//! nothing else.

use std::path::Path;

use crate::source::{self, Search, SourceFile};

/// The files that may search the text of an error.
const ADAPTERS: [&str; 15] = [
    // Brokers use one code for several causes.
    "connectors/amqp091/src/channels.rs",
    "connectors/amqp091/src/entity_checks.rs",
    "connectors/amqp091/src/error.rs",
    "connectors/amqp10/src/address.rs",
    "connectors/amqp10/src/error.rs",
    "connectors/amqp10/src/outcome.rs",
    "connectors/amqp10/src/receiver.rs",
    "connectors/amqp10/src/receiver/sessions.rs",
    // The errors of the TOML parser and of redb.
    "src/config/reading/raw.rs",
    "src/store/engine_errors.rs",
    // The answers of a bridge of an older version.
    "src/admin/client.rs",
    // These search for no wording of ours: for an operator's words, a label, numbers, and the name of a queue.
    "src/bridge/operator/queue_admin/filter.rs",
    "src/bridge/operator/queue_admin/set_aside.rs",
    "src/text.rs",
    "connectors/api/src/conformance/inlets.rs",
];

/// The names that errors and their texts have in this code.
const ERROR_NAMES: [&str; 9] =
    ["error", "reason", "why", "cause", "remedy", "fault", "failure", "problem", "complaint"];
const CONVERSIONS: [&str; 4] = ["to_string", "to_lowercase", "as_str", "text"];

/// Returns the searches in an error, and those for a phrase, whatever the text is called.
fn searches(source: &SourceFile) -> Vec<String> {
    let is_in_error = |search: &Search| {
        let name = search.receiver.iter().rev().skip(1).find(|name| !CONVERSIONS.contains(&name.as_str()));
        name.is_some_and(|name| ERROR_NAMES.contains(&name.as_str()))
    };
    let is_for_phrase = |search: &Search| {
        let literal = search.argument.strip_prefix('"').and_then(|rest| rest.split('"').next()).unwrap_or_default();
        literal.split(' ').filter(|word| word.chars().all(char::is_lowercase) && !word.is_empty()).count() > 1
    };
    let found = source.searches.iter().filter(|search| is_in_error(search) || is_for_phrase(search));
    found
        .map(|search| format!("{}: {}({})", source.file.display(), search.receiver.join("."), search.argument))
        .collect()
}

#[test]
fn only_adapters_read_the_text_of_an_error() {
    let is_adapter = |source: &SourceFile| ADAPTERS.iter().any(|file| source.file == Path::new(file));
    let (adapters, others): (Vec<_>, Vec<_>) = source::read("")
        .into_iter()
        .filter(|it| !it.file.starts_with("crates/xtask"))
        .partition(|source| is_adapter(source));
    let found: Vec<_> = others.into_iter().flat_map(searches).collect();
    assert!(found.is_empty(), "{found:#?}");
    let needed = adapters.into_iter().filter(|source| !searches(source).is_empty());
    assert_eq!(needed.count(), ADAPTERS.len(), "a file in the list reads no error");
}

#[test]
fn each_way_to_read_it_is_found() {
    for (code, count) in [
        ("if reason.contains(WORDS) {}", 1),
        ("let x = self.fault.reveal().reason.split_once(\"; \");", 1),
        ("f(error.to_string().starts_with(x))", 1),
        ("text.strip_prefix(\"the store is full\")", 1),
        ("name.strip_prefix(\"route \"); reasons.contains(&x); error.kind()", 0),
    ] {
        assert_eq!(searches(&SourceFile::parse(Path::new("src/new.rs"), code)).len(), count, "{code}");
    }
}
