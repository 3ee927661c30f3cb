//! `cargo xtask bench`: runs the benchmarks.

use crate::command::{self, TaskError};

/// The sections of `end_to_end` that can be named like a benchmark.
const SECTIONS: [&str; 2] = ["instructions", "costs"];

/// Runs all benchmarks, or the named ones.
pub(crate) fn run(names: &[String]) -> Result<(), TaskError> {
    testkit::PrivateBroker::install_if_missing()?;
    if names == ["costs", "--debug"] {
        return debug_costs();
    }
    let all = ["codec", "forms", "security", "store", "end_to_end"].map(str::to_owned);
    for name in if names.is_empty() { all.as_slice() } else { names } {
        match name.as_str() {
            "end_to_end" => end_to_end(None)?,
            section if SECTIONS.contains(&section) => end_to_end(Some(section))?,
            "forms" => command::cargo(&["bench", "--package", "msmq-bodies", "--bench", name])?,
            _ => command::cargo(&["bench", "--package", "mqbridge", "--bench", name])?,
        }
    }
    Ok(())
}

/// Builds the program for release, and measures it in one section or in those that the environment selects.
fn end_to_end(section: Option<&str>) -> Result<(), TaskError> {
    command::cargo(&["build", "--release", "--package", "mqbridge"])?;
    let mut command = command::cargo_command(&["bench", "--package", "end-to-end-bench"]);
    command::run(command.envs(section.map(|name| ("MQBRIDGE_BENCH_ONLY", name))))
}

/// Counts the costs of the program that the tests use, which saves the release build.
fn debug_costs() -> Result<(), TaskError> {
    // Cargo builds the program for any of its integration tests. With --workspace, it has the features of the tests.
    command::cargo(&["test", "--workspace", "--no-run", "--test", "architecture"])?;
    let mut command = command::cargo_command(&["test", "--workspace", "--bench", "end_to_end"]);
    command::run(command.env("MQBRIDGE_BENCH_ONLY", "costs"))
}
