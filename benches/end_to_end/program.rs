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
    /// The one that cargo has built with the benchmark's own profile, unless `MQBRIDGE_BENCH_PROGRAM` names another.
    pub(super) fn under_test() -> Self {
        let built = || {
            let own = std::env::current_exe().unwrap();
            let found = own.ancestors().map(|folder| folder.join("mqbridge")).find(|path| path.is_file());
            found.expect("mqbridge is not built with the benchmark's profile")
        };
        let path = std::env::var_os("MQBRIDGE_BENCH_PROGRAM").map_or_else(built, PathBuf::from);
        Self { words: vec![path], suffix: String::new() }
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

    /// Creates the state directory without the tool, under which generating the key would take up to a minute.
    pub(super) fn init(&self, directory: &Path) {
        let bare = Self { words: self.words.last().cloned().into_iter().collect(), ..self.clone() };
        let output = bare.command(&["init"], directory).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    /// A command with the configuration in `directory`.
    pub(super) fn command(&self, arguments: &[&str], directory: &Path) -> Command {
        let mut command = Command::new(&self.words[0]);
        command.args(&self.words[1..]).args(arguments).arg("--config").arg(directory.join("mqbridge.toml"));
        command.stdin(Stdio::null());
        command
    }
}
