//! Reads a configuration and checks it against the directory, at startup, on reload and for `mqbridge check`.

mod logins;
pub(crate) mod references;

use std::path::Path;

use crate::config::{Config, DirectoryConfig, LdapConfig, Problem, Problems, Secret, Severity, load_for};
use crate::directory::file::{self, Snapshot};
use crate::directory::ldap;
use crate::directory::registration::{has_too_long_a_name, too_long_a_name};

/// Returns the configuration and the directory file, if they could be read, and their problems.
pub(crate) fn read(
    path: &Path,
    environment: &dyn Fn(&str) -> Option<String>,
) -> (Option<Config>, Option<Snapshot>, Problems) {
    read_for(path, environment, Secret::ALL)
}

/// Like [`read`], for a command that uses only `secrets`. They must include [`Secret::Directory`].
pub(crate) fn read_for(
    path: &Path,
    environment: &dyn Fn(&str) -> Option<String>,
    secrets: &[Secret<'_>],
) -> (Option<Config>, Option<Snapshot>, Problems) {
    let mut config = match load_for(path, environment, secrets) {
        Ok(settings) => settings,
        Err(problems) => return (None, None, problems),
    };
    let mut problems = config.inspect_for(secrets);
    let of_logins = logins::inspect(&config, secrets, &problems);
    problems = problems.and(of_logins);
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
    config.warnings.extend(of_directory.warnings().cloned());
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
