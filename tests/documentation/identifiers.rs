//! Identifiers in backticks in the documentation exist in the code or configuration.

use std::collections::BTreeSet;
use std::fs;
use std::sync::LazyLock;

use msmq::wire::MessageClass;
use test_support::pages;

use crate::sources;

/// Names of other systems that the documents mention.
const FOREIGN: [&str; 2] = ["consumer_max_per_channel", "consumer_timeout"];
/// Names of earlier versions, for which the changelog has an upgrade step.
const REMOVED: [&str; 6] = [
    "body_not_restored",
    "charset_undeclared",
    "expiry_unprotected",
    "prefetch_changed",
    "signature_invalidated",
    "text_not_ascii",
];

#[test]
fn keys_of_the_configuration_that_are_named_exist() {
    let keys = ConfigKeys::read();
    // `directory.seen` is a file of the state directory.
    assert_known(100, |word| {
        as_key(word).filter(|_| word != "directory.seen").map(|(section, key)| keys.has(&section, &key))
    });
}

#[test]
fn classes_that_are_named_exist() {
    let known: BTreeSet<&str> = MessageClass::NAMED.iter().filter_map(|class| class.name()).collect();
    let is_class = |word: &str| (word.starts_with("NACK_") || word.starts_with("ACK_")) && !word.contains('…');
    assert_known(20, |word| is_class(word).then(|| known.contains(word)));
}

#[test]
fn metrics_that_are_named_are_in_the_list_of_metrics() {
    let known = metrics();
    let is_metric = |word: &str| word.starts_with("mqbridge_") && !word.ends_with('_') && !word.contains(".deb");
    assert_known(40, |word| is_metric(word).then(|| known.contains(word.split('{').next().unwrap())));
}

/// Asserts that the pages have more than `more_than` words of one kind, and that all exist. `exists` returns `None` for
/// words of other kinds.
fn assert_known(more_than: usize, exists: impl Fn(&str) -> Option<bool>) {
    let mut wrong = Vec::new();
    let mut found = 0;
    for page in pages::all() {
        for (line, word) in page.code_words() {
            let Some(exists) = exists(&word) else { continue };
            found += 1;
            if !exists {
                wrong.push(format!("{}:{line}: there is no {word}", page.name()));
            }
        }
    }
    assert!(found > more_than, "only {found} were found");
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

#[test]
fn words_with_an_underscore_occur_in_the_code() {
    let mut wrong = Vec::new();
    let mut found = 0;
    for page in pages::all() {
        for (line, word) in page.code_words() {
            // Skip name fragments such as `_total`.
            let is_name = word.trim_matches('_').contains('_')
                && word.chars().all(|letter| letter.is_ascii_lowercase() || letter == '_');
            if !is_name {
                continue;
            }
            found += 1;
            let is_history = page.name() == "CHANGELOG.md" && REMOVED.contains(&word.as_str());
            if !is_history && !FOREIGN.contains(&word.as_str()) && !occurs_in_code(&word) {
                wrong.push(format!("{}:{line}: {word}", page.name()));
            }
        }
    }
    assert!(found > 300, "only {found} words were found");
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

fn metrics() -> BTreeSet<String> {
    pages::first_column("| Metric |")
}

/// Parses `from.quota` or `[store] quota`, with or without a value, into section and key.
fn as_key(word: &str) -> Option<(String, String)> {
    const SECTIONS: [&str; 12] = [
        "from",
        "to",
        "security",
        "on_failure",
        "queue_manager",
        "store",
        "keys",
        "key_cache",
        "directory",
        "admin",
        "http",
        "log",
    ];
    let (section, rest) = match word.strip_prefix('[') {
        Some(rest) => rest.split_once("] ")?,
        None => word.split_once('.')?,
    };
    let key = rest.split(" =").next()?;
    // `store.redb` and `directory.toml` are files.
    let is_key = !["toml", "redb", "redb.restoring", "pid", "sock", "spare", "watermark", "queues", "password", ""]
        .contains(&key)
        && key.chars().all(|letter| letter.is_ascii_lowercase() || "_.".contains(letter));
    (SECTIONS.contains(&section) && is_key).then(|| (section.to_owned(), key.to_owned()))
}

/// The section and key pairs in the files of `config/`, which list every configuration key.
struct ConfigKeys(BTreeSet<(String, String)>);

impl ConfigKeys {
    fn read() -> Self {
        let mut keys = BTreeSet::new();
        for file in
            ["config/mqbridge.toml", "config/routes/orders.toml", "config/routes/replies.toml", "config/directory.toml"]
        {
            let mut section = String::new();
            for line in fs::read_to_string(file).unwrap().lines() {
                let line = line.trim_start_matches(['#', ' ']);
                if let Some(name) = line.strip_prefix('[') {
                    name.trim_start_matches('[').split(']').next().unwrap().clone_into(&mut section);
                } else if let Some((key, _)) = line.split_once(" = ").or(line.split_once("= "))
                    && key.trim().chars().all(|letter| letter.is_ascii_lowercase() || "_.".contains(letter))
                {
                    keys.insert((section.clone(), key.trim().to_owned()));
                }
            }
        }
        assert!(keys.len() > 90, "only {} keys were found", keys.len());
        Self(keys)
    }

    fn has(&self, section: &str, key: &str) -> bool {
        self.0.contains(&(section.to_owned(), key.to_owned()))
    }
}

/// Returns whether `word` occurs as a whole word in the source or configuration files.
fn occurs_in_code(word: &str) -> bool {
    static WORDS: LazyLock<BTreeSet<String>> = LazyLock::new(|| {
        let mut files =
            sources(&["src", "crates/msmq/src", "connectors", "examples", "tests/testkit/src", "crates/xtask/src"]);
        files.extend(["config/mqbridge.toml", "config/amqp10.toml", "config/directory.toml"].map(Into::into));
        let mut words = BTreeSet::new();
        for file in files {
            let text = fs::read_to_string(file).unwrap();
            for joints in ["_", "-"] {
                let is_part = |letter: char| letter.is_ascii_alphanumeric() || joints.contains(letter);
                words.extend(text.split(|letter| !is_part(letter)).map(str::to_owned));
            }
        }
        words
    });
    WORDS.contains(word)
}
