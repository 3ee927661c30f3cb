//! Builds the test binaries and finds them in cargo's JSON messages.

use std::path::{Path, PathBuf};
use std::process::Stdio;

use serde_json::Value;

use crate::command::{TaskError, cargo_command, clock, command_line, root, spawn_error};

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
    pub(super) fn run() -> Result<Self, TaskError> {
        let mut command =
            cargo_command(&["test", "--workspace", "--quiet", "--no-run", "--message-format=json-render-diagnostics"]);
        println!("$ {}", command_line(&command));
        let started = clock();
        let output = command.current_dir(root()).stderr(Stdio::inherit()).output();
        let output = output.map_err(|source| spawn_error(&command, source))?;
        println!("  ({:.1} s)", started.elapsed().as_secs_f64());
        if !output.status.success() {
            return Err(TaskError::Command { line: command_line(&command), code: output.status.code() });
        }
        let messages: Vec<Value> =
            output.stdout.split(|byte| *byte == b'\n').filter_map(|line| serde_json::from_slice(line).ok()).collect();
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
