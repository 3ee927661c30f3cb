//! The program's argument parser. [`Cli`] and its parts are public and therefore fixed; new flags and commands go here.

use std::ffi::OsString;

use clap::{CommandFactory, FromArgMatches};

use super::{Cli, Command, Exit};

/// A parsed command line.
#[derive(Debug)]
pub struct Invocation {
    pub(super) command: Command,
}

impl Invocation {
    /// All commands and flags. The parser, the manual pages and the completions are built from it.
    pub fn definition() -> clap::Command {
        Cli::command()
    }

    /// Parses a command line. Prints help, version or a usage error, and then returns the exit code.
    pub fn parse(arguments: impl IntoIterator<Item = OsString>) -> Result<Self, Exit> {
        Self::parse_with(Self::definition(), arguments)
    }

    pub(super) fn parse_with(
        mut definition: clap::Command,
        arguments: impl IntoIterator<Item = OsString>,
    ) -> Result<Self, Exit> {
        let matches = definition.try_get_matches_from_mut(arguments).map_err(|error| report(&error))?;
        let command = Command::from_arg_matches(&matches).map_err(|error| report(&error.format(&mut definition)))?;
        Ok(Self { command })
    }
}

impl From<Command> for Invocation {
    fn from(command: Command) -> Self {
        Self { command }
    }
}

fn report(error: &clap::Error) -> Exit {
    // A closed pipe does not change the exit code.
    let _ = error.print();
    if error.use_stderr() { Exit::Usage } else { Exit::Done }
}
