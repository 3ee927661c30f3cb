//! Loads the configuration for a command and prints its problems.

use std::io::Write;
use std::path::{Path, PathBuf};

use clap::Args;

use super::references;
use super::said::counted;
use super::surroundings::{Exit, Surroundings};
use crate::config::{self, Config, DirectoryConfig, LdapConfig, Problem, Problems, Settings, Severity};
use crate::directory::file::{self, Snapshot};
use crate::directory::ldap;
use crate::directory::registration::{has_too_long_a_name, too_long_a_name};

/// The `--config` option.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct ConfigArgs {
    /// The main configuration file
    #[arg(long, value_name = "FILE", default_value = "/etc/mqbridge/mqbridge.toml")]
    pub config: PathBuf,
}

/// Arguments of commands that have only `--config` and `--json`.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct JsonArgs {
    /// The `--config` option.
    #[command(flatten)]
    pub config: ConfigArgs,
    /// Print one JSON object
    #[arg(long)]
    pub json: bool,
}

/// Loads a configuration, checks the files that it refers to, and prints any problems.
pub(crate) fn load(path: &Path, surroundings: &mut Surroundings<'_>) -> Result<Settings, Exit> {
    let (config, _, problems) = read(path, surroundings.environment);
    show(&problems, surroundings.err);
    config.filter(|_| problems.is_fine()).ok_or(Exit::Configuration)
}

/// Loads a configuration without checking the directory, for commands that do not use it: a directory error must not
/// prevent a key from being replaced.
pub(crate) fn load_without_directory(path: &Path, surroundings: &mut Surroundings<'_>) -> Result<Settings, Exit> {
    let loaded = Settings::load(path, surroundings.environment).map(|config| (config.inspect(), config));
    let (problems, config) = match loaded {
        Ok((problems, config)) => (problems, Some(config)),
        Err(problems) => (problems, None),
    };
    show(&problems, surroundings.err);
    config.filter(|_| problems.is_fine()).ok_or(Exit::Configuration)
}

/// Loads the configuration for `run`. Prints problems only if they prevent the start; warnings go to the log later.
pub(crate) fn load_to_run(path: &Path, surroundings: &mut Surroundings<'_>) -> Result<Settings, Exit> {
    let (config, _, problems) = read(path, surroundings.environment);
    config.filter(|_| problems.is_fine()).ok_or_else(|| {
        show(&problems, surroundings.err);
        Exit::Configuration
    })
}

/// Returns the path of the control socket. Other configuration errors are ignored if the socket exists, because the
/// bridge may be running with an earlier configuration or a different environment.
///
/// # Errors
/// The path can't be determined. The problems have already been printed.
pub fn control_socket(path: &Path, surroundings: &mut Surroundings<'_>) -> Result<PathBuf, Exit> {
    let problems = match Settings::load(path, surroundings.environment) {
        Ok(settings) => return Ok(settings.config.admin.socket),
        Err(problems) => problems,
    };
    let socket = config::control_socket(path, surroundings.environment).filter(|socket| socket.exists());
    socket.ok_or_else(|| {
        show(&problems, surroundings.err);
        Exit::Configuration
    })
}

/// Returns the configuration and the directory file, if they could be read, and their problems.
pub(crate) fn read(
    path: &Path,
    environment: &dyn Fn(&str) -> Option<String>,
) -> (Option<Settings>, Option<Snapshot>, Problems) {
    let mut config = match Settings::load(path, environment) {
        Ok(settings) => settings,
        Err(problems) => return (None, None, problems),
    };
    let mut problems = config.inspect();
    let path = match &config.directory {
        Some(DirectoryConfig::File(path)) => path,
        Some(DirectoryConfig::Ldap(ldap)) => {
            let of_ldap = of_ldap(&config, ldap, &problems);
            problems = problems.and(of_ldap);
            return (Some(config), None, problems);
        }
        None => return (Some(config), None, problems),
    };
    let (snapshot, of_directory) = match file::read_for(&config, path, environment) {
        Ok((snapshot, warnings)) => {
            let of_routes = Problems::sorted(references::inspect(&config, &snapshot), &config.source_files);
            (Some(snapshot), warnings.and(of_routes))
        }
        Err(problems) => (None, problems),
    };
    // A running bridge logs these together with the configuration's warnings.
    config.config.warnings.extend(of_directory.warnings().cloned());
    (Some(config), snapshot, problems.and(of_directory))
}

/// Checks the files needed to log in to Active Directory. Omits keys that already have a problem in `known`.
fn of_ldap(config: &Config, ldap: &LdapConfig, known: &Problems) -> Problems {
    let file = config.source_files.first().cloned().unwrap_or_default();
    let problem = |(key, text): (&str, String)| {
        let key = Some(format!("directory.{key}"));
        Problem { severity: Severity::Error, file: file.clone(), line: None, key, text }
    };
    let name = &config.queue_manager.name;
    let too_long = has_too_long_a_name(name).then(|| Problem {
        severity: Severity::Warning,
        file: file.clone(),
        line: None,
        key: Some("queue_manager.name".to_owned()),
        text: too_long_a_name(name),
    });
    let found = ldap::inspect(ldap).into_iter().map(problem).chain(too_long);
    let is_new = |problem: &Problem| !known.iter().any(|known| known.key == problem.key);
    Problems::sorted(found.filter(is_new).collect(), &config.source_files)
}

/// Prints one line for each problem, then the number of errors and warnings.
pub fn show(problems: &Problems, err: &mut dyn Write) {
    let (errors, warnings) = (problems.errors().count(), problems.warnings().count());
    if errors + warnings == 0 {
        return;
    }
    let _ = writeln!(err, "{problems}\n{}, {}", counted(errors, "error"), counted(warnings, "warning"));
}
