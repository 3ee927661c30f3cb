//! The last release of the program, built from git's history.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use crate::command::{TaskError, binary, cargo_command, file_error, run, succeeds, target};

/// Version 0.7.0, from which docs/upgrading.md promises a rolling upgrade.
const COMMIT: &str = "bd0db450";

pub(crate) fn is_in_history() -> bool {
    succeeds(Command::new("git").args(["cat-file", "-e", &format!("{COMMIT}^{{commit}}")]))
}

/// Builds it in our target folder, where most of its dependencies are already compiled.
pub(crate) fn build() -> Result<PathBuf, TaskError> {
    // The program needs another name, or its build would overwrite the current `mqbridge`.
    let (source, program) = (target().join(format!("released-{COMMIT}")), format!("mqbridge-{COMMIT}"));
    let archive = source.join("source.tar");
    fs::create_dir_all(&source).map_err(file_error(&source))?;
    run(Command::new("git").args(["archive", COMMIT, "--output"]).arg(&archive))?;
    run(Command::new("tar").arg("-xf").arg(&archive).arg("-C").arg(&source))?;

    let manifest = source.join("Cargo.toml");
    let text = fs::read_to_string(&manifest).map_err(file_error(&manifest))?;
    // In a shared target folder, cargo tells the released crates from ours only by their version.
    let text = text.replace(concat!("\nversion = \"", env!("CARGO_PKG_VERSION"), "\""), "\nversion = \"0.0.0\"");
    let text = text.replace("default-run = \"mqbridge\"\n", "");
    fs::write(&manifest, format!("{text}\n[[bin]]\nname = \"{program}\"\npath = \"src/main.rs\"\n"))
        .map_err(file_error(&manifest))?;

    let mut build = cargo_command(&["build", "--workspace", "--bin", &program, "--manifest-path"]);
    build.arg(&manifest).arg("--target-dir").arg(target()).env("MQBRIDGE_COMMIT", COMMIT);
    run(&mut build)?;
    Ok(binary(&program))
}
