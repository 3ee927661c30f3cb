//! Entry points that return a bare [`Config`]. They fail on a value that only [`Settings`] can carry.

use std::path::Path;

use serde_json::{Map, Value};

use super::{CheckArgs, Exit, add_problems, show};
use crate::commands::context::CommandContext;
use crate::commands::{self, configuration};
use crate::config::{Config, Problems, Settings, SummaryScope};
use crate::directory::file::Snapshot;

/// Reads a configuration, inspects the files that it names, and prints the problems.
pub fn load(path: &Path, context: &mut CommandContext<'_>) -> Result<Config, Exit> {
    configuration::load(path, context)?.into_config().map_err(|problems| fail(&problems, context))
}

/// Like [`load`], but does not read the directory.
pub fn load_without_directory(path: &Path, context: &mut CommandContext<'_>) -> Result<Config, Exit> {
    configuration::load_without_directory(path, context)?.into_config().map_err(|problems| fail(&problems, context))
}

/// Like [`load`], but prints nothing if there are only warnings.
pub fn load_to_run(path: &Path, context: &mut CommandContext<'_>) -> Result<Config, Exit> {
    configuration::load_to_run(path, context)?.into_config().map_err(|problems| fail(&problems, context))
}

/// Returns the configuration and the directory, as far as they could be read, and their problems.
pub fn read(path: &Path, environment: &dyn Fn(&str) -> Option<String>) -> (Option<Config>, Option<Snapshot>, Problems) {
    let (settings, snapshot, problems) = crate::daemon::configuration::read(path, environment);
    match settings.map(Settings::into_config).transpose() {
        Ok(config) => (config, snapshot, problems),
        Err(unsupported) => (None, snapshot, problems.and(unsupported)),
    }
}

/// The offline part of `mqbridge check`. Returns the configuration if it is valid, and the output for `--json`.
pub fn check(args: &CheckArgs, context: &mut CommandContext<'_>) -> (Result<Config, Exit>, Map<String, Value>) {
    let (settings, mut found) = commands::check::check(args, Some(SummaryScope::Complete), context);
    let config = settings.and_then(|settings| {
        settings.into_config().map_err(|problems| {
            add_problems(&mut found, &problems);
            fail(&problems, context)
        })
    });
    (config, found)
}

fn fail(problems: &Problems, context: &mut CommandContext<'_>) -> Exit {
    show(problems, context.err);
    Exit::Configuration
}
