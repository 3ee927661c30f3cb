//! The program's argument parser. The commands and flags that it knows are those of [`Action`].

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::Path;

use super::action::Action;
use super::config_file::{self, DefaultFile};
use super::{Command, Exit, help};

/// A parsed command line.
#[derive(Debug)]
pub struct Invocation {
    pub(super) action: Action,
}

impl Invocation {
    /// All commands and flags. The parser, the manual pages and the completions are built from it.
    pub fn definition() -> clap::Command {
        config_file::document(Action::definition())
    }

    /// Parses a command line. Prints help, version or a usage error, and then returns the exit code.
    ///
    /// The default of `--config` depends on `MQBRIDGE_CONFIG` and on which files exist.
    pub fn parse(arguments: impl IntoIterator<Item = OsString>) -> Result<Self, Exit> {
        let default_file = DefaultFile::find(std::env::var_os(config_file::VARIABLE), Path::new("."));
        let mut definition = default_file.apply(Self::definition());
        let arguments: Vec<_> = arguments.into_iter().collect();
        let matches = definition.try_get_matches_from_mut(&arguments).map_err(|mut error| {
            if let Some(word) = arguments.get(1) {
                help::suggest(&mut error, &definition, &word.to_string_lossy());
            }
            report(&error)
        })?;
        if let Some(hint) = default_file.hint(&matches) {
            let _ = writeln!(io::stderr(), "mqbridge: {hint}");
        }
        let action = match Action::of(&matches).map_err(|error| report(&error.format(&mut definition)))? {
            Action::Store(args) => Action::Store(args.with_assumed_config(default_file.is_assumed(&matches))),
            action => action,
        };
        Ok(Self { action })
    }
}

impl From<Command> for Invocation {
    fn from(command: Command) -> Self {
        Self { action: Action::Released(command) }
    }
}

pub(super) fn report(error: &clap::Error) -> Exit {
    // A closed pipe does not change the exit code.
    let _ = error.print();
    if error.use_stderr() { Exit::Usage } else { Exit::Done }
}
