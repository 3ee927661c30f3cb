//! `docs/configuration.md` is generated from the commented files in `config/`, and has every key that the bridge reads.

use std::fmt::Write as _;
use std::fs;

use mqbridge::config::Settings;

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
    let generated: String = FILES.iter().map(|(file, heading)| section(file, heading)).collect();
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
    let problems = Settings::load(&folder.path().join("mqbridge.toml"), |_| None).unwrap_err().to_string();
    let lists = problems.lines().filter_map(|line| Some(line.split_once(" may have ")?.1));
    let keys: Vec<_> = lists.flat_map(|list| list.split(", ")).collect();
    assert!(keys.len() > 200, "{problems}");
    let document = fs::read_to_string(DOCUMENT).unwrap();
    let is_described = |key: &&str| {
        [
            format!("`{key} ="),
            format!(".{key} ="),
            format!("`{key}."),
            format!(".{key}]"),
            format!("[{key}]"),
            format!("[{key}."),
        ]
        .iter()
        .any(|form| document.contains(form))
    };
    let missing: Vec<_> = keys.into_iter().filter(|key| !is_described(key)).collect();
    assert!(missing.is_empty(), "not in the commented files: {missing:?}");
}

/// A line of a commented file.
enum Line<'a> {
    Blank,
    Table(&'a str),
    /// `KEY = VALUE`, whether or not it is commented out, and the comment beside it.
    Key(&'a str, &'a str),
    Comment(&'a str),
    /// More of the comment beside the last key.
    Continuation(&'a str),
}

impl<'a> Line<'a> {
    fn parse(line: &'a str) -> Self {
        let text = line.trim_start().trim_start_matches('#').trim();
        let (code, beside) = text.split_once(" # ").map_or((text, ""), |(code, beside)| (code.trim(), beside));
        if line.is_empty() {
            Self::Blank
        } else if line.starts_with(' ') {
            Self::Continuation(text)
        } else if !code.parse::<toml::Table>().is_ok_and(|table| !table.is_empty()) {
            Self::Comment(text)
        } else if code.starts_with('[') {
            Self::Table(code)
        } else {
            Self::Key(code, beside)
        }
    }
}

/// Keys that share a description.
#[derive(Default)]
struct Row {
    keys: Vec<String>,
    description: String,
}

struct Table {
    header: String,
    description: String,
    rows: Vec<Row>,
}

fn parse(text: &str) -> Vec<Table> {
    let mut tables = vec![Table { header: String::new(), description: String::new(), rows: Vec::new() }];
    let (mut comment, mut shares_description) = (String::new(), false);
    // The first paragraph describes the file, as the introduction of the reference does.
    for line in text.lines().skip_while(|line| !line.is_empty()).map(Line::parse) {
        let table = tables.last_mut().unwrap();
        match line {
            Line::Blank => {
                assert!(comment.is_empty(), "this comment belongs to no key: {comment}");
                shares_description = false;
            }
            Line::Comment(text) => comment.extend([text, " "]),
            Line::Continuation(text) => table.rows.last_mut().unwrap().description.extend([text, " "]),
            Line::Table(header) => {
                let description = std::mem::take(&mut comment);
                tables.push(Table { header: general(header), description, rows: Vec::new() });
                shares_description = false;
            }
            Line::Key(code, beside) => {
                if !(shares_description && comment.is_empty() && beside.is_empty()) {
                    let description = format!("{}{beside} ", std::mem::take(&mut comment));
                    table.rows.push(Row { description, ..Row::default() });
                }
                table.rows.last_mut().unwrap().keys.push(format!("`{code}`"));
                shares_description = beside.is_empty();
            }
        }
    }
    tables
}

/// Replaces the example's name in a header such as `[connectors.rabbit]`.
fn general(header: &str) -> String {
    let mut parts: Vec<_> = header[1..header.len() - 1].split('.').collect();
    if NAMED.contains(&parts[0]) {
        parts[1] = "NAME";
    }
    format!("[{}]", parts.join("."))
}

fn section(file: &str, heading: &str) -> String {
    let mut text = format!("\n## {heading}\n\nThe commented file is [{file}](../{file}).\n");
    for Table { header, description, rows } in parse(&fs::read_to_string(file).unwrap()) {
        if !header.is_empty() {
            write!(text, "\n### `{header}`\n").unwrap();
        }
        if !description.is_empty() {
            write!(text, "\n{}\n", markdown(&description)).unwrap();
        }
        if !rows.is_empty() {
            text += "\n| Key, with its default or an example | Meaning |\n| --- | --- |\n";
        }
        for Row { keys, description } in rows {
            writeln!(text, "| {} | {} |", keys.join("<br>"), markdown(&description)).unwrap();
        }
    }
    text
}

/// Escapes a comment, and turns the names of pages into links.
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
    comment.split_whitespace().map(word).collect::<Vec<_>>().join(" ")
}
