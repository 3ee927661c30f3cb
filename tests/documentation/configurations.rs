//! Every TOML block in the documentation is a valid configuration or configuration fragment.

use std::fs;
use std::path::Path;

use mqbridge::internals::config;
use mqbridge::internals::directory::file::FileDirectory;
use test_support::pages;
use toml::{Table, Value};

/// Base configuration into which fragments are merged.
const PROCESS: &str = r#"
[queue_manager]
name = "bridge01"
[directory]
kind = "file"
[connectors.bus]
type = "amqp10"
uris = ["amqp://127.0.0.1"]
[foreign_computers.warehouse]
[machines.win01]
user = "bridge"
password = "secret"
[connectors.rabbit]
type = "amqp091"
uris = ["amqp://guest:guest@127.0.0.1:5672/%2f"]
"#;
const ROUTE: &str = r#"
[from]
queue = 'private$\orders'
[to]
connector = "rabbit"
exchange = "orders"
routing_key = "orders"
"#;
const RETURN_ROUTE: &str = r#"
[from]
connector = "rabbit"
queue = "replies"
[to]
queue = 'DIRECT=OS:win01\private$\replies'
"#;

#[test]
fn every_block_of_toml_is_read_without_an_error() {
    let mut wrong = Vec::new();
    let mut read = 0;
    for page in pages::all() {
        // Blocks marked `toml,other` belong to other programs.
        for block in page.blocks.iter().filter(|block| block.language == "toml") {
            read += 1;
            if let Err(why) = is_read(&block.text) {
                wrong.push(format!("{}:{}: {why}", page.name(), block.line));
            }
        }
    }
    assert!(read > 10, "only {read} blocks were found");
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

/// The kind of configuration file that a block belongs to, inferred from its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ConfigFileKind {
    Process,
    Route,
    ReturnRoute,
    Directory,
}

impl ConfigFileKind {
    fn of(block: &Table) -> Result<Self, String> {
        const PROCESS: [&str; 13] = [
            "routes_dir",
            "foreign_computers",
            "addresses",
            "queue_manager",
            "store",
            "keys",
            "key_cache",
            "machines",
            "directory",
            "connectors",
            "admin",
            "http",
            "log",
        ];
        const ROUTE: [&str; 8] = ["shared", "required", "declare", "log_level", "from", "to", "security", "on_failure"];
        const DIRECTORY: [&str; 3] = ["user", "machine", "queue"];
        let all_of = |known: &[&str]| block.keys().all(|key| known.contains(&key.as_str()));
        let has = |section: &str, key: &str| block.get(section).is_some_and(|value| value.get(key).is_some());
        // These keys occur only in routes to MSMQ.
        let back = has("from", "connector")
            || ["queue", "delivery", "ack", "dead_letter", "body_type", "time_to_reach_queue"]
                .iter()
                .any(|key| has("to", key));
        match () {
            () if block.is_empty() => Err("it is empty".to_owned()),
            () if all_of(&PROCESS) => Ok(Self::Process),
            () if all_of(&ROUTE) && back => Ok(Self::ReturnRoute),
            () if all_of(&ROUTE) => Ok(Self::Route),
            () if all_of(&DIRECTORY) => Ok(Self::Directory),
            () => Err("its keys are of no file of the bridge, or of several".to_owned()),
        }
    }
}

fn is_read(text: &str) -> Result<(), String> {
    let block: Table = text.parse().map_err(|error: toml::de::Error| error.to_string())?;
    let kind = ConfigFileKind::of(&block)?;
    let scratch = tempfile::tempdir().unwrap();
    let write = |name: &str, table: &Table| fs::write(scratch.path().join(name), table.to_string()).unwrap();
    let piece_of = |route_context: &str| {
        let mut whole: Table = route_context.parse().unwrap();
        merge(&mut whole, block.clone());
        whole
    };
    fs::create_dir(scratch.path().join("routes")).unwrap();
    write("mqbridge.toml", &PROCESS.parse().unwrap());
    write("routes/it.toml", &ROUTE.parse().unwrap());
    write("directory.toml", &Table::new());
    fs::write(scratch.path().join("order.xsd"), test_support::oracles::bodies::SHOP_SCHEMA).unwrap();
    match kind {
        ConfigFileKind::Process => write("mqbridge.toml", &piece_of(PROCESS)),
        ConfigFileKind::Route if block.get("to").is_some_and(|to| to.get("address").is_some()) => {
            write("routes/it.toml", &block);
        }
        ConfigFileKind::Route => write("routes/it.toml", &piece_of(ROUTE)),
        ConfigFileKind::ReturnRoute => write("routes/it.toml", &piece_of(RETURN_ROUTE)),
        ConfigFileKind::Directory => write("directory.toml", &block),
    }
    load(scratch.path(), kind)
}

fn load(directory: &Path, kind: ConfigFileKind) -> Result<(), String> {
    let loaded = config::load(&directory.join("mqbridge.toml"), |_| Some("secret".to_owned()));
    loaded.map_err(|problems| problems.to_string())?;
    if kind == ConfigFileKind::Directory {
        // Ignore errors about the certificate and key files that the example references, which do not exist here.
        let read = FileDirectory::open(&directory.join("directory.toml"), &|_| None);
        let problems = read.map_or_else(|problems| problems.to_string(), |_| String::new());
        let missing = |line: &&str| !line.contains("No such file") && !line.ends_with("does not exist");
        let faults: Vec<_> = problems.lines().filter(missing).filter(|line| line.contains(".toml:")).collect();
        if !faults.is_empty() {
            return Err(faults.join("\n"));
        }
    }
    Ok(())
}

/// Merges a fragment over the base configuration. A section with its own `kind` or `type` replaces the whole section.
fn merge(into: &mut Table, from: Table) {
    for (key, value) in from {
        match (into.get_mut(&key), value) {
            (Some(Value::Table(old)), Value::Table(new)) if !new.contains_key("kind") && !new.contains_key("type") => {
                merge(old, new);
            }
            (_, value) => drop(into.insert(key, value)),
        }
    }
}

#[test]
fn an_unknown_configuration_key_is_detected() {
    for wrong in ["[from]\nquota = \"many\"", "[to]\nqueu = 'x'", "[stor]\nquota = \"1 GiB\"", "[from]\ntrust = 1", ""]
    {
        assert!(is_read(wrong).is_err(), "{wrong}");
    }
    for right in [
        "[from]\nquota = \"2 GiB\"",
        "[security]\nsign = true\n[to]\ndelivery = \"express\"",
        "[store]\nquota = \"1 GiB\"",
    ] {
        assert_eq!(is_read(right), Ok(()), "{right}");
    }
}

/// A walkthrough runs that page.
#[test]
fn the_route_of_the_readme_is_that_of_getting_started() {
    let readme = fs::read_to_string("README.md").unwrap();
    let (_, rest) = readme.split_once("```toml\n").unwrap();
    let (route, _) = rest.split_once("```").unwrap();
    assert!(fs::read_to_string("docs/getting-started.md").unwrap().contains(&format!("```toml\n{route}```")));
}
