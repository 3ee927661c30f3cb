//! Which executable a measurement starts, and how.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

#[derive(Clone)]
pub(super) struct Program {
    /// The executable and the arguments before mqbridge's own.
    words: Vec<PathBuf>,
    /// Follows the name of a row; empty for the program under test.
    pub(super) suffix: String,
}

impl Program {
    /// The one that Cargo has built, unless `MQBRIDGE_BENCH_PROGRAM` names another.
    pub(super) fn under_test() -> Self {
        let path = std::env::var_os("MQBRIDGE_BENCH_PROGRAM").unwrap_or_else(|| env!("CARGO_BIN_EXE_mqbridge").into());
        Self { words: vec![path.into()], suffix: String::new() }
    }

    /// The program under test, followed by those in `MQBRIDGE_BENCH_BESIDE`, a list like `PATH`.
    pub(super) fn all() -> Vec<Self> {
        let list = std::env::var_os("MQBRIDGE_BENCH_BESIDE");
        let others = list.iter().flat_map(std::env::split_paths).map(|path| {
            let suffix = format!(", {}", path.file_name().unwrap().display());
            Self { words: vec![path], suffix }
        });
        std::iter::once(Self::under_test()).chain(others).collect()
    }

    /// Runs it under a tool.
    pub(super) fn under(&self, tool: &[&str]) -> Self {
        Self { words: tool.iter().map(PathBuf::from).chain(self.words.clone()).collect(), ..self.clone() }
    }

    /// Version 0.1.0 has no `from.acknowledge`, and behaves like `"stored"`.
    pub(super) fn always_stores(&self) -> bool {
        let output = Command::new(self.words.last().unwrap()).arg("--version").output().unwrap();
        output.stdout.starts_with(b"mqbridge 0.1.0")
    }

    /// A command with the configuration in `directory`.
    pub(super) fn command(&self, arguments: &[&str], directory: &Path) -> Command {
        let mut command = Command::new(&self.words[0]);
        command.args(&self.words[1..]).args(arguments).arg("--config").arg(directory.join("mqbridge.toml"));
        command.stdin(Stdio::null());
        command
    }
}
