//! `mqbridge store restore`.

use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};

use serde_json::json;

use super::archive::{Backup, BackupOrigin, FileOwner, Member, MemberLocation, normalized};
use super::reading::with_progress;
use super::{StoreCommandError, StoreCommandResult, locate};
use crate::commands::config_file::FILE_NAME;
use crate::commands::configuration::JsonArgs;
use crate::commands::context::{CommandContext, Exit};
use crate::commands::output::{CommandOutput, write_escaped};
use crate::config::StatePaths;
use crate::config::files::read_bytes;
use crate::daemon::{RESTORING, STORE_FILE};
use crate::identity::IDENTITY_FILE;
use crate::store::StoreError;
use crate::store::recovery::StoreFile;
use crate::telemetry::text::counted;

/// `is_config_assumed` is set if the user has not chosen the configuration in `args`.
pub(super) async fn run(
    path: &Path,
    args: &JsonArgs,
    is_config_assumed: bool,
    context: &mut CommandContext<'_>,
) -> StoreCommandResult {
    let Backup { origin, members, store } = Backup::open(path)?;
    let main = normalized(&args.config.config)?;
    if is_config_assumed {
        announce_target(&main, &origin, context)?;
    }
    let config_files: Vec<_> = members.iter().filter_map(|it| Some((config_path(it, &origin, &main)?, it))).collect();
    // Check first, so that a running bridge never sees a restored route.
    if main.exists() {
        require_empty(&locate(args, context)?, &config_files)?;
    }
    let mut created = CreatedFiles::default();
    let (present, missing): (Vec<_>, Vec<_>) =
        config_files.iter().partition(|(path, _)| fs::symlink_metadata(path).is_ok());
    for (path, member) in &missing {
        created.file(path, &member.contents[..], member.mode, member.owner)?;
    }
    let state_dir = require_empty(&locate(args, context)?, &config_files)?;
    // If the package created the directory, its owner is the user that runs the bridge here.
    let user =
        fs::metadata(&state_dir).map(|it| FileOwner::of(&it)).ok().filter(|it| it.uid != 0).unwrap_or(origin.owner);
    created.directory(&state_dir, 0o700, Some(user))?;
    let (messages, _lock) = restore_store(path, store, &state_dir, user, &mut created).await?;
    let mut state_files: Vec<_> = members.iter().filter_map(|it| Some((state_path(it)?, it))).collect();
    // Write the identity last, so that an interrupted restore is recognisably incomplete.
    state_files.sort_by_key(|(name, _)| *name == Path::new(IDENTITY_FILE));
    for (name, member) in state_files {
        created.file(&state_dir.join(name), &member.contents[..], 0o600, user)?;
    }
    created.keep(origin.owner, user)?;
    let marker = state_dir.join(STORE_FILE).with_added_extension(RESTORING);
    fs::remove_file(&marker).map_err(StoreCommandError::of("remove", marker))?;

    let mut lines: Vec<_> = missing.iter().map(|(path, _)| format!("restored {}", path.display())).collect();
    let mut differing = Vec::new();
    for (path, member) in present {
        if read_bytes(path, member.contents.len() as u64).is_ok_and(|contents| contents == *member.contents) {
            continue;
        }
        let (copy, mut created) = (path.with_added_extension("from-backup"), CreatedFiles::default());
        let written = created.file(&copy, &member.contents[..], member.mode, member.owner);
        lines.push(match written.and_then(|()| created.keep(origin.owner, user)) {
            Ok(()) => format!("kept {}, which differs from the backup's version in {}", path.display(), copy.display()),
            Err(failure) => format!("kept {}, which differs from the backup; {failure}", path.display()),
        });
        differing.push(path.display().to_string());
    }
    let made = jiff::Timestamp::from_second(origin.created).unwrap_or_default();
    lines.push(format!("restored {} with {}, as of {made}", state_dir.display(), counted(messages, "message")));
    lines.push(
        "Make sure that the old bridge never runs again. Then run \"mqbridge check\", and start this one.".to_owned(),
    );
    let json = json!({
        "state_dir": state_dir.display().to_string(), "created": made.to_string(), "messages": messages,
        "restored_files": missing.iter().map(|(path, _)| path.display().to_string()).collect::<Vec<_>>(),
        "differing_files": differing,
    });
    Ok((CommandOutput::new(lines.join("\n") + "\n", json), Exit::Done))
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

/// Returns where to restore a configuration file. Files beside and below the main file move with it.
fn config_path(member: &Member, origin: &BackupOrigin, main: &Path) -> Option<PathBuf> {
    let MemberLocation::Config(path) = &member.location else { return None };
    Some(match origin.config.parent().and_then(|directory| path.strip_prefix(directory).ok()) {
        _ if *path == origin.config => main.to_owned(),
        Some(relative) => main.with_file_name(relative),
        None => path.clone(),
    })
}

fn state_path(member: &Member) -> Option<&Path> {
    match &member.location {
        MemberLocation::State(name) => Some(name),
        MemberLocation::Config(_) => None,
    }
}

/// Checks that the state directory is empty and not in use, and returns its path.
fn require_empty(state: &StatePaths, config_files: &[(PathBuf, &Member)]) -> Result<PathBuf, StoreCommandError> {
    let state_dir = normalized(&state.directory)?;
    let is_locked = matches!(StoreFile::lock(&state_dir.join(STORE_FILE)), Err(StoreError::InUse { .. }));
    if is_locked || std::os::unix::net::UnixStream::connect(&state.socket).is_ok() {
        return Err(StoreCommandError::Refused(format!(
            "{} is in use by a running bridge; stop it, and move the contents of the directory elsewhere first",
            state_dir.display()
        )));
    }
    let entries = match fs::read_dir(&state_dir).and_then(Iterator::collect::<io::Result<Vec<_>>>) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        entries => entries.map_err(StoreCommandError::of("read", &state_dir))?,
    };
    let is_state = |path: &PathBuf| {
        !path.ends_with("lost+found")
            && path.extension().is_none_or(|extension| extension != RESTORING)
            && !config_files.iter().any(|(file, _)| file.starts_with(path))
    };
    match entries.iter().map(fs::DirEntry::path).filter(is_state).min() {
        Some(path) => Err(StoreCommandError::Refused(format!(
            "{} is not empty: it has {}. Move its contents elsewhere first; they may include messages that exist nowhere else",
            state_dir.display(),
            path.display()
        ))),
        None => Ok(state_dir),
    }
}

