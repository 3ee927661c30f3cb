//! Runs a long command with a progress display. Its output goes to `target/test-logs`, and is shown if it fails.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use crate::command::{TaskError, command_line, file_error, root, target};
use crate::progress::Progress;
use crate::usage;

/// A file in `target/test-logs`.
pub(crate) struct Log {
    pub(crate) path: PathBuf,
    file: File,
}

impl Log {
    pub(crate) fn create(name: &str, extension: &str) -> Result<Self, TaskError> {
        let folder = target().join("test-logs");
        fs::create_dir_all(&folder).map_err(file_error(&folder))?;
        let path = folder.join(format!("{}.{extension}", name.replace(' ', "-")));
        let file = File::create(&path).map_err(file_error(&path))?;
        Ok(Self { path, file })
    }

    pub(crate) fn writer(&self) -> Result<File, TaskError> {
        self.file.try_clone().map_err(file_error(&self.path))
    }

    pub(crate) fn text(&self) -> Result<String, TaskError> {
        Ok(String::from_utf8_lossy(&fs::read(&self.path).map_err(file_error(&self.path))?).into_owned())
    }
}

/// Runs a command in the root of the repository, prints a line with the result, and returns its standard output.
pub(crate) fn run(name: &str, command: &mut Command) -> Result<String, TaskError> {
    let output = Log::create(name, "out")?;
    let errors = Log::create(name, "log")?;
    command.current_dir(root()).stdin(Stdio::null()).stdout(output.writer()?).stderr(errors.writer()?);
    // Only Cargo's own bar tells how much there is to compile.
    command.env("CARGO_TERM_PROGRESS_WHEN", "always").env("CARGO_TERM_PROGRESS_WIDTH", "120");
    let progress = Progress::start(name);
    let (status, usage) = usage::measure(command.env("CARGO_TERM_COLOR", "never"), || {
        if let Some((done, total, current)) = errors.text().as_deref().ok().and_then(cargo_progress) {
            progress.set(done, total, current);
        }
    })?;
    drop(progress);
    if status.success() {
        println!("{name:<28} done ({usage})");
        return output.text();
    }
    println!("\n{}\n{name:<28} FAILED ({usage})", diagnostics(&(output.text()? + &errors.text()?)));
    Err(TaskError::Command { line: command_line(command), code: status.code() })
}

/// Reads the last state of a bar such as `Building [==>  ] 12/340: tokio, redb`.
fn cargo_progress(log: &str) -> Option<(usize, usize, &str)> {
    let (bar, _) = log.rsplit_once("Building [")?.1.split_once('\r')?;
    let (counts, current) = bar.split_once("] ")?.1.split_once(": ")?;
    let (done, total) = counts.split_once('/')?;
    Some((done.parse().ok()?, total.parse().ok()?, current.trim_end()))
}

/// Leaves out Cargo's bars, status lines and JSON messages.
fn diagnostics(log: &str) -> String {
    let noise = ["   Compiling ", "    Checking ", "  Downloaded ", "{\"reason\":"];
    let lines = log.lines().filter_map(|line| line.rsplit('\r').next());
    lines.filter(|line| !noise.iter().any(|start| line.starts_with(start))).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: &str = "    Building [    ] 1/340: libc   \r   Compiling redb v4\n    Building [=>  ] 12/340: tokio, redb  \r\
                       error: expected `;`\n";

    #[test]
    fn the_last_bar_is_the_progress() {
        assert_eq!(cargo_progress(LOG), Some((12, 340, "tokio, redb")));
        assert_eq!(cargo_progress("    Building [=>  ] 12/3"), None);
    }

    #[test]
    fn a_failure_shows_only_the_diagnostics() {
        assert_eq!(diagnostics(LOG), "error: expected `;`");
    }
}
