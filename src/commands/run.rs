//! `mqbridge run`.

use std::fmt::Display;
use std::io;
use std::path::Path;

use clap::Args;

use super::configuration::{ConfigArgs, show};
use super::context::{CommandContext, Exit, report_failure};
use crate::config::{LogFormat, Problems, log_settings};
use crate::daemon::configuration::read;
use crate::daemon::{self, DaemonError, Process};
use crate::telemetry::log::{self, JOURNAL_SOCKET};

/// Arguments of `run`.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub struct RunArgs {
    /// The `--config` option.
    #[command(flatten)]
    pub config: ConfigArgs,
    /// Fail if the state directory holds no identity or no store, instead of creating them
    ///
    /// For containers: without its volume the bridge would be a new machine to its senders at each start. "mqbridge init" creates
    /// both.
    #[arg(long)]
    pub require_state: bool,
}

/// Runs `mqbridge run`. `shielded` is the result of disabling core dumps and debugger access.
pub(super) fn run(args: &RunArgs, shielded: &io::Result<()>, context: &mut CommandContext<'_>) -> Exit {
    let process = match Process::begin() {
        Ok(process) => process,
        Err(error) => return report_failure(context, &error),
    };
    // The warnings go to the log later.
    let (config, _, problems) = read(&args.config.config, context.environment);
    let Some(config) = config.filter(|_| problems.is_fine()) else {
        report_errors(&args.config.config, &problems, context);
        return Exit::Configuration;
    };
    let log = match log::init(&config.log, &daemon::connectors::CHATTY_LOG_TARGETS, Path::new(JOURNAL_SOCKET)) {
        Ok(log) => log,
        Err(error) => return report_failure(context, &error),
    };
    log.apply(&config);
    if let Err(error) = shielded {
        tracing::warn!(
            event = "memory_unshielded", reason = %error,
            "cannot disable core dumps and debugger access; they may expose private keys"
        );
    }
    let state = if args.require_state { daemon::require_state(&config) } else { Ok(()) };
    let outcome = state.and_then(|()| process.run(config, &log));
    if let Err(error) = &outcome {
        log_failure(error);
    }
    log.flush();
    match outcome {
        Ok(()) => Exit::Done,
        Err(DaemonError::Connector { .. }) => Exit::Configuration,
        Err(_) => Exit::Failed,
    }
}

/// Prints why the configuration prevents the start. A collector that expects JSON gets one event for each error.
fn report_errors(path: &Path, problems: &Problems, context: &mut CommandContext<'_>) {
    let json = log_settings(path, context.environment).filter(|settings| settings.format == LogFormat::Json);
    let Some(log) = json.and_then(|settings| log::init(&settings, &[], Path::new(JOURNAL_SOCKET)).ok()) else {
        return show(problems, context.err);
    };
    problems.errors().for_each(|error| log_failure(error));
    log.flush();
}

fn log_failure(error: &dyn Display) {
    tracing::error!(event = "failed", reason = %error, "mqbridge has exited: {error} -> correct that, and start it again");
}