/// Restores and verifies the store. Returns the number of messages, and a lock that keeps a bridge from starting.
async fn restore_store(
    backup: &Path,
    contents: impl Read + Send + 'static,
    state_dir: &Path,
    user: FileOwner,
    created: &mut CreatedFiles,
) -> Result<(u64, StoreFile), StoreCommandError> {
    let path = state_dir.join(STORE_FILE);
    let unfinished = path.with_added_extension(RESTORING);
    created.0.push((unfinished.clone(), None));
    let (backup, copy) = (backup.to_owned(), unfinished.clone());
    let restored = with_progress(None, move |meter| {
        write_new(&copy, contents, 0o600).map_err(StoreCommandError::of("write", &copy))?;
        let store = StoreFile::lock(&copy)?;
        let report = store.verify(meter)?;
        match report.damage.first() {
            None => Ok((report.total(|queue| queue.messages), store)),
            Some(damage) => Err(StoreCommandError::Refused(format!(
                "the store in the backup {} is damaged: {damage}. Use another backup, or unpack this one with tar and run \
                 \"mqbridge store salvage\"",
                backup.display()
            ))),
        }
    })
    .await?;
    // The temporary name stays until the end, and keeps a bridge from starting on an incomplete state.
    created.link(&unfinished, &path, user)?;
    Ok(restored)
}

