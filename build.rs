//! Embeds the commit (`MQBRIDGE_COMMIT`, else from git, else `unknown`) and the template files that `mqbridge new`
//! writes.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

/// The folder that has one subfolder for each template.
const EXAMPLES: &str = "config/examples";
/// The folder of Windows scripts, which is added to the "pilot" template.
const SCRIPTS: &str = "windows";
/// Only files with these extensions are embedded, so that keys and messages from a trial run in the work tree never
/// are.
const EXTENSIONS: [&str; 6] = ["toml", "json", "ps1", "py", "md", "txt"];

fn main() -> io::Result<()> {
    println!("cargo:rerun-if-env-changed=MQBRIDGE_COMMIT");
    println!("cargo:rerun-if-changed=build.rs");
    let given = std::env::var("MQBRIDGE_COMMIT").ok().filter(|commit| !commit.is_empty());
    let commit = given.or_else(commit_of_work_tree).unwrap_or_else(|| "unknown".to_owned());
    println!("cargo:rustc-env=MQBRIDGE_COMMIT={commit}");
    let out_dir = std::env::var_os("OUT_DIR").ok_or_else(|| io::Error::other("OUT_DIR is not set"))?;
    fs::write(Path::new(&out_dir).join("templates.rs"), templates()?)
}

/// Returns a Rust expression that lists the template name, relative path and content of each file.
fn templates() -> io::Result<String> {
    let mut list = "&[\n".to_owned();
    for root in [EXAMPLES, SCRIPTS] {
        println!("cargo:rerun-if-changed={root}");
        for file in files_below(Path::new(root))? {
            let source = file.to_string_lossy();
            let place = match source.strip_prefix(&format!("{EXAMPLES}/")) {
                Some(rest) => rest.split_once('/'),
                None => Some(("pilot", &*source)),
            };
            if let Some((template, path)) = place {
                let content = format!("include_str!(concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/\", {source:?}))");
                let _ = writeln!(list, "({template:?}, {path:?}, {content}),");
            }
        }
    }
    Ok(list + "]\n")
}

/// Returns the files below `folder` in sorted order, without hidden files and state directories.
fn files_below(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let (name, path) = (entry.file_name(), entry.path());
        if name == "state" || name.to_string_lossy().starts_with('.') {
            continue;
        }
        if path.is_dir() {
            files.extend(files_below(&path)?);
        } else if EXTENSIONS.iter().any(|extension| path.extension().is_some_and(|own| own == *extension)) {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

fn commit_of_work_tree() -> Option<String> {
    // Ignore an unrelated repository that the source archive was unpacked into.
    let top = git(&["rev-parse", "--show-toplevel"])?;
    if Path::new(&top) != Path::new(env!("CARGO_MANIFEST_DIR")) {
        return None;
    }
    // The log of HEAD grows with every commit and every checkout.
    if let Some(log) = git(&["rev-parse", "--git-path", "logs/HEAD"]).filter(|log| Path::new(log).exists()) {
        println!("cargo:rerun-if-changed={log}");
    }
    git(&["rev-parse", "--short=12", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok().filter(|output| output.status.success())?;
    let text = String::from_utf8(output.stdout).ok()?.trim().to_owned();
    (!text.is_empty()).then_some(text)
}
