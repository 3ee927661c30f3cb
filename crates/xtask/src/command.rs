//! Helpers that all tasks share: paths, running commands, and the error type.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

use crate::progress::Progress;

/// Why a task failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TaskError {
    /// A command exited with an error, and has printed its own output.
    #[error("`{line}` failed")]
    Command { line: String, code: Option<i32> },
    #[error("cannot run {program}: {source}")]
    Spawn { program: String, source: std::io::Error },
    #[error(transparent)]
    Testkit(#[from] testkit::TestkitError),
    #[error("{path}: {source}")]
    File { path: PathBuf, source: std::io::Error },
    /// The report lists the failures, and its counts must stay the last line of the output.
    #[error("tests or checks failed")]
    AlreadyReported,
    #[error("{0}")]
    Other(String),
}

pub(crate) fn file_error(path: &Path) -> impl FnOnce(std::io::Error) -> TaskError {
    move |source| TaskError::File { path: path.to_owned(), source }
}

pub(crate) fn read(path: &Path) -> Result<String, TaskError> {
    std::fs::read_to_string(path).map_err(file_error(path))
}

/// Returns the root of the repository.
pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).map_or_else(PathBuf::new, Path::to_path_buf)
}

/// Returns cargo's target directory.
pub(crate) fn target() -> PathBuf {
    root().join(std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()))
}

/// Returns the path of a debug binary, such as `mqbridge` or `examples/responder`.
pub(crate) fn binary(name: &str) -> PathBuf {
    target().join("debug").join(name)
}

/// Prints the title of the next step.
pub(crate) fn headline(what: &str) {
    println!("\n==> {what}");
}

/// Runs cargo in the root of the repository.
pub(crate) fn cargo(arguments: &[&str]) -> Result<(), TaskError> {
    run(&mut cargo_command(arguments))
}

/// Prepares a cargo command.
pub(crate) fn cargo_command(arguments: &[&str]) -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.args(arguments);
    // Cargo sets these variables for xtask itself. Build scripts watch them, so passing them on would cause rebuilds.
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(|name| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")) {
            command.env_remove(name);
        }
    }
    command
}

/// Runs a command in the root of the repository, and shows its output and duration.
pub(crate) fn run(command: &mut Command) -> Result<(), TaskError> {
    let line = command_line(command);
    let started = clock();
    println!("$ {line}");
    let _progress =
        Progress::in_lines(&Path::new(command.get_program()).file_name().unwrap_or_default().to_string_lossy());
    let status =
        command.current_dir(root()).stdin(Stdio::null()).status().map_err(|source| spawn_error(command, source))?;
    println!("  ({:.1} s)", started.elapsed().as_secs_f64());
    if status.success() { Ok(()) } else { Err(TaskError::Command { line, code: status.code() }) }
}

/// Runs a short command, and returns its standard output.
pub(crate) fn output(command: &mut Command) -> Result<String, TaskError> {
    let output = command.output().map_err(|source| spawn_error(command, source))?;
    if !output.status.success() {
        eprintln!("{}", String::from_utf8_lossy(&output.stderr));
        return Err(TaskError::Command { line: command_line(command), code: output.status.code() });
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Returns whether a command starts and succeeds. Its output is discarded.
pub(crate) fn succeeds(command: &mut Command) -> bool {
    let command = command.current_dir(root()).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command.status().is_ok_and(|status| status.success())
}

pub(crate) fn spawn_error(command: &Command, source: std::io::Error) -> TaskError {
    let program = command.get_program().to_string_lossy().into_owned();
    TaskError::Spawn { program, source }
}

/// Formats a command as it would be typed in a shell.
pub(crate) fn command_line(command: &Command) -> String {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    words.map(OsStr::to_string_lossy).map(|word| quoted(&word)).collect::<Vec<_>>().join(" ")
}

/// Quotes a word for the shell if it needs that.
fn quoted(word: &str) -> String {
    let plain = |letter: char| letter.is_ascii_alphanumeric() || "-_./:=,@%+".contains(letter);
    if !word.is_empty() && word.chars().all(plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

#[expect(clippy::disallowed_methods, reason = "tasks run in real time")]
pub(crate) fn clock() -> Instant {
    Instant::now()
}

/// Waits for a thread, and passes its panic on.
pub(crate) fn joined<T>(thread: std::thread::ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