/// Writes and syncs a new file, replacing any leftover of an earlier attempt.
fn write_new(path: &Path, mut contents: impl Read, mode: u32) -> io::Result<()> {
    if fs::symlink_metadata(path).is_ok() {
        fs::remove_file(path)?;
    }
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    io::copy(&mut contents, &mut file)?;
    file.set_permissions(Permissions::from_mode(mode))?;
    file.sync_all()
}

/// The files and directories that a restore created, with their owners. Dropping it removes them.
#[derive(Default)]
struct CreatedFiles(Vec<(PathBuf, Option<FileOwner>)>);

impl CreatedFiles {
    fn directory(&mut self, path: &Path, mode: u32, owner: Option<FileOwner>) -> Result<(), StoreCommandError> {
        if let Some(parent) = path.parent().filter(|_| !path.exists()) {
            self.directory(parent, 0o755, None)?;
            DirBuilder::new().mode(mode).create(path).map_err(StoreCommandError::of("create", path))?;
            self.0.push((path.to_owned(), owner));
            // Set the mode regardless of the umask, so that the bridge's user can enter the directory.
            fs::set_permissions(path, Permissions::from_mode(mode)).map_err(StoreCommandError::of("create", path))?;
        }
        Ok(())
    }

    fn file(&mut self, path: &Path, contents: &[u8], mode: u32, owner: FileOwner) -> Result<(), StoreCommandError> {
        path.parent().map_or(Ok(()), |parent| self.directory(parent, 0o755, None))?;
        let unfinished = path.with_added_extension(RESTORING);
        self.0.push((unfinished.clone(), None));
        // A secret may be group-readable only if root owns it.
        let user = rustix::process::geteuid();
        let changes_owner = !user.is_root() && owner.uid != user.as_raw();
        let mode = if changes_owner && mode & 0o004 == 0 { mode & 0o600 } else { mode };
        write_new(&unfinished, contents, mode).map_err(StoreCommandError::of("write", path))?;
        self.link(&unfinished, path, owner)?;
        self.0.retain(|(created, _)| *created != unfinished);
        fs::remove_file(&unfinished).map_err(StoreCommandError::of("remove", unfinished))
    }

    /// Gives a file its final name. Unlike a rename, a link never replaces an existing file.
    fn link(&mut self, unfinished: &Path, path: &Path, owner: FileOwner) -> Result<(), StoreCommandError> {
        fs::hard_link(unfinished, path).map_err(StoreCommandError::of("write", path))?;
        self.0.push((path.to_owned(), Some(owner)));
        Ok(())
    }

    /// Syncs everything and keeps it. As root, also restores the owners, mapping the bridge's former user id to the
    /// local one.
    fn keep(mut self, former_user: FileOwner, user: FileOwner) -> Result<(), StoreCommandError> {
        let is_root = rustix::process::geteuid().is_root();
        let mapped = |id, former, present| Some(if id == former && former != 0 { present } else { id });
        for (path, owner) in &self.0 {
            if let Some(FileOwner { uid, gid }) = owner.filter(|_| is_root) {
                let (uid, gid) = (mapped(uid, former_user.uid, user.uid), mapped(gid, former_user.gid, user.gid));
                lchown(path, uid, gid).map_err(StoreCommandError::of("change the owner of", path))?;
            }
            File::open(path.with_file_name("."))
                .and_then(|it| it.sync_all())
                .map_err(StoreCommandError::of("sync", path))?;
        }
        self.0.clear();
        Ok(())
    }
}

impl Drop for CreatedFiles {
    fn drop(&mut self) {
        for (path, _) in self.0.iter().rev() {
            // The failure that led here is the one to report.
            let _ = fs::remove_file(path).or_else(|_| fs::remove_dir(path));
        }
    }
}

#[cfg(test)]
mod tests {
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
        assert_eq!(init::run(&InitArgs { config: args(&first).config, id: None, json: false }, context), Exit::Done);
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
