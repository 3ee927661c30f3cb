//! `docs/configuration.md` is generated from the commented files in `config/`, and has every key that the bridge reads.

mod commented_file;
mod defaults;

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;

use self::commented_file::{CommentedFile, Entry, Key, Section};

const DOCUMENT: &str = "docs/configuration.md";
const BEGIN: &str = "<!-- generated from the files in config/ -->\n";
/// Each commented file, with its heading in the reference.
const FILES: [(&str, &str); 5] = [
    ("config/mqbridge.toml", "The main file"),
    ("config/amqp10.toml", "AMQP 1.0 connectors"),
    ("config/routes/orders.toml", "A route from MSMQ"),
    ("config/routes/replies.toml", "A route to MSMQ"),
    ("config/directory.toml", "The directory file"),
];
/// The tables whose second name the user chooses.
const NAMED: [&str; 3] = ["connectors", "machines", "foreign_computers"];

#[test]
fn the_reference_is_what_the_commented_files_say() {
    let document = fs::read_to_string(DOCUMENT).unwrap();
    let (introduction, written) = document.split_once(BEGIN).unwrap();
    let generated: String = FILES.iter().map(|(file, heading)| chapter(file, heading)).collect();
    if std::env::var_os("MQBRIDGE_WRITE_REFERENCE").is_some() {
        return fs::write(DOCUMENT, [introduction, BEGIN, &generated].concat()).unwrap();
    }
    assert!(written == generated, "run: MQBRIDGE_WRITE_REFERENCE=1 cargo test --test documentation key_reference");
}

/// The error for an unknown key lists the keys that its table may have.
#[test]
fn every_key_that_the_bridge_reads_is_in_the_reference() {
    const UNKNOWN: &str = "zzzzzzzz = 1\n";
    let tables = |tables: &[&str]| tables.iter().fold(UNKNOWN.to_owned(), |text, it| format!("{text}{it}\n{UNKNOWN}"));
    let main = tables(&[
        "[queue_manager]\nname = 'a'",
        "[store]",
        "[keys]",
        "[key_cache]",
        "[admin]",
        "[http]",
        "[log]",
        "[machines.m]",
        "[foreign_computers.f]",
        "[directory]\nkind = 'ldap'",
        "[connectors.rabbit]\ntype = 'amqp091'",
        "[connectors.rabbit.management]",
        "[connectors.bus]\ntype = 'amqp10'",
        "[connectors.a]\ntype = 'amqp10'\n[connectors.a.entra]\nmethod = 'client-secret'",
        "[connectors.b]\ntype = 'amqp10'\n[connectors.b.entra]\nmethod = 'workload-identity'",
        "[connectors.c]\ntype = 'amqp10'\n[connectors.c.entra]\nmethod = 'managed-identity'",
    ]);
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir(folder.path().join("routes")).unwrap();
    for (file, text) in [
        ("mqbridge.toml", main),
        ("routes/a.toml", tables(&["[from]\nqueue = 'a'", "[to]\nconnector = 'rabbit'", "[security]", "[on_failure]"])),
        ("routes/b.toml", tables(&["[from]\nqueue = 'b'\nmachine = 'm'", "[to]\nconnector = 'bus'"])),
        ("routes/c.toml", tables(&["[from]\nconnector = 'rabbit'", "[to]\nqueue = '{reply_to}'", "[security]"])),
    ] {
        fs::write(folder.path().join(file), text).unwrap();
    }
    let problems =
        mqbridge::internals::config::load(&folder.path().join("mqbridge.toml"), |_| None).unwrap_err().to_string();
    let lists = problems.lines().filter_map(|line| Some(line.split_once(" may have ")?.1));
    let keys: Vec<_> = lists.flat_map(|list| list.split(", ")).collect();
    assert!(keys.len() > 200, "{problems}");
    let mut described = BTreeSet::new();
    for (file, _) in FILES {
        for (path, _) in CommentedFile::read(file).keys() {
            described.extend(path.split('.').map(str::to_owned));
        }
    }
    let missing: Vec<_> = keys.into_iter().filter(|key| !described.contains(*key)).collect();
    assert!(missing.is_empty(), "not in the commented files: {missing:?}");
}

fn chapter(file: &str, heading: &str) -> String {
    let CommentedFile { introduction, active_lines, mut sections } = CommentedFile::read(file);
    let mut text = format!("\n## {heading}\n\n{}\n", markdown(&introduction));
    if !active_lines.is_empty() {
        write!(text, "\nFor example:\n\n```toml\n{}\n```\n", active_lines.join("\n").replace("\n[", "\n\n[")).unwrap();
    }
    write!(text, "\nThe commented file [{file}](../{file}) also has all of the following keys.\n").unwrap();
    // TOML needs the keys without a section first, but fewer readers need them.
    sections.rotate_left(1);
    text.extend(sections.iter().filter(|section| !section.entries.is_empty()).map(section));
    text
}

fn section(Section { header, description, entries }: &Section) -> String {
    let mut text = if header.is_empty() {
        "\n### Keys before the first section\n".to_owned()
    } else {
        format!("\n### `{}`\n", general(header))
    };
    if !description.is_empty() {
        write!(text, "\n{}\n", markdown(description)).unwrap();
    }
    for entry in entries {
        match entry {
            Entry::Heading(heading) => write!(text, "\n#### {heading}\n").unwrap(),
            Entry::Key(key) => {
                if !text.ends_with("|\n") {
                    text += "\n| Key | Default | Meaning |\n| --- | --- | --- |\n";
                }
                text += &row(header, key);
            }
        }
    }
    text
}

/// Replaces the example's name in a header such as `[connectors.rabbit]`.
fn general(header: &str) -> String {
    let mut parts: Vec<_> = header[1..header.len() - 1].split('.').collect();
    if NAMED.contains(&parts[0]) {
        parts[1] = "NAME";
    }
    format!("[{}]", parts.join("."))
}

fn row(header: &str, key: &Key) -> String {
    let name = if header == "[addresses]" { "NAME" } else { &key.name };
    let default = match key.literal_default() {
        Some(value) if key.default == format!("`{value}`.") => format!("`{value}`"),
        _ if key.default == "Required." => "**Required**".to_owned(),
        _ => markdown(&key.default).replacen("Required", "**Required**", 1),
    };
    let example = if key.is_example { format!(" Example: `{} = {}`", key.name, key.value) } else { String::new() };
    format!("| `{name}` | {default} | {}{example} |\n", markdown(&key.description))
}

/// Escapes a comment outside its code spans, and turns the names of pages into links.
fn markdown(comment: &str) -> String {
    let word = |word: &str| {
        if let Some((before, rest)) = word.split_once("docs/")
            && let Some((page, after)) = rest.split_once(".md")
        {
            let text = fs::read_to_string(format!("docs/{page}.md")).unwrap();
            let title = text.lines().next().unwrap().trim_start_matches("# ");
            return format!("{before}[{title}]({page}.md){after}");
        }
        word.chars().flat_map(|letter| "\\|<*$".contains(letter).then_some('\\').into_iter().chain([letter])).collect()
    };
    let piece = |(index, piece): (usize, &str)| {
        if index % 2 == 1 { piece.to_owned() } else { piece.split(' ').map(word).collect::<Vec<_>>().join(" ") }
    };
    comment.split('`').enumerate().map(piece).collect::<Vec<_>>().join("`")
}
