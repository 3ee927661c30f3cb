//! `cargo xtask third-party`: lists the licences of the linked libraries.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::command::{TaskError, cargo_command, command_line, root, spawn_error};

/// The default target: cargo's name for the host platform. Dependencies of other platforms are not listed.
const TARGET: &str = "host-tuple";

/// The prefixes of the names of licence files.
const LICENCE_FILES: [&str; 5] = ["LICENSE", "LICENCE", "COPYING", "COPYRIGHT", "NOTICE"];

/// Writes the list of third-party libraries in the program, with their licences and licence texts.
pub(crate) fn write(arguments: &[String]) -> Result<(), TaskError> {
    let [file, target @ ..] = arguments else {
        return Err(TaskError::Other("missing argument; usage: cargo xtask third-party FILE [TARGET]".to_owned()));
    };
    let metadata = metadata(target.first().map_or(TARGET, String::as_str))?;
    let crates = crates_in_program(&metadata)
        .ok_or_else(|| TaskError::Other("the output of `cargo metadata` has an unexpected format".to_owned()))?;
    let text = render(&crates)?;
    std::fs::write(root().join(file), text).map_err(|source| TaskError::File { path: file.into(), source })
}

/// A third-party library.
struct Crate {
    /// Name and version.
    name: String,
    /// An SPDX expression.
    licence: String,
    source: String,
    folder: PathBuf,
}

fn metadata(target: &str) -> Result<Value, TaskError> {
    let mut command = cargo_command(&["metadata", "--format-version", "1", "--locked", "--filter-platform", target]);
    let output = command.current_dir(root()).output().map_err(|source| spawn_error(&command, source))?;
    if !output.status.success() {
        let why = String::from_utf8_lossy(&output.stderr);
        return Err(TaskError::Other(format!("{} failed: {}", command_line(&command), why.trim())));
    }
    serde_json::from_slice(&output.stdout)
        .map_err(|error| TaskError::Other(format!("{}: {error}", command_line(&command))))
}

/// Returns the third-party crates that are linked into the program, without build and dev dependencies.
fn crates_in_program(metadata: &Value) -> Option<Vec<Crate>> {
    let nodes = metadata.get("resolve")?.get("nodes")?.as_array()?;
    let nodes: BTreeMap<&str, &Value> =
        nodes.iter().filter_map(|node| Some((node.get("id")?.as_str()?, node))).collect();
    let packages = metadata.get("packages")?.as_array()?;
    let is_program = |package: &&Value| package.get("name").and_then(Value::as_str) == Some("mqbridge");
    let program = packages.iter().find(is_program)?.get("id")?.as_str()?;
    let mut found = BTreeSet::new();
    let mut next = vec![program];
    while let Some(id) = next.pop() {
        if found.insert(id) {
            next.extend(nodes.get(id).into_iter().flat_map(|node| linked(node)));
        }
    }
    // Packages without a source are members of this workspace.
    let is_foreign = |package: &&Value| package.get("source").is_some_and(Value::is_string);
    let mut crates: Vec<_> = packages
        .iter()
        .filter(|package| package.get("id").and_then(Value::as_str).is_some_and(|id| found.contains(id)))
        .filter(is_foreign)
        .map(as_crate)
        .collect::<Option<_>>()?;
    crates.sort_by(|one, other| one.name.cmp(&other.name));
    Some(crates)
}

fn linked(node: &Value) -> impl Iterator<Item = &str> {
    let dependencies = node.get("deps").and_then(Value::as_array).into_iter().flatten();
    let is_linked = |dependency: &&Value| {
        let kinds = dependency.get("dep_kinds").and_then(Value::as_array);
        // Normal dependencies have no kind.
        kinds.is_some_and(|kinds| kinds.iter().any(|kind| kind.get("kind").is_none_or(Value::is_null)))
    };
    dependencies.filter(is_linked).filter_map(|dependency| dependency.get("pkg")?.as_str())
}

