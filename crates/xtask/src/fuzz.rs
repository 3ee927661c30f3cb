//! `cargo xtask fuzz`: runs the fuzz targets.

use std::process::Command;

use crate::command::{TaskError, headline, root, run, succeeds};

/// Runs each fuzz target, starting from its committed corpus. New inputs go to `target/`, so that the committed corpus
/// changes only on purpose.
pub(crate) fn run_all(arguments: &[String]) -> Result<(), TaskError> {
    let seconds = match arguments.first() {
        None => 60,
        Some(text) => {
            text.parse::<u32>().map_err(|_| TaskError::Other(format!("\"{text}\" is not a number of seconds")))?
        }
    };
    if !succeeds(Command::new("cargo").args(["fuzz", "--version"])) {
        headline("installing cargo-fuzz");
        run(Command::new("cargo").args(["install", "--quiet", "--locked", "cargo-fuzz"]))?;
    }
    let targets = root().join("fuzz/fuzz_targets");
    let listing = std::fs::read_dir(&targets).map_err(|source| TaskError::File { path: targets.clone(), source })?;
    let mut names: Vec<String> = listing
        .filter_map(Result::ok)
        .filter_map(|entry| entry.file_name().to_str().and_then(|name| name.strip_suffix(".rs")).map(str::to_owned))
        .collect();
    names.sort();
    for name in names {
        headline(&format!("fuzzing {name} for {seconds} s"));
        let found = root().join("target/fuzz-corpus").join(&name);
        std::fs::create_dir_all(&found).map_err(|source| TaskError::File { path: found.clone(), source })?;
        let corpus = root().join("fuzz/corpus").join(&name);
        // The sanitizer is an unstable option of the compiler.
        run(Command::new("cargo")
            .env("RUSTC_BOOTSTRAP", "1")
            .args(["fuzz", "run", &name])
            .arg(&found)
            .arg(&corpus)
            .args([
                "--",
                &format!("-max_total_time={seconds}"),
                "-rss_limit_mb=2048",
                "-timeout=10",
                "-verbosity=0",
                "-print_final_stats=1",
            ]))?;
    }
    Ok(())
}
