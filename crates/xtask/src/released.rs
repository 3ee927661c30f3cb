//! Released versions of the program, built from git's history.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use crate::command::{TaskError, binary, cargo_command, file_error, run, succeeds, target};

/// The last version without a shared ledger.
pub(crate) const BEFORE_LEDGER: &str = "7886306";
/// The versions with a shared ledger: 0.3.0 to 0.7.0.
pub(crate) const WITH_LEDGER: [&str; 5] = ["68b66f84", "d04e1072", "ba1a7b76", "956a9d11", "bd0db450"];

pub(crate) fn is_in_history(commit: &str) -> bool {
    succeeds(Command::new("git").args(["cat-file", "-e", &format!("{commit}^{{commit}}")]))
}

/// Builds a released version in our target folder, where most of its dependencies are already compiled.
pub(crate) fn build(commit: &str) -> Result<PathBuf, TaskError> {
    // The program needs another name, or its build would overwrite the current `mqbridge`.
    let (source, program) = (target().join(format!("released-{commit}")), format!("mqbridge-{commit}"));
    let archive = source.join("source.tar");
    fs::create_dir_all(&source).map_err(file_error(&source))?;
    run(Command::new("git").args(["archive", commit, "--output"]).arg(&archive))?;
    run(Command::new("tar").arg("-xf").arg(&archive).arg("-C").arg(&source))?;

    let manifest = source.join("Cargo.toml");
    let text = fs::read_to_string(&manifest).map_err(file_error(&manifest))?;
    // In a shared target folder, cargo tells the released crates from ours only by their version.
    let text = text.replace(concat!("\nversion = \"", env!("CARGO_PKG_VERSION"), "\""), "\nversion = \"0.0.0\"");
    let text = text.replace("default-run = \"mqbridge\"\n", "");
    fs::write(&manifest, format!("{text}\n[[bin]]\nname = \"{program}\"\npath = \"src/main.rs\"\n"))
        .map_err(file_error(&manifest))?;

    let mut build = cargo_command(&["build", "--workspace", "--bin", &program, "--manifest-path"]);
    build.arg(&manifest).arg("--target-dir").arg(target()).env("MQBRIDGE_COMMIT", commit);
    run(&mut build)?;
    Ok(binary(&program))
}
