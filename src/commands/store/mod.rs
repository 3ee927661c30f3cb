//! `mqbridge store`.

mod archive;
mod backup;
pub(super) mod reading;
mod repair;
mod restore;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};

use super::configuration::{JsonArgs, show};
use super::context::{CommandContext, Exit, report_failure};
use super::output::CommandOutput;
use crate::config::{self, Config, Problems, Secret, StatePaths};

/// Arguments of `store`.
#[derive(Args, Debug)]
pub struct StoreArgs {
    #[command(subcommand)]
    command: StoreCommand,
    /// Whether the system-wide configuration is used only because nothing names another.
    #[arg(skip)]
    pub(super) is_config_assumed: bool,
}

#[derive(Debug, Subcommand)]
enum StoreCommand {
    /// Write identity, keys, messages, configuration and the files that it names to one file
    ///
    /// The bridge may be running. The file is a tar archive that only its owner can read, and it gets its name only when it is
    /// complete. An earlier backup of that name is replaced, any other file is not.
    #[command(after_help = "Example:\n  mqbridge store backup /var/backups/mqbridge.tar")]
    Backup(FileArgs),
    /// Restore a backup into an empty state directory
    ///
    /// The command refuses a state directory that is in use or holds another state. If it is interrupted, run it again.
    /// It restores the whole configuration if this machine has none, or only the package's unchanged main file. Otherwise it
    /// leaves the configuration alone, and says how to unpack the backup's.
    /// Without a configuration on this machine, --config must name the main file to write, unless the backup is of
    /// /etc/mqbridge/mqbridge.toml.
    #[command(after_help = "Example:\n  mqbridge store restore /var/backups/mqbridge.tar")]
    Restore(FileArgs),
    /// Check every page and message of the store, and list the damaged queues
    ///
    /// The bridge may be running. The command changes nothing. Exits with 0 if the store is intact, and with 1 if not.
    #[command(after_help = "Examples:\n  mqbridge store verify\n  mqbridge store verify --json | jq .lost")]
    Verify(JsonArgs),
    /// Rebuild a damaged store from all messages with a valid checksum
    ///
    /// The bridge must be stopped, and the volume needs space for a second store. The old file is kept as
    /// store.redb.damaged-TIME. The command reports what is lost and what may be delivered twice.
    #[command(after_help = "Example:\n  mqbridge store salvage")]
    Salvage(JsonArgs),
}

#[derive(Args, Debug)]
struct FileArgs {
    /// The backup file
    file: PathBuf,
    #[command(flatten)]
    common: JsonArgs,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum StoreCommandError {
    #[error("{0}")]
    Configuration(Problems),
    #[error(transparent)]
    Store(#[from] crate::store::StoreError),
    #[error(transparent)]
    Identity(#[from] crate::identity::IdentityError),
    #[error("cannot {action} {}: {source}", path.display())]
    File { action: &'static str, path: PathBuf, source: std::io::Error },
    /// The command was refused; the text says why and what to do.
    #[error("{0}")]
    Refused(String),
}

impl StoreCommandError {
    fn of(action: &'static str, path: impl Into<PathBuf>) -> impl FnOnce(std::io::Error) -> Self {
        let path = path.into();
        move |source| Self::File { action, path, source }
    }
}

type StoreCommandResult = Result<(CommandOutput, Exit), StoreCommandError>;

pub(super) async fn run(args: StoreArgs, context: &mut CommandContext<'_>) -> Exit {
    let (outcome, args) = match &args.command {
        StoreCommand::Backup(FileArgs { file, common }) => (backup::run(file, common, context).await, common),
        StoreCommand::Restore(FileArgs { file, common }) => {
            (restore::run(file, common, args.is_config_assumed, context).await, common)
        }
        StoreCommand::Verify(common) => (repair::verify(common, context).await, common),
        StoreCommand::Salvage(common) => (repair::salvage(common, context).await, common),
    };
    match outcome {
        Ok((said, exit)) => {
            said.print(args.json, context.out);
            exit
        }
        Err(StoreCommandError::Configuration(problems)) => {
            show(&problems, context.err);
            Exit::Configuration
        }
        Err(failure) => report_failure(context, &failure),
    }
}

/// Finds the state paths even if the configuration has other errors, so that these do not prevent a salvage or a
/// restore.
fn locate(main: &Path, context: &CommandContext<'_>) -> Result<StatePaths, StoreCommandError> {
    load(main, &[], context)
        .map(|config| StatePaths::of(&config))
        .or_else(|failure| StatePaths::read(main, context.environment).ok_or(failure))
}

fn load(main: &Path, secrets: &[Secret<'_>], context: &CommandContext<'_>) -> Result<Config, StoreCommandError> {
    let settings = config::load_for(main, context.environment, secrets);
    settings.map_err(StoreCommandError::Configuration)
}
