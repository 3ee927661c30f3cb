//! `mqbridge store restore`.
//!
//! The command can be killed at any step. A marker in the state directory precedes every file that a bridge reads, and
//! is removed last. A second run replaces only files that equal the backup's, so it cannot destroy another state.

mod configuration;
mod files;
mod state;

use std::path::Path;

use serde_json::json;

use self::configuration::BackupConfig;
use self::files::{CreatedFiles, is_present};
use self::state::StateDirectory;
use super::archive::{Backup, BackupOrigin, FileOwner, normalized};
use super::{StoreCommandError, StoreCommandResult, locate};
use crate::commands::config_file::FILE_NAME;
use crate::commands::configuration::JsonArgs;
use crate::commands::context::{CommandContext, Exit};
use crate::commands::output::{CommandOutput, write_escaped};
use crate::text::counted;

/// `is_config_assumed` is set if the user has not chosen the configuration in `args`.
pub(super) async fn run(
    path: &Path,
    args: &JsonArgs,
    is_config_assumed: bool,
    context: &mut CommandContext<'_>,
) -> StoreCommandResult {
    let backup = Backup::open(path)?;
    let main = normalized(&args.config.config)?;
    if is_config_assumed {
        announce_target(&main, &backup.origin, context)?;
    }
    let config = BackupConfig::new(&backup.members, &backup.origin, &main)?;
    let own_file = config.find_own_file()?;
    let mut created = CreatedFiles::default();
    let paths = match &own_file {
        None => locate(&config.stage(&mut created)?, context)?,
        Some(_) if is_present(&main) => locate(&args.config.config, context)?,
        Some(file) => {
            return Err(StoreCommandError::Refused(format!(
                "nothing was restored, because {} belongs to another configuration than the backup's; move it \
                 elsewhere, or write its main file {}",
                file.display(),
                main.display()
            )));
        }
    };
    let (state, _lock) = StateDirectory::claim(&paths, &backup, &config, &mut created)?;
    // Declared after the lock, so that a failed restore removes its files while it still holds the lock.
    let mut created = created;
    let messages = state.restore_store(path, &backup, &mut created).await?;
    let restored = match own_file {
        None => config.restore(&mut created, |owner| local_owner(owner, backup.origin.owner, state.user))?,
        Some(_) => Vec::new(),
    };
    config.unstage()?;
    state.finish(&backup, &mut created)?;

    let shown = |path: &Path| path.display().to_string();
    let restored: Vec<_> = restored.into_iter().map(shown).collect();
    let differing: Vec<_> = config.differing().map(shown).collect();
    let mut lines: Vec<_> = restored.iter().map(|file| format!("restored {file}")).collect();
    if !differing.is_empty() {
        lines.extend(
            own_file.map(|file| format!("kept this machine's configuration, because {} is its own", shown(&file))),
        );
        lines.extend(differing.iter().map(|file| format!("did not restore {file}")));
        lines.push(format!(
            "The backup's configuration is in {0}. Unpack it with \"tar -xf {0} files\"; its main file is then files{1}.",
            shown(path),
            shown(&backup.origin.config)
        ));
    }
    let made = jiff::Timestamp::from_second(backup.origin.created).unwrap_or_default();
    lines.push(format!("restored {} with {}, as of {made}", shown(&state.path), counted(messages, "message")));
    lines.push(
        "Make sure that the old bridge never runs again. Then run \"mqbridge check\", and start this one.".to_owned(),
    );
    let json = json!({
        "state_dir": shown(&state.path), "created": made.to_string(), "messages": messages,
        "restored_files": restored, "differing_files": differing,
    });
    Ok((CommandOutput::new(lines.join("\n") + "\n", json), Exit::Done))
}

/// Maps the ids of the bridge's former user to those of its user on this machine.
fn local_owner(owner: FileOwner, former_user: FileOwner, user: FileOwner) -> FileOwner {
    let mapped = |id, former, present| if id == former && former != 0 { present } else { id };
    FileOwner { uid: mapped(owner.uid, former_user.uid, user.uid), gid: mapped(owner.gid, former_user.gid, user.gid) }
}

/// Says where the restore goes. Refuses to make the backup of another configuration the system-wide one, which all later
/// commands would prefer to the file in their folder.
fn announce_target(
    main: &Path,
    origin: &BackupOrigin,
    context: &mut CommandContext<'_>,
) -> Result<(), StoreCommandError> {
    let (shown, former) = (main.display(), origin.config.display());
    let notice = match (main.exists(), main == origin.config) {
        (true, true) => return Ok(()),
        (true, false) => format!("restoring the backup of {former} for the bridge of {shown}"),
        (false, true) => format!("restoring {shown}, which commands without --config will read from now on"),
        (false, false) => {
            return Err(StoreCommandError::Refused(format!(
                "nothing was restored, because there is no configuration and the backup is of {former}; add --config \
                 {FILE_NAME} to restore it into this folder, or --config {shown} to make it this machine's default"
            )));
        }
    };
    let _ = write_escaped!(context.err, "mqbridge: {notice}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::commands::configuration::ConfigArgs;
    use crate::commands::init::{self, InitArgs};

    /// A temporary folder stands for `/etc/mqbridge`.
    #[tokio::test]
    async fn a_default_configuration_is_not_created_unasked() {
        let folder = tempfile::tempdir().unwrap();
        let [first, system, backup] = ["first", "etc", "b.tar"].map(|name| folder.path().join(name));
        let args = |folder: &Path| JsonArgs { config: ConfigArgs { config: folder.join(FILE_NAME) }, json: false };
        fs::create_dir(&first).unwrap();
        fs::write(first.join(FILE_NAME), "[queue_manager]\nname = 'bridge01'\nstate_dir = 'state'").unwrap();
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let now = jiff::Timestamp::UNIX_EPOCH;
        let context = &mut CommandContext { out: &mut out, err: &mut err, environment: &|_| None, now };
        let init = InitArgs { config: args(&first).config, id: None, json: false, if_new: false, record: None };
        assert_eq!(init::run(&init, context), Exit::Done);
        assert!(super::super::backup::run(&backup, &args(&first), context).await.is_ok());

        let refusal = run(&backup, &args(&system), true, context).await.err().unwrap().to_string();
        assert!(refusal.contains("add --config mqbridge.toml") && !system.exists(), "{refusal}");
        assert!(run(&backup, &args(&system), false, context).await.is_ok());
        for target in [&system.join("state"), &first] {
            fs::remove_dir_all(target).unwrap();
        }
        for target in [&system, &first] {
            assert!(run(&backup, &args(target), true, context).await.is_ok());
        }
        let said = String::from_utf8(err).unwrap();
        for notice in ["restoring the backup of", "will read from now on"] {
            assert_eq!(said.matches(notice).count(), 1, "{said}");
        }
    }
}
