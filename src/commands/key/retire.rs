//! `mqbridge key retire`: takes a former key out of use, unless a sender or a stored message needs it. Only `--force`
//! destroys it.

use std::io::ErrorKind;

use serde_json::json;

use super::RetireArgs;
use crate::admin::client::{ControlError, ask_status};
use crate::bridge::{KeyMatcher, KeyUse};
use crate::commands::configuration::load_for_keys;
use crate::commands::context::{CommandContext, Exit};
use crate::commands::output::{CommandOutput, conclude};
use crate::commands::store::StoreCommandError;
use crate::commands::store::reading::read_store;
use crate::config::{Config, StatePaths};
use crate::daemon::STORE_FILE;
use crate::identity::{FormerKeySelector, Identity, IdentityError, LastCopy, RotationError};
use crate::text::Escaped;

#[derive(Debug, thiserror::Error)]
enum RetireError {
    #[error(transparent)]
    Rotation(#[from] RotationError),
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error("the key was not retired, because {}. To delete the key and lose these messages, add --force", .0.join(". Also, "))]
    Needed(Vec<String>),
    #[error("the key was not retired, because its senders cannot be checked: {0}. To delete it anyway, add --force")]
    SendersUnchecked(#[from] ControlError),
    #[error(
        "the key was not retired, because the stored messages cannot be checked: {0}. To delete it anyway, add --force"
    )]
    Unchecked(#[from] StoreCommandError),
    #[error("no stored message needs the key, and no sender is using it, but {0}")]
    Configured(RotationError),
}

pub(super) async fn run(args: &RetireArgs, context: &mut CommandContext<'_>) -> Exit {
    let config = match load_for_keys(&args.config.config, context) {
        Ok(config) => config,
        Err(exit) => return exit,
    };
    let former =
        args.file.clone().map_or(FormerKeySelector::Number(args.former.unwrap_or_default()), FormerKeySelector::File);
    conclude(retire(&config, &former, args.force).await, args.json, context)
}

async fn retire(config: &Config, former: &FormerKeySelector, is_forced: bool) -> Result<CommandOutput, RetireError> {
    let state = StatePaths::of(config);
    let mut copy = None;
    if !is_forced && let Some(last) = LastCopy::find(&state.directory, &config.keys, former)? {
        require_unused(&last, &state).await?;
        if last.is_configured {
            return Err(RetireError::Configured(RotationError::ConfiguredFormer(last.file)));
        }
        // Nothing shows whether a silent sender, the broker or an export still has messages for the key.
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

/// Fails if a stored message or a sender needs the key.
async fn require_unused(last: &LastCopy, state: &StatePaths) -> Result<(), RetireError> {
    // The senders come last, because reading the store can take minutes.
    let uses = [use_in_store(last, state).await?, use_by_senders(last, state).await?];
    let uses: Vec<_> = uses.into_iter().flatten().collect();
    if uses.is_empty() { Ok(()) } else { Err(RetireError::Needed(uses)) }
}

/// Describes the stored messages that are encrypted for the key, if there are any.
async fn use_in_store(last: &LastCopy, state: &StatePaths) -> Result<Option<String>, StoreCommandError> {
    if matches!(state.directory.join(STORE_FILE).try_exists(), Ok(false)) {
        return Ok(None);
    }
    let mut matcher = KeyMatcher::new(last.key.clone(), last.others.clone());
    let counts = read_store(state, move |file, meter| Ok(file.count(meter, |frame| matcher.matches(frame))?)).await?;
    let queues: Vec<_> = counts.iter().map(|(queue, count)| format!("{count} in {}", Escaped(queue))).collect();
    Ok((!queues.is_empty()).then(|| {
        format!(
            "stored messages are encrypted for it: {}. Let waiting messages be delivered, replay or purge failed ones, \
             and purge journals",
            queues.join(", ")
        )
    }))
}

/// Describes the senders that still use the key, if there are any. Only a running bridge knows them.
async fn use_by_senders(last: &LastCopy, state: &StatePaths) -> Result<Option<String>, ControlError> {
    let status = match ask_status(&state.socket).await {
        Err(ControlError::NotRunning { source, .. })
            if matches!(source.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused) =>
        {
            return Ok(None);
        }
        status => status?,
    };
    let fingerprint = last.key.fingerprint().to_string();
    Ok(status.key_use.iter().flatten().find(|key| key.fingerprint == fingerprint).and_then(KeyUse::recent_use))
}
