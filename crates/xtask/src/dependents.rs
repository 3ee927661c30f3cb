//! Checks how other packages resolve ours: a user's crate by git URL, and the benchmark.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use crate::command::{TaskError, cargo_command, file_error, output, root, run, target};

/// Resolves a crate outside the workspace that depends on `msmq` of this work tree.
pub(crate) fn resolve_by_git_url() -> Result<(), TaskError> {
    let folder = target().join("dependent");
    // A repository of its own, because Cargo can't fetch from a shallow clone, and an unpacked archive has none.
    let repository = folder.join("repository.git");
    if folder.exists() {
        fs::remove_dir_all(&folder).map_err(file_error(&folder))?;
    }
    run(Command::new("git").args(["init", "--quiet", "--bare"]).arg(&repository))?;
    for arguments in
        [&["add", "--all"][..], &["commit", "--quiet", "--no-gpg-sign", "--no-verify", "--message=Snapshot"]]
    {
        let mut git = Command::new("git");
        git.args(["-c", "user.name=xtask", "-c", "user.email=xtask@localhost", "--work-tree=.", "--git-dir"]);
        run(git.arg(&repository).args(arguments))?;
    }
    let url = serde_json::Value::from(format!("file://{}", repository.display()));
    let manifest = format!(
        "[workspace]\n[package]\nname = \"dependent\"\nedition = \"2024\"\n[lib]\npath = \"lib.rs\"\n\
         [dependencies]\nmsmq = {{ git = {url} }}\n"
    );
    fs::write(folder.join("Cargo.toml"), manifest).map_err(file_error(&folder))?;
    run(cargo_command(&["generate-lockfile", "--quiet", "--manifest-path"]).arg(folder.join("Cargo.toml")))
}

/// Fails if the benchmark enables a feature in one of the program's libraries, which Cargo would then compile again.
pub(crate) fn benchmark_shares_the_release_build() -> Result<(), TaskError> {
    let program = libraries("mqbridge", "normal,build")?;
    let benchmark = libraries("end-to-end-bench", "normal,build,dev")?;
    let changed: Vec<_> = program.difference(&benchmark).collect();
    if changed.is_empty() {
        return Ok(());
    }
    Err(TaskError::Other(format!("the benchmark compiles these with other features: {changed:?}")))
}

/// Returns name, version and features of everything that a package depends on.
fn libraries(package: &str, edges: &str) -> Result<BTreeSet<String>, TaskError> {
    let mut tree =
        cargo_command(&["tree", "--locked", "--prefix=none", "--format={p} {f}", "-p", package, "-e", edges]);
    let text = output(tree.current_dir(root()))?;
    Ok(text.lines().map(|line| line.trim_end_matches("(*)").trim_end().to_owned()).collect())
}
