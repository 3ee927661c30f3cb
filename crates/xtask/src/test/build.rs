//! Builds the test binaries and finds them in cargo's JSON messages.

use std::path::{Path, PathBuf};

use serde_json::Value;

use super::scope::Scope;
use crate::command::{TaskError, cargo_command, output, root};
use crate::step;

pub(super) struct Build {
    pub(super) tests: Vec<TestBinary>,
    /// The program `mqbridge`, which integration tests start.
    pub(super) program: PathBuf,
}

pub(super) struct TestBinary {
    /// The name for `cargo test --test`, or `CRATE-lib` or `CRATE-bin` for unit tests.
    pub(super) name: String,
    pub(super) path: PathBuf,
    /// The directory of its package, which is the working directory of its tests.
    pub(super) directory: PathBuf,
}

impl Build {
    pub(super) fn run(scope: Scope) -> Result<Self, TaskError> {
        // Unlike `--tests`, the pattern includes the targets with `test = false`.
        Self::of(if scope >= Scope::Ci { &["--lib", "--bins", "--test", "*"] } else { &["--tests"] })
    }

    fn of(targets: &[&str]) -> Result<Self, TaskError> {
        let mut command =
            cargo_command(&["test", "--workspace", "--no-run", "--message-format=json-render-diagnostics"]);
        let output = step::run("build", command.args(targets))?;
        let messages: Vec<Value> = output.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
        let (tests, others): (Vec<_>, Vec<_>) = messages
            .iter()
            .filter(|message| message["executable"].is_string())
            .partition(|message| message["profile"]["test"] == true);
        let tests: Option<Vec<_>> = tests.into_iter().map(TestBinary::from_message).collect();
        let program = others.into_iter().find(|message| message["target"]["name"] == "mqbridge");
        match (tests, program.and_then(|message| message["executable"].as_str())) {
            (Some(tests), Some(program)) if !tests.is_empty() => Ok(Self { tests, program: program.into() }),
            _ => Err(TaskError::Other("cannot find the test binaries in cargo's JSON messages".to_owned())),
        }
    }
}

/// Builds one test target, and returns its binary.
pub(crate) fn test_binary(target: &str) -> Result<PathBuf, TaskError> {
    Ok(Build::of(&["--test", target])?.tests.swap_remove(0).path)
}

impl TestBinary {
    fn from_message(message: &Value) -> Option<Self> {
        let target = message["target"]["name"].as_str()?;
        let name = match message["target"]["kind"][0].as_str()? {
            "test" => target.to_owned(),
            kind => format!("{target}-{kind}"),
        };
        let directory = Path::new(message["manifest_path"].as_str()?).parent()?.to_owned();
        Some(Self { name, path: message["executable"].as_str()?.into(), directory })
    }
}

/// Returns the names of the test targets that have `test = false`.
pub(super) fn targets_left_to_ci() -> Result<Vec<String>, TaskError> {
    let text = output(cargo_command(&["metadata", "--no-deps", "--format-version=1"]).current_dir(root()))?;
    let metadata: Value = text.parse().map_err(|error| TaskError::Other(format!("cargo metadata: {error}")))?;
    let packages = metadata["packages"].as_array().into_iter().flatten();
    let targets = packages.filter_map(|package| package["targets"].as_array()).flatten();
    let left_out = targets.filter(|target| target["kind"][0] == "test" && target["test"] == false);
    Ok(left_out.filter_map(|target| target["name"].as_str().map(str::to_owned)).collect())
}
