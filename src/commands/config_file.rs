//! Selects the configuration file when a command has no `--config`.

use std::ffi::OsString;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use clap::parser::ValueSource;
use clap::{ArgMatches, Command};

use crate::config::SYSTEM_FILE;
use crate::text::Escaped;

pub(super) const VARIABLE: &str = "MQBRIDGE_CONFIG";
/// Name of the main configuration file in the current folder, and in a folder created by `mqbridge new`.
pub(super) const FILE_NAME: &str = "mqbridge.toml";
/// The clap id of `--config` in [`super::configuration::ConfigArgs`].
const ARGUMENT: &str = "config";

/// The configuration file that is used without `--config`, by where it was found.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum DefaultFile {
    Variable(PathBuf),
    /// The system-wide file. Also chosen if no file exists, because its error lists all searched locations.
    System,
    Local,
}

impl DefaultFile {
    /// Selects the file for a command that runs in `folder`. `variable` is the value of [`VARIABLE`].
    pub(super) fn find(variable: Option<OsString>, folder: &Path) -> Self {
        Self::choose(variable, Path::new(SYSTEM_FILE), &folder.join(FILE_NAME))
    }

    fn choose(variable: Option<OsString>, system: &Path, local: &Path) -> Self {
        match variable.filter(|value| !value.is_empty()) {
            Some(value) => Self::Variable(value.into()),
            None if is_absent(system) && !is_absent(local) => Self::Local,
            None => Self::System,
        }
    }

    pub(super) fn path(&self) -> &Path {
        match self {
            Self::Variable(path) => path,
            Self::System => Path::new(SYSTEM_FILE),
            Self::Local => Path::new(FILE_NAME),
        }
    }

    /// Makes this file the default of every `--config` of the command and its subcommands.
    pub(super) fn apply(&self, command: Command) -> Command {
        map_config_arguments(command, &|argument| argument.default_value(self.path().as_os_str().to_owned()))
    }

    /// Returns whether the command line uses the system-wide file although nothing names it.
    pub(super) fn is_assumed(&self, matches: &ArgMatches) -> bool {
        *self == Self::System && relies_on_default(matches)
    }

    /// Returns a hint if the command line relies on this default and the user may have meant another file.
    pub(super) fn hint(&self, matches: &ArgMatches) -> Option<String> {
        if !relies_on_default(matches) {
            return None;
        }
        let local = Path::new(FILE_NAME);
        let origin =
            if matches!(self, Self::Variable(_)) { format!(", which comes from {VARIABLE}") } else { String::new() };
        let reading = format!("reading {}{origin}", Escaped(&self.path().to_string_lossy()));
        if *self != Self::Local && local.exists() && !is_same_file(local, self.path()) {
            return Some(format!("{reading}; for the file in this folder, add -c {FILE_NAME}"));
        }
        matches!(self, Self::Variable(path) if is_absent(path)).then_some(reading)
    }
}

fn relies_on_default(matches: &ArgMatches) -> bool {
    let mut commands = std::iter::successors(Some(matches), |matches| Some(matches.subcommand()?.1));
    let with_config = commands.find(|matches| matches.try_contains_id(ARGUMENT).is_ok_and(|is_there| is_there));
    with_config.is_some_and(|matches| matches.value_source(ARGUMENT) == Some(ValueSource::DefaultValue))
}

/// Explains the default in the help of every `--config`.
pub(super) fn document(command: Command) -> Command {
    let help = format!(
        "The main configuration file. Default: the file named by {VARIABLE}, else {SYSTEM_FILE} if it exists, \
         else ./{FILE_NAME}"
    );
    map_config_arguments(command, &|argument| argument.help(help.clone()).hide_default_value(true))
}

fn map_config_arguments(command: Command, change: &impl Fn(clap::Arg) -> clap::Arg) -> Command {
    command
        .mut_args(|argument| if argument.get_id() == ARGUMENT { change(argument) } else { argument })
        .mut_subcommands(|command| map_config_arguments(command, change))
}

/// Returns `true` only if the path is known not to exist: an unreadable folder or a dangling link must not select
/// another bridge's configuration.
fn is_absent(path: &Path) -> bool {
    path.symlink_metadata().is_err_and(|error| error.kind() == ErrorKind::NotFound)
}

pub(super) fn is_same_file(one: &Path, other: &Path) -> bool {
    matches!((one.canonicalize(), other.canonicalize()), (Ok(one), Ok(other)) if one == other)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn the_environment_variable_takes_precedence_and_the_current_folder_is_last() {
        let folder = tempfile::tempdir().unwrap();
        let [system, local] = ["system.toml", "local.toml"].map(|name| folder.path().join(name));
        let choose = |variable: Option<&str>| DefaultFile::choose(variable.map(OsString::from), &system, &local);
        assert_eq!(choose(None), DefaultFile::System);
        std::fs::write(&local, "").unwrap();
        assert_eq!((choose(None), choose(Some(""))), (DefaultFile::Local, DefaultFile::Local));
        std::fs::write(&system, "").unwrap();
        assert_eq!(choose(None), DefaultFile::System);
        assert_eq!(choose(Some("missing.toml")), DefaultFile::Variable("missing.toml".into()));
    }

    #[test]
    fn the_system_file_is_assumed_only_if_nothing_names_a_file() {
        let is_assumed = |default: DefaultFile, flags: &[&str]| {
            let words = [&["mqbridge", "store", "restore", "b.tar"], flags].concat();
            default.is_assumed(&default.apply(crate::commands::Cli::definition()).get_matches_from(words))
        };
        assert!(is_assumed(DefaultFile::System, &[]));
        assert!(!is_assumed(DefaultFile::System, &["--config", SYSTEM_FILE]));
        assert!(!is_assumed(DefaultFile::Variable(SYSTEM_FILE.into()), &[]));
    }

    /// Permissions do not stop root, so a symlink loop simulates a folder that can't be searched.
    #[test]
    fn an_unreadable_system_file_is_not_skipped() {
        let folder = tempfile::tempdir().unwrap();
        let [looped, dangling, local] = ["loop", "dangling.toml", "local.toml"].map(|name| folder.path().join(name));
        symlink(&looped, &looped).unwrap();
        symlink("nowhere", &dangling).unwrap();
        std::fs::write(&local, "").unwrap();
        for system in [looped.join(FILE_NAME), dangling] {
            assert_eq!(DefaultFile::choose(None, &system, &local), DefaultFile::System);
        }
    }
}
