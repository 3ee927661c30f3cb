//! A fault is classified by its type. Only the adapter of a library or a peer may read an error's text, because it has
//! nothing else.

use std::path::Path;

use crate::source::{self, SourceFile};

/// The files that may search the text of an error, and whose errors those are.
const ADAPTERS: [(&str, &str); 0] = [];

/// The names that errors and their texts have in this code.
const ERROR_NAMES: [&str; 9] =
    ["error", "reason", "why", "cause", "remedy", "fault", "failure", "problem", "complaint"];

/// Returns the searches in an error, and those for a phrase, whatever the text is called.
fn searches(source: &SourceFile) -> Vec<String> {
    let is_phrase = |argument: &str| {
        argument.starts_with('"') && argument.split(' ').filter(|word| word.contains(char::is_lowercase)).count() > 1
    };
    let found = source.searches.iter().filter(|search| {
        search.receiver.iter().any(|name| ERROR_NAMES.contains(&name.as_str())) || is_phrase(&search.argument)
    });
    found
        .map(|search| format!("{}: {}({})", source.file.display(), search.receiver.join("."), search.argument))
        .collect()
}

#[test]
fn only_adapters_read_the_text_of_an_error() {
    let is_adapter = |source: &SourceFile| ADAPTERS.iter().any(|(file, _)| source.file == Path::new(file));
    let (adapters, others): (Vec<_>, Vec<_>) = source::read("").into_iter().partition(|source| is_adapter(source));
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
