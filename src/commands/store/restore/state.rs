//! Restores the state directory, behind a marker that keeps a bridge from starting.

use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use super::configuration::BackupConfig;
use super::files::{CreatedFiles, has_contents, is_present, remove, write_new};
use crate::commands::store::StoreCommandError;
use crate::commands::store::archive::{Backup, FileOwner, Member, MemberLocation, normalized};
use crate::commands::store::reading::with_progress;
use crate::config::StatePaths;
use crate::daemon::{RESTORING, STORE_FILE, restore_marker};
use crate::identity::IDENTITY_FILE;
use crate::store::StoreError;
use crate::store::recovery::StoreFile;

/// A state directory that this restore has to itself.
pub(super) struct StateDirectory {
    pub(super) path: PathBuf,
    /// The user that runs the bridge on this machine.
    pub(super) user: FileOwner,
}

impl StateDirectory {
    /// Marks the directory and empties it. Refuses if it has anything but copies of the backup's files. Also returns a
    /// lock that excludes other restores.
    pub(super) fn claim(
        paths: &StatePaths,
        backup: &Backup,
        config: &BackupConfig<'_>,
        created: &mut CreatedFiles,
    ) -> Result<(Self, File), StoreCommandError> {
        let path = normalized(&paths.directory)?;
        // If the package created the directory, its owner is the user that runs the bridge here.
        let user = fs::metadata(&path).map(|it| FileOwner::of(&it)).ok().filter(|it| it.uid != 0);
        let this = Self { path, user: user.unwrap_or(backup.origin.owner) };
        created.directory(&this.path, 0o700, Some(this.user))?;
        let lock = this.lock()?;
        let _store = this.require_stopped(&paths.socket)?;
        let mut copies = this.find_copies(&this.path, backup, config)?;
        let marker = restore_marker(&this.path);
        if !is_present(&marker) {
            created.replace(&marker, &[], 0o600, this.user)?;
        }
        if !copies.is_empty() {
            // Without the marker, a bridge would replace what is removed here.
            created.keep();
        }
        copies.sort_by_key(|copy| !copy.ends_with(IDENTITY_FILE));
        copies.iter().try_for_each(|copy| remove(copy))?;
        Ok((this, lock))
    }

    fn lock(&self) -> Result<File, StoreCommandError> {
        let directory = File::open(&self.path).map_err(StoreCommandError::of("read", &self.path))?;
        match directory.try_lock() {
            Ok(()) => Ok(directory),
            Err(TryLockError::WouldBlock) => {
                Err(StoreCommandError::Refused(format!("another restore into {} is running", self.path.display())))
            }
            Err(TryLockError::Error(error)) => Err(StoreCommandError::of("lock", &self.path)(error)),
        }
    }

    /// Returns the lock on the store, if there is one.
    fn require_stopped(&self, socket: &Path) -> Result<Option<StoreFile>, StoreCommandError> {
        let path = self.path.join(STORE_FILE);
        let store = path.is_file().then(|| StoreFile::lock(&path)).transpose();
        if matches!(store, Err(StoreError::InUse { .. })) || UnixStream::connect(socket).is_ok() {
            return Err(StoreCommandError::Refused(format!(
                "{} is in use by a running bridge; stop it, and move the contents of the directory elsewhere first",
                self.path.display()
            )));
        }
        Ok(store?)
    }

    /// Returns the files that an earlier restore of this backup has placed, and fails at any other.
    ///
    /// The marker proves nothing about them, because the operator may have put another state beside it.
    fn find_copies(
        &self,
        folder: &Path,
        backup: &Backup,
        config: &BackupConfig<'_>,
    ) -> Result<Vec<PathBuf>, StoreCommandError> {
        let entries = fs::read_dir(folder).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        let mut entries = entries.map_err(StoreCommandError::of("read", folder))?;
        entries.sort_by_key(fs::DirEntry::file_name);
        let mut copies = Vec::new();
        for entry in entries {
            let path = entry.path();
            if path.ends_with("lost+found")
                || path.extension().is_some_and(|extension| extension == RESTORING)
                || config.paths().any(|file| file.starts_with(&path))
            {
                continue;
            }
            let kind = entry.file_type().map_err(StoreCommandError::of("read", &path))?;
            if kind.is_dir() && self.files(backup).any(|(file, _)| file.starts_with(&path)) {
                copies.extend(self.find_copies(&path, backup, config)?);
            } else if kind.is_file() && self.is_copy(&path, backup)? {
                copies.push(path);
            } else {
                return Err(StoreCommandError::Refused(format!(
                    "{} is not empty: it has {}. Move its contents elsewhere first; they may include messages that exist nowhere else",
                    self.path.display(),
                    path.display()
                )));
            }
        }
        Ok(copies)
    }

    fn is_copy(&self, path: &Path, backup: &Backup) -> Result<bool, StoreCommandError> {
        if path == self.path.join(STORE_FILE) {
            return backup.has_same_store(path).map_err(StoreCommandError::of("compare the backup with", path));
        }
        Ok(self.files(backup).any(|(file, member)| file == path && has_contents(path, &member.contents)))
    }

    fn files<'a>(&self, backup: &'a Backup) -> impl Iterator<Item = (PathBuf, &'a Member)> {
        backup.members.iter().filter_map(|member| match &member.location {
            MemberLocation::State(name) => Some((self.path.join(name), member)),
            MemberLocation::Config(_) => None,
        })
    }

    /// Restores and verifies the store of the backup in the file `source`. Returns the number of messages.
    pub(super) async fn restore_store(
        &self,
        source: &Path,
        backup: &Backup,
        created: &mut CreatedFiles,
    ) -> Result<u64, StoreCommandError> {
        let contents = backup.store().map_err(StoreCommandError::of("read", source))?;
        let path = self.path.join(STORE_FILE);
        // The marker has the usual temporary name.
        let unfinished = created.temporary(&path.with_added_extension("new"));
        let (source, copy, user) = (source.to_owned(), unfinished.clone(), self.user);
        let messages = with_progress(None, move |meter| {
            write_new(&copy, contents, 0o600, user).map_err(StoreCommandError::of("write", &copy))?;
            let report = StoreFile::lock(&copy)?.verify(meter)?;
            match report.damage.first() {
                None => Ok(report.total(|queue| queue.messages)),
                Some(damage) => Err(StoreCommandError::Refused(format!(
                    "the store in the backup {} is damaged: {damage}. Use another backup, or unpack this one with tar and run \
                     \"mqbridge store salvage\"",
                    source.display()
                ))),
            }
        })
        .await?;
        created.place(&unfinished, &path)?;
        Ok(messages)
    }

    /// Restores the other files, and then lets a bridge start.
    pub(super) fn finish(&self, backup: &Backup, created: &mut CreatedFiles) -> Result<(), StoreCommandError> {
        let mut files: Vec<_> = self.files(backup).collect();
        // The identity comes last, because a backup or a change of keys cannot run without it.
        files.sort_by_key(|(path, _)| path.ends_with(IDENTITY_FILE));
        for (path, member) in files {
            created.file(&path, &member.contents, 0o600, self.user)?;
        }
        created.keep();
        remove(&restore_marker(&self.path))
    }
}
