//! `mqbridge key retire`: deletes a former key, but not one that a message is known to need.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::PathBuf;

use clap::{Arg, ArgAction, ArgMatches, Command, FromArgMatches};
use serde_json::json;

use super::RetireArgs;
use crate::admin::socket::ControlError;
use crate::bridge::{KeyMatcher, KeyUse};
use crate::commands::configuration::load_for_keys;
use crate::commands::context::{CommandContext, Exit, report_failure};
use crate::commands::output::CommandOutput;
use crate::commands::status::ask_full_status;
use crate::commands::store::StoreCommandError;
use crate::commands::store::reading::read_store;
use crate::config::problem::Escaped;
use crate::config::{Config, StatePaths};
use crate::daemon::STORE_FILE;
use crate::identity::{FormerKeySelector, Identity, IdentityError, LastCopy, RotationError};

const RETIRE: &str = "retire";
const FORCE: &str = "force";

#[derive(Debug, thiserror::Error)]
enum RetireError {
    #[error(transparent)]
    Rotation(#[from] RotationError),
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(
        "the key was not retired, because stored messages are encrypted for it: {}. Let waiting messages be delivered, \
         replay or purge failed ones, and purge journals. To delete the key and lose these messages, add --force",
        by_queue(.0)
    )]
    Needed(BTreeMap<String, u64>),
    #[error(
        "the key was not retired, because the stored messages cannot be checked: {0}. To delete it anyway, add --force"
    )]
    Unchecked(#[from] StoreCommandError),
    #[error("no stored message needs the key, but {0}")]
    Configured(RotationError),
    #[error("the runtime can't be started: {0}")]
    Runtime(#[from] std::io::Error),
}

fn by_queue(counts: &BTreeMap<String, u64>) -> String {
    counts.iter().map(|(queue, count)| format!("{count} in {}", Escaped(queue))).collect::<Vec<_>>().join(", ")
}

/// Adds `--force` to the command `key`, whose released arguments have no field for it.
pub(in crate::commands) fn augment(key: Command) -> Command {
    let flag = Arg::new(FORCE).long(FORCE).action(ArgAction::SetTrue);
    let flag = flag
        .help("Delete the key without a check or a copy. Nobody can then read the messages that are encrypted for it");
    key.mut_subcommands(|command| if command.get_name() == RETIRE { command.arg(flag.clone()) } else { command })
}

/// Returns the arguments if the command is `key retire --force`.
pub(in crate::commands) fn forced(key: &ArgMatches) -> Option<RetireArgs> {
    RetireArgs::from_arg_matches(key.subcommand_matches(RETIRE).filter(|retire| retire.get_flag(FORCE))?).ok()
}

pub(in crate::commands) fn run(args: &RetireArgs, is_forced: bool, context: &mut CommandContext<'_>) -> Exit {
    let config = match load_for_keys(&args.config.config, context) {
        Ok(config) => config,
        Err(exit) => return exit,
    };
    let former =
        args.file.clone().map_or(FormerKeySelector::Number(args.former.unwrap_or_default()), FormerKeySelector::File);
    let run = || {
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?
            .block_on(retire(&config, &former, is_forced))
    };
    // Programs may call the released `key::run` within a runtime, on whose thread no other can be started.
    let outcome = std::thread::scope(|scope| scope.spawn(run).join());
    match outcome.unwrap_or_else(|panic| std::panic::resume_unwind(panic)) {
        Ok(output) => {
            output.print(args.json, context.out);
            Exit::Done
        }
        Err(error) => report_failure(context, &error),
    }
}

async fn retire(config: &Config, former: &FormerKeySelector, is_forced: bool) -> Result<CommandOutput, RetireError> {
    let state = StatePaths::of(config);
    let archived = match LastCopy::find(&state.directory, &config.keys, former)? {
        Some(last) if !is_forced => protect(&last, &state).await?,
        _ => None,
    };
    let retired = Identity::retire(&state.directory, &config.keys, former).map_err(|error| match error {
        RotationError::ConfiguredFormer(_) if !is_forced => RetireError::Configured(error),
        error => error.into(),
    })?;
    let mut text = format!("removed former key {}\n", retired.file.display());
    // Writing to a string does not fail.
    let _ = match (&retired.remains_in, &archived) {
        (Some(place), _) => writeln!(text, "The same key is also in {}, so nothing is lost.", place.display()),
        (None, Some(copy)) => writeln!(
            text,
            "kept a copy as {}, because senders may still use the key (\"mqbridge status --keys\")\n\
             Run \"mqbridge reload\". If messages are then refused, add the copy to keys.former_key_files, reload, and \
             replay them. Otherwise delete the copy.",
            copy.display()
        ),
        (None, None) => writeln!(
            text,
            "Bodies that were encrypted for it can no longer be decrypted. A running bridge uses the key until \
             \"mqbridge reload\"."
        ),
    };
    Ok(CommandOutput::new(text, json!({ "file": retired.file, "remains_in": retired.remains_in.or(archived) })))
}

/// Fails if a stored message needs the key. If more such messages may arrive, makes a copy of it, and returns its path.
async fn protect(last: &LastCopy, state: &StatePaths) -> Result<Option<PathBuf>, RetireError> {
    // Ask before and after reading the store: a sender may begin or cease to use the key meanwhile.
    let was_in_use = is_in_use(last, state).await;
    if !matches!(state.directory.join(STORE_FILE).try_exists(), Ok(false)) {
        let mut matcher = KeyMatcher::new(last.key.clone(), last.others.clone());
        let counts =
            read_store(state, move |file, meter| Ok(file.count(meter, |frame| matcher.matches(frame))?)).await?;
        if !counts.is_empty() {
            return Err(RetireError::Needed(counts));
        }
    }
    let needs_copy = !last.is_configured && (was_in_use || is_in_use(last, state).await);
    Ok(needs_copy.then(|| last.archive(&state.directory, &mut rand::rng())).transpose()?)
}

/// Returns whether a running bridge knows senders that may still use the key, or does not answer.
async fn is_in_use(last: &LastCopy, state: &StatePaths) -> bool {
    let fingerprint = last.key.fingerprint().to_string();
    match ask_full_status(&state.socket).await {
        Ok(status) => status.key_use.iter().filter(|key| key.fingerprint == fingerprint).any(KeyUse::may_be_used_again),
        Err(error) => !matches!(error, ControlError::NotRunning { .. }),
    }
}