fn as_crate(package: &Value) -> Option<Crate> {
    let text = |key: &str| package.get(key).and_then(Value::as_str);
    Some(Crate {
        name: format!("{} {}", text("name")?, text("version")?),
        licence: text("license").unwrap_or("see its licence file").to_owned(),
        source: text("repository").or_else(|| text("homepage")).unwrap_or("crates.io").to_owned(),
        folder: Path::new(text("manifest_path")?).parent()?.to_owned(),
    })
}

fn render(crates: &[Crate]) -> Result<String, TaskError> {
    let mut text = "Third-party libraries in the program mqbridge, and their licence texts.\n\n".to_owned();
    let mut licences: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for Crate { name, licence, source, folder } in crates {
        let _ = writeln!(text, "{name}: {licence}; {source}");
        for licence in licence_texts(folder)? {
            licences.entry(licence).or_default().push(name);
        }
    }
    for (licence, names) in &licences {
        let _ = write!(text, "\n{}\n{}\n\n{licence}\n", "-".repeat(80), names.join(", "));
    }
    Ok(text)
}

/// Returns the distinct licence texts of a crate. Subfolders count too, because a crate may bundle C sources.
fn licence_texts(folder: &Path) -> Result<BTreeSet<String>, TaskError> {
    let mut files = Vec::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        let file = |source| TaskError::File { path: folder.clone(), source };
        for entry in std::fs::read_dir(&folder).map_err(file)? {
            let entry = entry.map_err(file)?;
            let (path, kind) = (entry.path(), entry.file_type().map_err(file)?);
            let name = entry.file_name().to_string_lossy().to_uppercase();
            if kind.is_dir() {
                folders.push(path);
            } else if LICENCE_FILES.iter().any(|begin| name.starts_with(begin))
                && path.extension().is_none_or(|extension| extension != "rs")
            {
                files.push(path);
            }
        }
    }
    let read = |path: PathBuf| match std::fs::read_to_string(&path) {
        Ok(text) => Ok(text.replace("\r\n", "\n").trim_end().to_owned()),
        Err(source) => Err(TaskError::File { path, source }),
    };
    files.into_iter().map(read).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_is_only_needed_to_build_or_to_test_is_not_in_the_program() {
        let package = |id: &str, source: Value| json!({ "id": id, "name": id, "version": "1.0.0", "source": source, "license": "MIT", "manifest_path": "/x/Cargo.toml" });
        let registry = || json!("registry+index");
        let node = |id: &str, dependencies: Value| json!({ "id": id, "deps": dependencies });
        let dependency = |id: &str, kind: Value| json!({ "pkg": id, "dep_kinds": [{ "kind": kind, "target": null }] });
        let metadata = json!({
            "packages": [
                package("mqbridge", Value::Null), package("own", Value::Null), package("linked", registry()),
                package("built-with", registry()), package("tested-with", registry()), package("behind", registry()),
            ],
            "resolve": { "nodes": [
                node("mqbridge", json!([
                    dependency("own", Value::Null), dependency("linked", Value::Null),
                    dependency("built-with", json!("build")), dependency("tested-with", json!("dev")),
                ])),
                node("own", json!([dependency("behind", Value::Null)])),
                node("linked", json!([])), node("built-with", json!([])), node("tested-with", json!([])), node("behind", json!([])),
            ] },
        });
        let names: Vec<_> = crates_in_program(&metadata).unwrap().into_iter().map(|it| it.name).collect();
        assert_eq!(names, ["behind 1.0.0", "linked 1.0.0"]);
    }

    /// The allocator's C sources have a different licence than the crate that wraps them.
    #[test]
    fn licences_of_sources_within_a_library_are_named() {
        let crates = crates_in_program(&metadata(TARGET).unwrap()).unwrap();
        let allocator = crates.iter().find(|library| library.name.starts_with("libmimalloc-sys ")).unwrap();
        let texts = licence_texts(&allocator.folder).unwrap();
        assert!(texts.iter().any(|text| text.contains("Microsoft Corporation")), "{texts:?}");
    }
}
