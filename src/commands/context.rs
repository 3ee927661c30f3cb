//! The environment that every command runs in, and its exit codes.

use std::io::Write;
use std::process::ExitCode;

use jiff::Timestamp;

use super::output::write_escaped;

/// The exit code of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Exit {
    /// The command succeeded.
    Done = 0,
    /// The command failed.
    Failed = 1,
    /// The command line is invalid.
    Usage = 2,
    /// The configuration is invalid (`EX_CONFIG`).
    Configuration = 78,
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        Self::from(exit as u8)
    }
}

/// The output streams, environment variables and current time of a command.
pub struct CommandContext<'a> {
    /// Standard output, for results.
    pub out: &'a mut dyn Write,
    /// Standard error, for problems.
    pub err: &'a mut dyn Write,
    /// Looks up an environment variable by name.
    pub environment: &'a dyn Fn(&str) -> Option<String>,
    /// The current time.
    pub now: Timestamp,
}

/// Prints an error message as one line, and returns `Exit::Failed`.
pub(super) fn report_failure(context: &mut CommandContext<'_>, why: &dyn std::fmt::Display) -> Exit {
    // A closed pipe is ignored: there is nowhere else to report the error.
    let _ = write_escaped!(context.err, "mqbridge: {why}");
    Exit::Failed
}
