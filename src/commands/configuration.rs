//! The configuration that a command works with, and what is shown of its faults.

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

/// Which configuration.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct ConfigArgs {
    /// The main configuration file
    #[arg(long, value_name = "FILE", default_value = "/etc/mqbridge/mqbridge.toml")]
    pub config: PathBuf,
}

/// Arguments of commands that show something.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct JsonArgs {
    /// Which configuration.
    #[command(flatten)]
    pub config: ConfigArgs,
    /// Print one JSON object
    #[arg(long)]
    pub json: bool,
}

/// Reads a configuration and looks at the files it names; shows what is wrong.
pub(crate) fn load(path: &Path, surroundings: &mut Surroundings<'_>) -> Result<Settings, Exit> {
    let (config, _, problems) = read(path, surroundings.environment);
    show(&problems, surroundings.err);
    config.filter(|_| problems.is_fine()).ok_or(Exit::Configuration)
}

/// The same without a look at the directory, for commands that ask it nothing: a fault in it must not keep a key from
/// being replaced.
pub(crate) fn load_without_directory(path: &Path, surroundings: &mut Surroundings<'_>) -> Result<Settings, Exit> {
    let loaded = Settings::load(path, surroundings.environment).map(|config| (config.inspect(), config));
    let (problems, config) = match loaded {
        Ok((problems, config)) => (problems, Some(config)),
        Err(problems) => (problems, None),
    };
    show(&problems, surroundings.err);
    config.filter(|_| problems.is_fine()).ok_or(Exit::Configuration)
}

/// The same for `run`, whose log will show the warnings; only what keeps it from running is shown here.
pub(crate) fn load_to_run(path: &Path, surroundings: &mut Surroundings<'_>) -> Result<Settings, Exit> {
    let (config, _, problems) = read(path, surroundings.environment);
    config.filter(|_| problems.is_fine()).ok_or_else(|| {
        show(&problems, surroundings.err);
        Exit::Configuration
    })
}

/// Where the running bridge is controlled. A configuration that it could not be started with does not matter as long as it
/// says that: the bridge may run with a former one, or have an environment of its own.
///
/// # Errors
/// Nobody can say where; what is wrong has been shown.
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

/// The configuration and the directory, as far as they could be read, and what is wrong with them.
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
    // The log of a running bridge shows them with its own.
    config.config.warnings.extend(of_directory.warnings().cloned());
    (Some(config), snapshot, problems.and(of_directory))
}

/// What is wrong with the files that the login to Active Directory needs, besides what is known.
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

/// Shows what is wrong, a line each, and how much it is.
pub fn show(problems: &Problems, err: &mut dyn Write) {
    let (errors, warnings) = (problems.errors().count(), problems.warnings().count());
    if errors + warnings == 0 {
        return;
    }
    let _ = writeln!(err, "{problems}\n{}, {}", counted(errors, "error"), counted(warnings, "warning"));
}
