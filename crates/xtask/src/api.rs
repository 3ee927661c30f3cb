//! Lists the public API in the form that `tests/operator/released.rs` compiles.

mod ceiling;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::command::{TaskError, cargo_command, file_error, read, root, target};
use crate::step;

/// Every library of the workspace but `test-support`, each before those that re-export from it.
const CRATES: [&str; 13] = [
    "mqbridge_backoff",
    "mqbridge_tls",
    "mqbridge_http",
    "msmq",
    "msmq_bodies",
    "mqbridge_kerberos",
    "connector_api",
    "connector_amqp091",
    "connector_amqp10",
    "connector_entra",
    "connector_management",
    "mqbridge",
    "testkit",
];
const LISTING: &str = "tests/operator/released/api.rs";
const WIDTH: usize = 120;
const RUSTDOC: &str = "crates/xtask/unstable-rustdoc.sh";
const RUSTDOC_FLAGS: &str = "-Dwarnings -Zunstable-options --output-format=json --document-hidden-items";

/// Writes the listing for this work tree, or from a folder with rustdoc's JSON of another version.
pub(crate) fn write(arguments: &[String]) -> Result<(), TaskError> {
    let folder = arguments.first().map_or_else(document, |folder| Ok(folder.into()))?;
    let path = root().join(LISTING);
    fs::write(&path, listing(&folder, &CRATES)?).map_err(file_error(&path))
}

/// Fails if rustdoc warns, or if the public API differs from the listing by more than the additions that have a reason.
pub(crate) fn check() -> Result<(), TaskError> {
    let (released, additions) = (read(&root().join(LISTING))?, read(&root().join(ceiling::ADDITIONS))?);
    let violations = ceiling::violations(&released, &listing(&document()?, &CRATES)?, &additions);
    if violations.is_empty() { Ok(()) } else { Err(TaskError::Other(violations.join("\n"))) }
}

fn document() -> Result<PathBuf, TaskError> {
    let mut command = cargo_command(&["doc", "--workspace", "--all-features", "--no-deps", "--lib"]);
    // With an example, Cargo selects the features of the tests, and reuses the libraries that Clippy has checked.
    command.args(["--bin", "xtask", "--example", "responder"]);
    step::run("rustdoc", command.env("RUSTDOC", root().join(RUSTDOC)).env("RUSTDOCFLAGS", RUSTDOC_FLAGS))?;
    Ok(target().join("doc"))
}

/// Lists the crates whose JSON is in `folder`.
fn listing(folder: &Path, names: &[&'static str]) -> Result<String, TaskError> {
    let mut crates = BTreeMap::new();
    for name in names {
        let path = folder.join(name).with_extension("json");
        let json = fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?));
        crates.insert(*name, Crate(json.map_err(file_error(&path))?));
    }
    let mut listing = Listing { crates: &crates, described: BTreeMap::new(), lines: Vec::new() };
    for name in names {
        let krate = &crates[name];
        listing.module(name, krate, krate.item(&krate.0["root"]))?;
    }
    let lines = listing.lines.join("\n");
    Ok(format!("//! Written by `cargo xtask api` at a release. Do not edit.\n\nreleased! {{\n{lines}\n}}\n"))
}

struct Listing<'a> {
    crates: &'a BTreeMap<&'static str, Crate>,
    /// The public path under which a type's members are listed, and its type arguments, by definition path. Its other
    /// public paths refer to that one.
    described: BTreeMap<String, (String, String)>,
    lines: Vec<String>,
}

impl<'a> Listing<'a> {
    fn module(&mut self, path: &str, krate: &'a Crate, module: &'a Value) -> Result<(), TaskError> {
        let mut items = BTreeSet::new();
        let (mut members, mut modules) = (Vec::new(), BTreeMap::new());
        for item in krate.exports(module) {
            let import = item["inner"].get("use").unwrap_or(item);
            items.insert(name(import));
            let summary = &krate.0["paths"][import["id"].to_string()];
            let definition = krate.item(&import["id"]);
            if summary["kind"] == "module" {
                modules.extend(self.find_module(summary).map(|found| (name(import), found)));
            } else if let Some((first, arguments)) = self.described.get(&summary["path"].to_string()) {
                members.push(format!("{}{arguments}: same {{ {first}{arguments} }}", name(import)));
            } else if let Some(inner) = definition["inner"].get("struct").or(definition["inner"].get("enum")) {
                members.extend(krate.members(name(import), definition, inner));
                let first = format!("{path}::{}", name(import));
                self.described.insert(summary["path"].to_string(), (first, type_arguments(inner)));
            } else if let Some(inner) = definition["inner"].get("trait") {
                members.push(format!("{}: trait {{ {} }}", name(import), names(krate.items(&inner["items"]))));
            }
        }
        if items.is_empty() {
            return Err(TaskError::Other(format!("{path} has no items; has rustdoc's JSON format changed?")));
        }
        self.lines.push(format!("    {path} {{"));
        self.wrap(&format!("[{}]", Vec::from_iter(items).join(" ")));
        members.sort();
        for entry in members {
            self.wrap(&entry);
        }
        self.lines.push("    }".to_owned());
        modules
            .into_iter()
            .try_for_each(|(name, (krate, module))| self.module(&format!("{path}::{name}"), krate, module))
    }

