//! Creates the files of a restore. Each gets its name only when its contents, mode and owner are complete.

use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};

use crate::commands::store::StoreCommandError;
use crate::commands::store::archive::FileOwner;
use crate::config::reading::files::read_bytes;
use crate::daemon::RESTORING;

/// The files and directories that a restore has created. Dropping it removes them.
#[derive(Default)]
pub(super) struct CreatedFiles(Vec<PathBuf>);

impl CreatedFiles {
    pub(super) fn directory(
        &mut self,
        path: &Path,
        mode: u32,
        owner: Option<FileOwner>,
    ) -> Result<(), StoreCommandError> {
        let Some(parent) = path.parent().filter(|_| !path.exists()) else { return Ok(()) };
        self.directory(parent, 0o755, None)?;
        let unfinished = self.temporary(path);
        let create = || {
            if is_present(&unfinished) {
                fs::remove_dir(&unfinished)?;
            }
            DirBuilder::new().mode(mode).create(&unfinished)?;
            // Set the mode regardless of the umask, so that the bridge's user can enter the directory.
            fs::set_permissions(&unfinished, Permissions::from_mode(mode))?;
            owner.map_or(Ok(()), |owner| set_owner(&unfinished, owner))?;
            fs::rename(&unfinished, path)
        };
        create().map_err(StoreCommandError::of("create", path))?;
        self.0.push(path.to_owned());
        sync_parent(path)
    }

    /// Creates a file, and fails if it exists.
    pub(super) fn file(
        &mut self,
        path: &Path,
        contents: &[u8],
        mode: u32,
        owner: FileOwner,
    ) -> Result<(), StoreCommandError> {
        let unfinished = self.write_beside(path, contents, mode, owner)?;
        self.place(&unfinished, path)
    }

    /// Creates a file, or replaces it in one step. A file that has replaced another is not removed on drop.
    pub(super) fn replace(
        &mut self,
        path: &Path,
        contents: &[u8],
        mode: u32,
        owner: FileOwner,
    ) -> Result<(), StoreCommandError> {
        let is_new = !is_present(path);
        let unfinished = self.write_beside(path, contents, mode, owner)?;
        fs::rename(unfinished, path).map_err(StoreCommandError::of("write", path))?;
        if is_new {
            self.0.push(path.to_owned());
        }
        sync_parent(path)
    }

    fn write_beside(
        &mut self,
        path: &Path,
        contents: &[u8],
        mode: u32,
        owner: FileOwner,
    ) -> Result<PathBuf, StoreCommandError> {
        path.parent().map_or(Ok(()), |parent| self.directory(parent, 0o755, None))?;
        // A secret may be group-readable only if root owns it.
        let user = rustix::process::geteuid();
        let changes_owner = !user.is_root() && owner.uid != user.as_raw();
        let mode = if changes_owner && mode & 0o004 == 0 { mode & 0o600 } else { mode };
        let unfinished = self.temporary(path);
        write_new(&unfinished, contents, mode, owner).map_err(StoreCommandError::of("write", path))?;
        Ok(unfinished)
    }

    /// Returns the name under which `path` is written.
    pub(super) fn temporary(&mut self, path: &Path) -> PathBuf {
        let unfinished = path.with_added_extension(RESTORING);
        self.0.push(unfinished.clone());
        unfinished
    }

    /// Gives a file its final name. Unlike a rename, a link never replaces an existing file.
    pub(super) fn place(&mut self, unfinished: &Path, path: &Path) -> Result<(), StoreCommandError> {
        fs::hard_link(unfinished, path).map_err(StoreCommandError::of("write", path))?;
        self.0.push(path.to_owned());
        remove(unfinished)
    }

    /// Keeps what has been created so far, even if a later step fails.
    pub(super) fn keep(&mut self) {
        self.0.clear();
    }
}

impl Drop for CreatedFiles {
    fn drop(&mut self) {
        for path in self.0.iter().rev().filter(|path| is_present(path)) {
            // The marker must outlast every later file. The failure that led here is the one to report.
            if fs::remove_file(path).or_else(|_| fs::remove_dir(path)).is_err() {
                break;
            }
        }
    }
}

/// Writes and syncs a new file, replacing any leftover of an earlier attempt.
pub(super) fn write_new(path: &Path, mut contents: impl Read, mode: u32, owner: FileOwner) -> io::Result<()> {
    if is_present(path) {
        fs::remove_file(path)?;
    }
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    io::copy(&mut contents, &mut file)?;
    set_owner(path, owner)?;
    file.set_permissions(Permissions::from_mode(mode))?;
    file.sync_all()
}

/// Removes a file if it exists.
pub(super) fn remove(path: &Path) -> Result<(), StoreCommandError> {
    if !is_present(path) {
        return Ok(());
    }
    fs::remove_file(path).map_err(StoreCommandError::of("remove", path))?;
    sync_parent(path)
}

/// Unlike [`Path::exists`], this is also true of a dangling link.
pub(super) fn is_present(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok()
}

/// Returns whether a file is readable and has exactly these contents.
pub(super) fn has_contents(path: &Path, contents: &[u8]) -> bool {
    read_bytes(path, contents.len() as u64).is_ok_and(|found| found == contents)
}

/// Only root can give a file away.
fn set_owner(path: &Path, FileOwner { uid, gid }: FileOwner) -> io::Result<()> {
    if rustix::process::geteuid().is_root() { lchown(path, Some(uid), Some(gid)) } else { Ok(()) }
}

/// Keeps the order of the steps through a power failure.
fn sync_parent(path: &Path) -> Result<(), StoreCommandError> {
    File::open(path.with_file_name(".")).and_then(|it| it.sync_all()).map_err(StoreCommandError::of("sync", path))
}
