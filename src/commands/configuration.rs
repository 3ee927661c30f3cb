//! Loads the configuration for a command and prints its problems.

use std::io::Write;
use std::path::{Path, PathBuf};

use clap::Args;

use super::context::{CommandContext, Exit};
use crate::config::{self, Config, Problems, Secret};
use crate::text::counted;

/// The `--config` option.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct ConfigArgs {
    /// The main configuration file
    #[arg(short, long, value_name = "FILE", default_value = "/etc/mqbridge/mqbridge.toml")]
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

/// Loads a configuration for a command that works on the identity and the keys, and logs in nowhere.
pub(crate) fn load_for_keys(path: &Path, context: &mut CommandContext<'_>) -> Result<Config, Exit> {
    load_using(&[Secret::PrivateKeys], path, context)
}

/// Loads a configuration for a command that uses only `secrets`, and prints any problems. It does not check the directory,
/// whose errors must not prevent a key from being replaced.
pub(crate) fn load_using(
    secrets: &[Secret<'_>],
    path: &Path,
    context: &mut CommandContext<'_>,
) -> Result<Config, Exit> {
    let loaded = config::load_for(path, context.environment, secrets);
    let loaded = loaded.map(|config| (config.inspect_for(secrets), config));
    let (problems, config) = match loaded {
        Ok((problems, config)) => (problems, Some(config)),
        Err(problems) => (problems, None),
    };
    show(&problems, context.err);
    config.filter(|_| problems.is_fine()).ok_or(Exit::Configuration)
}

/// Returns the path of the control socket. Other configuration errors are ignored if the socket exists, because the
/// bridge may be running with an earlier configuration or a different environment.
///
/// # Errors
/// The path can't be determined. The problems have already been printed.
pub fn control_socket(path: &Path, context: &mut CommandContext<'_>) -> Result<PathBuf, Exit> {
    let without_secrets = |problems| config::load_for(path, context.environment, &[]).map_err(|_| problems);
    let problems = match config::load(path, context.environment).or_else(without_secrets) {
        Ok(config) => return Ok(config.admin.socket),
        Err(problems) => problems,
    };
    let socket = config::control_socket(path, context.environment).filter(|socket| socket.exists());
    socket.ok_or_else(|| {
        show(&problems, context.err);
        Exit::Configuration
    })
}

/// Prints one line for each problem, then the number of errors and warnings.
pub(crate) fn show(problems: &Problems, err: &mut dyn Write) {
    let (errors, warnings) = (problems.errors().count(), problems.warnings().count());
    if errors + warnings == 0 {
        return;
    }
    let _ = writeln!(err, "{problems}\n{}, {}", counted(errors, "error"), counted(warnings, "warning"));
}
