//! Finds the state directory, the control socket and the settings of the log in a main file that may have other errors.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::config::main_file::process;
use crate::config::main_file::process::LogConfig;
use crate::config::reading::files;
use crate::config::reading::problem::{Problem, Severity};
use crate::config::reading::raw::{Context, Document};
use crate::config::validated::Config;

/// The paths of a bridge's state directory and control socket.
#[derive(Debug)]
pub(crate) struct StatePaths {
    pub(crate) directory: PathBuf,
    pub(crate) socket: PathBuf,
}

/// What a main file says about the paths, and what is wrong with it.
struct Reading {
    paths: StatePaths,
    log: LogConfig,
    has_state_dir: bool,
    has_socket: bool,
    problems: Vec<Problem>,
    known: BTreeSet<String>,
}

/// Returns the control socket's path. Returns `None` if the key that sets it is invalid, because the default may be
/// another bridge's socket.
pub fn control_socket(path: &Path, environment: &dyn Fn(&str) -> Option<String>) -> Option<PathBuf> {
    Some(Reading::of(path, environment).filter(|reading| !reading.doubts_socket())?.paths.socket)
}

/// Returns `[log]`, with the defaults for its invalid keys.
pub(crate) fn log_settings(path: &Path, environment: &dyn Fn(&str) -> Option<String>) -> Option<LogConfig> {
    Some(Reading::of(path, environment)?.log)
}

impl StatePaths {
    pub(crate) fn of(config: &Config) -> Self {
        Self { directory: config.queue_manager.state_dir.clone(), socket: config.admin.socket.clone() }
    }

    /// Returns `None` if an error leaves either path in doubt.
    pub(crate) fn read(path: &Path, environment: &dyn Fn(&str) -> Option<String>) -> Option<Self> {
        Some(Reading::of(path, environment).filter(|it| !it.doubts_directory() && !it.doubts_socket())?.paths)
    }
}

impl Reading {
    fn of(path: &Path, environment: &dyn Fn(&str) -> Option<String>) -> Option<Self> {
        let context = Context::new(path.parent().unwrap_or_else(|| Path::new("")).to_owned(), environment);
        let text = files::read(path).ok()?;
        let document = Document::new(path, &text, &context);
        let table = document.parse()?;
        let root = document.root(table.get_ref());
        let process = process::read(&root);
        for section in ["connectors", "addresses", "foreign_computers", "machines"] {
            root.section(section);
        }
        root.finish();
        Some(Self {
            paths: StatePaths { directory: process.queue_manager.state_dir, socket: process.admin.socket },
            log: process.log,
            problems: context.problems.take(),
            known: context.known.take(),
            has_state_dir: root.section("queue_manager").has("state_dir"),
            has_socket: root.section("admin").has("socket"),
        })
    }

    fn doubts_directory(&self) -> bool {
        // Without the key, any unknown one may be its misspelling.
        let concerns_it = |key: &str| {
            ["queue_manager", "queue_manager.state_dir"].contains(&key)
                || !self.has_state_dir && !self.known.contains(key)
        };
        self.problems.iter().any(|problem| problem.key.as_deref().is_some_and(concerns_it))
    }

    fn doubts_socket(&self) -> bool {
        // An unknown key or section may be a misspelling of the missing key.
        let may_say_where = |key: &str| {
            let is_near = key.starts_with("queue_manager.") || !key.contains('.');
            !self.has_socket && !self.has_state_dir && is_near && !self.known.contains(key)
        };
        let says_where = |key: &str| match key {
            "queue_manager" | "queue_manager.state_dir" => !self.has_socket,
            // `[admin]` has only this key, so any unknown key in it was meant as `socket`.
            key => key == "admin" || key.starts_with("admin.") || may_say_where(key),
        };
        let mut errors = self.problems.iter().filter(|problem| problem.severity == Severity::Error);
        errors.any(|problem| problem.key.as_deref().is_some_and(says_where))
    }
}
