//! `mqbridge key retire`: takes a former key out of use, unless a stored message needs it. Only `--force` destroys it.

use std::collections::BTreeMap;

use clap::{Arg, ArgAction, ArgMatches, Command, FromArgMatches};
use serde_json::json;

use super::RetireArgs;
use crate::bridge::KeyMatcher;
use crate::commands::configuration::load_for_keys;
use crate::commands::context::{CommandContext, Exit, report_failure};
use crate::commands::output::CommandOutput;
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
    match retire(&config, &former, is_forced) {
        Ok(output) => {
            output.print(args.json, context.out);
            Exit::Done
        }
        Err(error) => report_failure(context, &error),
    }
}

fn retire(config: &Config, former: &FormerKeySelector, is_forced: bool) -> Result<CommandOutput, RetireError> {
    let state = StatePaths::of(config);
    let mut copy = None;
    if !is_forced && let Some(last) = LastCopy::find(&state.directory, &config.keys, former)? {
        check_store(&last, &state)?;
        if last.is_configured {
            return Err(RetireError::Configured(RotationError::ConfiguredFormer(last.file)));
        }
        // Nothing shows whether a sender, the broker or an export still has messages for the key.
        copy = Some(last.archive(&state.directory, &mut rand::rng())?);
    }
    let retired = Identity::retire(&state.directory, &config.keys, former)?;
    let mut lines = vec![format!("removed former key {}", retired.file.display())];
    lines.push(match &retired.remains_in {
        Some(place) => format!("The same key is also in {}, so nothing is lost.", place.display()),
        None => "After \"mqbridge reload\", bodies for this key can no longer be decrypted.".to_owned(),
    });
    lines.extend(copy.as_ref().map(|copy| {
        format!(
            "kept a copy as {}\n\
             If a late message needs it, add it to keys.former_key_files, reload, and replay the message.\n\
             Delete it once no sender can have such a message, which by default takes four days.",
            copy.display()
        )
    }));
    let json = json!({ "file": retired.file, "remains_in": retired.remains_in, "copy": copy });
    Ok(CommandOutput::new(lines.join("\n") + "\n", json))
}

/// Fails if a stored message is encrypted for the key.
fn check_store(last: &LastCopy, state: &StatePaths) -> Result<(), RetireError> {
    if matches!(state.directory.join(STORE_FILE).try_exists(), Ok(false)) {
        return Ok(());
    }
    let mut matcher = KeyMatcher::new(last.key.clone(), last.others.clone());
    let check = move || {
        let count = read_store(state, move |file, meter| Ok(file.count(meter, |frame| matcher.matches(frame))?));
        let counts = tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(count)?;
        if counts.is_empty() { Ok(()) } else { Err(RetireError::Needed(counts)) }
    };
    // Programs may call the released `key::run` within a runtime, on whose thread no other can be started.
    std::thread::scope(|scope| scope.spawn(check).join()).unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}