    /// A re-exported module can belong to another crate of the workspace.
    fn find_module(&self, summary: &Value) -> Option<(&'a Crate, &'a Value)> {
        let krate = self.crates.get(summary["path"][0].as_str()?)?;
        let mut paths = krate.0["paths"].as_object()?.iter();
        let (id, _) = paths.find(|(_, other)| other["kind"] == "module" && other["path"] == summary["path"])?;
        Some((krate, &krate.0["index"][id]))
    }

    fn wrap(&mut self, entry: &str) {
        let mut line = " ".repeat(7);
        for word in entry.split_whitespace() {
            if line.len() + word.len() >= WIDTH {
                self.lines.push(std::mem::replace(&mut line, " ".repeat(11)));
            }
            line.extend([" ", word]);
        }
        self.lines.push(line);
    }
}

/// Rustdoc's JSON for one crate.
struct Crate(Value);

impl Crate {
    fn item(&self, id: &Value) -> &Value {
        &self.0["index"][id.to_string()]
    }

    fn items<'a>(&'a self, ids: &'a Value) -> impl Iterator<Item = &'a Value> {
        elements(ids).map(|id| self.item(id)).filter(|item| !item.is_null())
    }

    /// The items of a module, with glob imports expanded.
    fn exports<'a>(&'a self, module: &'a Value) -> Vec<&'a Value> {
        let expand = |item: &'a Value| {
            let import = &item["inner"]["use"];
            if import["is_glob"] == true { self.exports(self.item(&import["id"])) } else { vec![item] }
        };
        self.items(&module["inner"]["module"]["items"]).flat_map(expand).collect()
    }

    /// The entries for the fields or variants of a type, and for its associated items.
    fn members(&self, type_name: &str, item: &Value, inner: &Value) -> Vec<String> {
        let arguments = type_arguments(inner);
        let shape = if let Some(variants) = inner.get("variants") {
            let variant = |variant: &Value| match self.fields(variant, &variant["inner"]["variant"]["kind"]) {
                fields if fields.is_empty() => name(variant).to_owned(),
                fields => format!("{}{{{fields}}}", name(variant)),
            };
            let rest = if is_non_exhaustive(item) || inner["has_stripped_variants"] == true { "; _" } else { "" };
            ("enum", self.items(variants).map(variant).collect::<Vec<_>>().join(" ") + rest)
        } else {
            ("struct", self.fields(item, &inner["kind"]))
        };
        let blocks = self.items(&inner["impls"]).map(|block| &block["inner"]["impl"]);
        let associated = blocks.filter(|block| block["trait"].is_null());
        let associated = associated.flat_map(|block| self.items(&block["items"]).map(move |item| (block, item)));
        // Generic functions, and those of one instance of a generic type, can't be named without their type arguments.
        let (plain, generic): (Vec<_>, Vec<_>) = associated.partition(|(block, item)| {
            type_parameters(block) == type_parameters(inner) && type_parameters(&item["inner"]["function"]) == 0
        });
        let [plain, generic] = [plain, generic].map(|found| names(found.into_iter().map(|(_, item)| item)));
        let entries = [shape, ("impl", plain), ("generic", generic)].into_iter();
        let entries =
            entries.filter(|(kind, body)| !matches!((*kind, body.as_str()), ("impl" | "generic", "") | (_, "; ..")));
        entries.map(|(kind, body)| format!("{type_name}{arguments}: {kind} {{ {body} }}")).collect()
    }

    /// The public fields of a struct or variant, followed by `; ..` if it may have others.
    fn fields(&self, item: &Value, kind: &Value) -> String {
        let named = kind.get("plain").unwrap_or(&kind["struct"]);
        let ids = kind.get("tuple").unwrap_or(&named["fields"]);
        let has_private = named["has_stripped_fields"] == true || elements(ids).any(Value::is_null);
        let rest = if has_private || is_non_exhaustive(item) { "; .." } else { "" };
        names(self.items(ids)) + rest
    }
}

fn elements(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn name(item: &Value) -> &str {
    item["name"].as_str().unwrap_or_default()
}

fn names<'a>(items: impl Iterator<Item = &'a Value>) -> String {
    items.map(name).collect::<Vec<_>>().join(" ")
}

fn is_non_exhaustive(item: &Value) -> bool {
    elements(&item["attrs"]).any(|attribute| attribute == "non_exhaustive")
}

fn type_parameters(inner: &Value) -> usize {
    elements(&inner["generics"]["params"]).filter(|parameter| parameter["kind"].get("lifetime").is_none()).count()
}

/// Returns `<(), …>` for a generic type, and nothing for another.
fn type_arguments(inner: &Value) -> String {
    let arguments = vec!["()"; type_parameters(inner)].join(", ");
    if arguments.is_empty() { arguments } else { format!("<{arguments}>") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_library_of_the_workspace_is_listed() {
        let output = cargo_command(&["metadata", "--no-deps", "--format-version=1"]).current_dir(root()).output();
        let metadata: Value = serde_json::from_slice(&output.unwrap().stdout).unwrap();
        let targets = elements(&metadata["packages"]).flat_map(|package| elements(&package["targets"]));
        let libraries = targets.filter(|target| target["kind"][0] == "lib").map(name);
        let released: BTreeSet<_> = libraries.filter(|library| *library != "test_support").collect();
        assert_eq!(released, BTreeSet::from(CRATES));
    }
}
