//! The released version of the program, built from git's history.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use crate::command::{TaskError, binary, cargo_command, file_error, run, succeeds, target};

const COMMIT: &str = "7886306";
/// The released program needs another name, or its build would overwrite the current `mqbridge`.
const PROGRAM: &str = "mqbridge-released";

pub(crate) fn is_in_history() -> bool {
    succeeds(Command::new("git").args(["cat-file", "-e", &format!("{COMMIT}^{{commit}}")]))
}

/// Builds the released version in our target folder, where most of its dependencies are already compiled.
pub(crate) fn build() -> Result<PathBuf, TaskError> {
    let source = target().join(format!("released-{COMMIT}"));
    let archive = source.join("source.tar");
    fs::create_dir_all(&source).map_err(file_error(&source))?;
    run(Command::new("git").args(["archive", COMMIT, "--output"]).arg(&archive))?;
    run(Command::new("tar").arg("-xf").arg(&archive).arg("-C").arg(&source))?;

    let manifest = source.join("Cargo.toml");
    let text = fs::read_to_string(&manifest).map_err(file_error(&manifest))?;
    // In a shared target folder, cargo tells the released crates from ours only by their version.
    if text.contains(concat!("\nversion = \"", env!("CARGO_PKG_VERSION"), "\"")) {
        return Err(TaskError::Other(format!(
            "commit {COMMIT} has the version of this work tree: raise the version in Cargo.toml first"
        )));
    }
    let text = text.replace("default-run = \"mqbridge\"\n", "");
    fs::write(&manifest, format!("{text}\n[[bin]]\nname = \"{PROGRAM}\"\npath = \"src/main.rs\"\n"))
        .map_err(file_error(&manifest))?;

    let mut build = cargo_command(&["build", "--locked", "--workspace", "--bin", PROGRAM, "--manifest-path"]);
    build.arg(&manifest).arg("--target-dir").arg(target()).env("MQBRIDGE_COMMIT", COMMIT);
    run(&mut build)?;
    Ok(binary(PROGRAM))
}
