//! Atomic, crash-safe creation and replacement of files.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};

use rand::Rng;

use super::IDENTITY_FILE;

/// Suffix of temporary files.
pub(super) const LEFTOVER: &str = ".new";

/// Creates a file atomically. Returns `false`, and changes nothing, if it already exists.
pub(super) fn create_once<R: Rng + ?Sized>(
    dir: &Path,
    name: &str,
    contents: &[u8],
    random: &mut R,
) -> io::Result<bool> {
    let place = dir.join(name);
    let beside = write_beside(dir, name, contents, random)?;
    // Unlike a rename, a hard link never replaces an existing file.
    let linked = fs::hard_link(&beside, &place);
    let _ = fs::remove_file(&beside);
    match linked {
        Ok(()) => sync_directory(dir).map(|()| true),
        Err(_) if place.try_exists()? => Ok(false),
        Err(error) => Err(error),
    }
}

/// Replaces a file atomically: a concurrent reader sees either the old or the new contents.
pub(super) fn replace<R: Rng + ?Sized>(dir: &Path, name: &str, contents: &[u8], random: &mut R) -> io::Result<()> {
    let beside = write_beside(dir, name, contents, random)?;
    let renamed = fs::rename(&beside, dir.join(name));
    if renamed.is_err() {
        let _ = fs::remove_file(&beside);
    }
    renamed.and_then(|()| sync_directory(dir))
}

/// Writes and syncs a temporary file with mode 0600 in `dir`, and returns its path. Removes it on failure.
pub(super) fn write_beside<R: Rng + ?Sized>(
    dir: &Path,
    name: &str,
    contents: &[u8],
    random: &mut R,
) -> io::Result<PathBuf> {
    let beside = dir.join(format!(".{name}.{:016x}{LEFTOVER}", random.next_u64()));
    let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&beside)?;
    let written = follow_owner(dir, &file).and_then(|()| file.write_all(contents)).and_then(|()| file.sync_all());
    match written {
        Ok(()) => Ok(beside),
        Err(error) => {
            let _ = fs::remove_file(&beside);
            Err(error)
        }
    }
}

/// If root created the file, gives it to the directory's owner so that the bridge's user can read it.
fn follow_owner(dir: &Path, file: &File) -> io::Result<()> {
    if file.metadata()?.uid() != 0 {
        return Ok(());
    }
    let mut owner = fs::metadata(dir)?;
    // A volume with `fsGroup` belongs to root; there the identity file shows the bridge's user. In a sticky directory
    // such as /tmp it could be any user's file.
    if owner.uid() == 0 && owner.mode() & 0o1020 == 0o020 {
        match fs::symlink_metadata(dir.join(IDENTITY_FILE)) {
            Ok(identity) if identity.is_file() => owner = identity,
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    if owner.uid() != 0 {
        fchown(file, Some(owner.uid()), Some(owner.gid()))?;
    }
    Ok(())
}

/// Removes temporary files of `names` that a crash left behind. Call it only once the final files exist, so that a
/// concurrent process that loses its temporary file uses those instead.
pub(super) fn remove_leftovers(dir: &Path, names: &[&str]) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let bytes = name.as_encoded_bytes();
        let is_leftover = names.iter().any(|file| bytes.starts_with(format!(".{file}.").as_bytes()));
        if is_leftover && bytes.ends_with(LEFTOVER.as_bytes()) {
            let _ = fs::remove_file(entry.path());
        }
    }
}

pub(super) fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}
