//! `mqbridge store backup`.

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use serde_json::json;

use super::archive::{self, BackupOrigin, FileOwner, Member, MemberLocation, normalized};
use super::reading::read_store;
use super::{StoreCommandError, StoreCommandResult, load};
use crate::commands::configuration::JsonArgs;
use crate::commands::context::{CommandContext, Exit};
use crate::commands::output::CommandOutput;
use crate::config::{Config, Secret, StatePaths};
use crate::daemon::{DIRECTORY_SEEN, STORE_FILE};
use crate::directory;
use crate::identity::{self, IDENTITY_FILE, KeyLock};
use crate::store::watermark;
use crate::text::counted;
use crate::version::VERSION;

pub(super) async fn run(path: &Path, args: &JsonArgs, context: &CommandContext<'_>) -> StoreCommandResult {
    let config = load(&args.config.config, &[Secret::Paths], context)?;
    if path == Path::new("-") {
        return Err(StoreCommandError::Refused("a backup can't be written to standard output; name a file".to_owned()));
    }
    if fs::symlink_metadata(path).is_ok() && !archive::is_backup(path) {
        return Err(StoreCommandError::Refused(format!(
            "{} exists and is not a backup; name another file",
            path.display()
        )));
    }
    let state_dir = &config.queue_manager.state_dir;
    let members = {
        // Hold the lock, so that keys and certificate are consistent.
        let _alone = KeyLock::wait(state_dir, KeyLock::BRIDGE)?;
        read_members(&config, &args.config.config, context)?
    };
    let identity = state_dir.join(IDENTITY_FILE);
    let origin = BackupOrigin {
        version: VERSION.to_owned(),
        created: context.now.as_second(),
        queue_manager: config.queue_manager.name.clone(),
        config: normalized(&args.config.config)?,
        owner: FileOwner::of(&fs::metadata(&identity).map_err(StoreCommandError::of("read", identity))?),
    };
    let unfinished = PartialBackup::create(path).map_err(StoreCommandError::of("write", path))?;
    let (file, target) = (unfinished.file.try_clone().map_err(StoreCommandError::of("write", path))?, path.to_owned());
    let files = members.len() as u64;
    let report = read_store(&StatePaths::of(&config), move |store, meter| {
        let written = archive::write(&file, origin, &members, |file| store.append_to(file, meter));
        written.map_err(StoreCommandError::of("write", target))
    })
    .await?;
    if let Some(damage) = report.damage.first() {
        return Err(StoreCommandError::Refused(format!(
            "no backup was made, because {} is damaged: {damage}. Run \"mqbridge store verify\", then \"mqbridge store salvage\"",
            state_dir.join(STORE_FILE).display()
        )));
    }
    let bytes = unfinished.finish(path).map_err(StoreCommandError::of("write", path))?;
    let messages = report.total(|queue| queue.messages);
    let mut text = format!(
        "wrote {} with {} and {}; it holds private keys and passwords\n",
        path.display(),
        counted(messages, "message"),
        counted(files, "file")
    );
    if normalized(path)?.starts_with(normalized(state_dir)?) {
        text += "It is in the state directory, and would be lost with it: move it elsewhere.\n";
    }
    let json = json!({ "file": path.display().to_string(), "bytes": bytes, "messages": messages, "files": files });
    Ok((CommandOutput::new(text, json), Exit::Done))
}

/// Reads all files to back up, except the store.
fn read_members(config: &Config, main: &Path, context: &CommandContext<'_>) -> Result<Vec<Member>, StoreCommandError> {
    let mut paths = config.source_files.clone();
    paths.extend(config.named_files.iter().map(|file| file.path.clone()));
    // The default directory file is optional.
    if let Some(file) = config.directory_file().filter(|file| fs::symlink_metadata(file).is_ok()) {
        paths.push(file.clone());
        paths.extend(directory::file::named_files(file, context.environment));
    }
    let state_dir = normalized(&config.queue_manager.state_dir)?;
    let holds_config = normalized(main)?.starts_with(&state_dir);
    let mut locations = BTreeMap::new();
    for path in paths {
        let normal = normalized(&path)?;
        let location = match normal.strip_prefix(&state_dir) {
            Ok(name) if !holds_config => MemberLocation::State(name.to_owned()),
            _ => MemberLocation::Config(normal.clone()),
        };
        locations.insert(normal, (path, location));
    }
    let watermark = watermark::path_beside(STORE_FILE.as_ref());
    let listing = fs::read_dir(&config.queue_manager.state_dir).and_then(Iterator::collect::<io::Result<Vec<_>>>);
    for entry in listing.map_err(StoreCommandError::of("read", &state_dir))? {
        let name = entry.file_name();
        if name == watermark || name == DIRECTORY_SEEN || name.to_str().is_some_and(identity::is_own_file) {
            locations.insert(state_dir.join(&name), (entry.path(), MemberLocation::State(name.into())));
        }
    }
    let read =
        |(path, location): (PathBuf, _)| Member::read(&path, location).map_err(StoreCommandError::of("read", path));
    locations.into_values().map(read).collect()
}

/// A backup that is being written under a hidden name. Dropping it removes the file.
struct PartialBackup {
    file: File,
    path: PathBuf,
}

impl PartialBackup {
    fn create(target: &Path) -> io::Result<Self> {
        let name = target.file_name().ok_or_else(|| io::Error::other("it has no file name"))?;
        let path = target.with_file_name(format!(".{}.part", name.display()));
        let busy = |_| io::Error::other("another backup to this file is running");
        // Left by a backup that was killed.
        if path.is_file() {
            File::open(&path)?.try_lock().map_err(busy)?;
            fs::remove_file(&path)?;
        }
        let file = OpenOptions::new().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
        file.try_lock().map_err(busy)?;
        Ok(Self { file, path })
    }

    /// Returns the size of the backup.
    fn finish(self, target: &Path) -> io::Result<u64> {
        self.file.sync_all()?;
        fs::rename(&self.path, target)?;
        File::open(self.path.with_file_name("."))?.sync_all()?;
        Ok(self.file.metadata()?.len())
    }
}

impl Drop for PartialBackup {
    fn drop(&mut self) {
        // It is gone after `finish`, and otherwise the next backup removes it.
        let _ = fs::remove_file(&self.path);
    }
}
