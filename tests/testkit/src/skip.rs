//! Skipped tests. Rust's test harness cannot skip a test at run time, so a test reports the skip here and returns, and
//! `cargo xtask test` counts it as skipped instead of passed. Plain `cargo test` cannot, so there it fails.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, Write};

use crate::TestkitError;

/// The environment variable that names the file in which skips are recorded. Each line has the test, the requirement and
/// the reason, separated by tabs.
pub const SKIP_FILE_VARIABLE: &str = "MQBRIDGE_TEST_SKIPS";

/// If this is set, a skip that no runner records is a failure. `.cargo/config.toml` sets it for this workspace.
const STRICT_VARIABLE: &str = "MQBRIDGE_TEST_SKIP_FAILS";

/// Records that the current test is skipped because this machine lacks `requirement`, a short name such as `samba` that
/// `.ci/allowed-skips` can list. Call it on the test's own thread, whose name is the name of the test.
///
/// # Panics
///
/// If the skip cannot be recorded, because the test would then count as passed.
pub fn skip(requirement: &str, reason: &dyn Display) {
    let is_set = |variable| std::env::var_os(variable).is_some();
    assert!(is_set(SKIP_FILE_VARIABLE) || !is_set(STRICT_VARIABLE), "this test needs {requirement}: {reason}");
    record(requirement, &reason.to_string().replace(['\n', '\t'], " ")).expect("cannot record the skipped test");
}

/// Unwraps the result of setting up a tool. Records a [`skip`] and returns `None` if the tool is not installed.
///
/// # Panics
///
/// If the tool is installed and fails.
#[track_caller]
pub fn require<T>(requirement: &str, setup: Result<T, TestkitError>) -> Option<T> {
    match setup {
        Ok(tool) => Some(tool),
        Err(error) if error.is_unavailable() => {
            skip(requirement, &error);
            None
        }
        Err(error) => panic!("{requirement} failed: {error}"),
    }
}

/// The released form of [`skip`], which names no requirement.
#[doc(hidden)]
pub fn left_out(why: &dyn Display) {
    skip("unnamed", why);
}

fn record(requirement: &str, reason: &str) -> io::Result<()> {
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("unnamed test");
    // One write for each line, because tests run in parallel. The harness would hide the output of `eprintln!`.
    match std::env::var_os(SKIP_FILE_VARIABLE) {
        Some(path) => {
            let mut file = File::options().create(true).append(true).open(path)?;
            file.write_all(format!("{test}\t{requirement}\t{reason}\n").as_bytes())
        }
        None => io::stderr().write_all(format!("skipped: {test}: needs {requirement}: {reason}\n").as_bytes()),
    }
}
