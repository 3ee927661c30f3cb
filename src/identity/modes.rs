//! Restores the modes of the bridge's own files. Kubernetes' `fsGroup` grants the group access to them when it mounts
//! the volume.

use std::fs::{self, Metadata, OpenOptions, Permissions};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::{fmt, io};

use rustix::fs::OFlags;

use super::private_keys::former_number;
use super::{CERTIFICATE_FILE, IDENTITY_FILE, KEY_FILE};
use crate::config::KeysConfig;
use crate::config::reading::files::resolve_within;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StateFileKind {
    Key,
    /// Created with mode 0600.
    Private,
    /// Created with the umask; holds no secret.
    Marker,
    Directory,
}

impl StateFileKind {
    /// Classifies a file by name. Returns `None` for files that the bridge does not create: the directory may hold the
    /// operator's files too.
    fn of(name: &str) -> Option<Self> {
        match name {
            _ if name == KEY_FILE || former_number(name).is_some() => Some(Self::Key),
            IDENTITY_FILE | CERTIFICATE_FILE => Some(Self::Private),
            "store.pid" | "directory.seen" => Some(Self::Marker),
            // The store names its other files by changing the extension of `store.redb`.
            _ if name.starts_with("store.") => Some(Self::Private),
            _ => None,
        }
    }

    /// Returns the current and the correct mode, if they differ and the file belongs to this process's user.
    fn change(self, metadata: &Metadata) -> Option<(u32, u32)> {
        let mode = metadata.mode() & 0o7777;
        let excess = match self {
            Self::Key | Self::Private if metadata.is_file() => 0o077,
            Self::Marker if metadata.is_file() => 0o022,
            // A directory that is open to all users, or read-only for the group, was set up that way on purpose.
            Self::Directory if metadata.is_dir() && mode & 0o027 == 0o020 => 0o070,
            _ => 0,
        };
        let is_ours = metadata.uid() == rustix::process::geteuid().as_raw();
        (is_ours && mode & excess != 0).then_some((mode, mode & !excess))
    }
}

/// A correction for a file whose mode is too permissive.
#[derive(Debug)]
pub(crate) struct ModeChange {
    path: PathBuf,
    kind: StateFileKind,
    from: u32,
    to: u32,
}

impl ModeChange {
    fn apply(&self) -> io::Result<()> {
        // The group may write to the directory, so check the opened file again instead of trusting the path.
        let flags = OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::NOCTTY;
        let file = OpenOptions::new().read(true).custom_flags(flags.bits().cast_signed()).open(&self.path)?;
        match self.kind.change(&file.metadata()?) {
            Some((_, mode)) => file.set_permissions(Permissions::from_mode(mode)),
            None => Ok(()),
        }
    }

    const fn is_exposed_key(&self) -> bool {
        matches!(self.kind, StateFileKind::Key) && self.from & 0o007 != 0
    }
}

impl fmt::Display for ModeChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} from {:04o} to {:04o}", self.path.display(), self.from, self.to)
    }
}

/// The result of [`repair_modes`].
#[derive(Debug, Default)]
pub(crate) struct ModeRepairs {
    pub(crate) done: Vec<ModeChange>,
    /// Not fatal: some file systems have no modes.
    pub(crate) errors: Vec<String>,
}

impl ModeRepairs {
    pub(crate) fn log(&self) {
        let reason = self.done.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        if self.done.iter().any(ModeChange::is_exposed_key) {
            tracing::warn!(
                event = "modes_repaired",
                reason,
                "all users had access to a private key, so the bridge has restricted the file's permissions"
            );
        } else if !self.done.is_empty() {
            tracing::info!(event = "modes_repaired", reason, "file modes repaired");
        }
        if !self.errors.is_empty() {
            tracing::warn!(
                event = "modes_not_repaired",
                reason = self.errors.join("; "),
                "cannot restrict the permissions of the bridge's files"
            );
        }
    }
}

/// Returns the key files that the configuration names.
pub(crate) fn configured_keys(config: &KeysConfig) -> Vec<&Path> {
    let files = config.private_key_file.iter().chain(config.of_providers.values()).chain(&config.former_key_files);
    files.map(PathBuf::as_path).collect()
}

/// Removes group and other access from the bridge's files in the state directory, including any of `keys` that are
/// inside it.
pub(crate) fn repair_modes(state_dir: &Path, keys: &[&Path]) -> ModeRepairs {
    let mut repairs = ModeRepairs::default();
    match needed_changes(state_dir, keys) {
        Ok(changes) => {
            for change in changes {
                match change.apply() {
                    Ok(()) => repairs.done.push(change),
                    Err(error) => repairs.errors.push(format!("can't change the mode of {change}: {error}")),
                }
            }
        }
        Err(error) => repairs.errors.push(format!("can't check the modes in {}: {error}", state_dir.display())),
    }
    repairs
}

/// Returns the key files that their group can access. They are accepted, and repaired at the next start.
pub(super) fn keys_open_to_group(state_dir: &Path, keys: &[&Path]) -> io::Result<Vec<ModeChange>> {
    let mut changes = needed_changes(state_dir, keys)?;
    changes.retain(|change| change.kind == StateFileKind::Key && !change.is_exposed_key());
    Ok(changes)
}

fn needed_changes(state_dir: &Path, keys: &[&Path]) -> io::Result<Vec<ModeChange>> {
    if !state_dir.try_exists()? {
        return Ok(Vec::new());
    }
    let mut candidates = vec![(state_dir.to_owned(), StateFileKind::Directory)];
    candidates.extend(keys.iter().map(|&key| (key.to_owned(), StateFileKind::Key)));
    for entry in fs::read_dir(state_dir)? {
        let entry = entry?;
        candidates.extend(entry.file_name().to_str().and_then(StateFileKind::of).map(|kind| (entry.path(), kind)));
    }
    let mut changes = Vec::new();
    for (path, kind) in candidates {
        let Some(path) = resolve_within(state_dir, &path) else { continue };
        let metadata = match fs::symlink_metadata(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            metadata => metadata?,
        };
        changes.extend(kind.change(&metadata).map(|(from, to)| ModeChange { path, kind, from, to }));
    }
    changes.sort_by(|one, other| one.path.cmp(&other.path));
    changes.dedup_by(|one, other| one.path == other.path);
    Ok(changes)
}
